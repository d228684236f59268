//! Recent samples: the difference between the present totals and a mark, a copy of the totals some time ago.
//!
//! A mark is set only when the metrics are read, so marks cost nothing while nobody reads. The first reading, or a reading after a long
//! pause, therefore returns all samples since the last mark.
#![allow(clippy::mutable_key_type, reason = "a `Key` only caches the list of its labels, and never changes")]
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use metrics::Key;

use super::{
    MemoryRecorder,
    recorder::Series,
    series::{Samples, Summary},
};

/// Age at which the newer mark is replaced. With regular readings, the recent samples cover between one and two times this.
pub(super) const MARK_EVERY: Duration = Duration::from_secs(30);

/// Age at which the newer mark is replaced if the older one is too old to be called recent.
pub(super) const MARK_SOON: Duration = Duration::from_secs(10);

/// Two marks; the older one is the start of the recent samples.
#[derive(Debug)]
pub(super) struct Marks {
    older: Mark,
    newer: Mark,
}

#[derive(Debug)]
struct Mark {
    at: Instant,
    summaries: HashMap<Key, Summary>,
}

/// Reading of all series, with their recent samples.
pub(super) struct Reading {
    /// Time that the recent samples cover.
    pub(super) recent: Duration,
    /// Every series, in no order.
    pub(super) series: Vec<(Key, SeriesValue)>,
}

/// Value of one series.
#[derive(Clone, Debug)]
pub(super) enum SeriesValue {
    Counter(u64),
    Gauge(f64),
    Histogram { all: Box<Summary>, recent: Box<Summary> },
}

impl Marks {
    /// Creates empty marks: nothing was recorded before `start`.
    pub(super) fn new(start: Instant) -> Self {
        let mark = || Mark { at: start, summaries: HashMap::new() };
        Self { older: mark(), newer: mark() }
    }

    /// Replaces the older mark by the newer one if it is time. `now`: all samples at the time `at`.
    fn pass(&mut self, at: Instant, now: &HashMap<Key, Summary>) {
        let since = |mark: &Mark| at.saturating_duration_since(mark.at);
        let due = if since(&self.older) > 2 * MARK_EVERY { MARK_SOON } else { MARK_EVERY };
        if since(&self.newer) >= due {
            let mark = Mark { at, summaries: now.clone() };
            self.older = std::mem::replace(&mut self.newer, mark);
        }
    }
}

impl MemoryRecorder {
    /// Reads all series at the time `at`, which must not be earlier than the previous reading.
    pub(super) fn read(&self, at: Instant) -> Reading {
        let all = self.all();
        let samples = |series: &Series| match series {
            Series::Histogram(samples) => Some(Samples::summary(samples)),
            _ => None,
        };
        let now: HashMap<Key, Summary> =
            all.iter().filter_map(|(key, series)| Some((key.clone(), samples(series)?))).collect();
        let mut marks = self.marks();
        marks.pass(at, &now);
        let older = &marks.older;
        let read = |key: &Key, series: &Series| match series {
            Series::Counter(count) => SeriesValue::Counter(count.value()),
            Series::Gauge(level) => SeriesValue::Gauge(level.value()),
            Series::Histogram(_) => {
                let all = Box::new(now.get(key).copied().unwrap_or_default());
                let recent = older.summaries.get(key).map_or_else(|| all.clone(), |then| Box::new(all.since(then)));
                SeriesValue::Histogram { all, recent }
            }
        };
        let series = all.iter().map(|(key, series)| (key.clone(), read(key, series))).collect();
        Reading { recent: at.saturating_duration_since(older.at), series }
    }
}
