//! Replaces the crate `base2histogram` by histograms that record nothing.
//!
//! No program needs it: openraft 0.10.2 creates no histogram without its feature `runtime-stats`. It stays because the READMEs up to
//! proconsul 0.1.8 told users to name this folder in their `[patch]` sections. It has only the items that openraft names without that
//! feature, and CI's step `git` compiles openraft with it.
#![forbid(unsafe_code)]

use std::{fmt, marker::PhantomData};

/// A histogram that stays empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    /// Creates a histogram.
    pub fn new() -> Self {
        Self(PhantomData)
    }

    /// Ignores a sample.
    pub fn record(&mut self, _value: u64) {}

    /// Ignores `_count` equal samples.
    pub fn record_n(&mut self, _value: u64, _count: u64) {}

    /// Returns the percentiles of no samples.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// Number of samples, and some of their percentiles.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not recorded")
    }
}

/// A chart that stays empty.
#[derive(Clone, Copy, Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// Creates a chart.
    pub fn new() -> Self {
        Self
    }

    /// Ignores a histogram.
    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }
}
