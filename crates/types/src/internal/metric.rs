//! The table of metrics: every metric that is emitted anywhere is here, and `docs/metrics.md` is generated from this table.
//!
//! Consul's names are an interface, since dashboards and alerts are built on them; they appear here without the prefix `consul.`.
//! A crate that emits a metric takes the name from its row: `metrics::counter!(metric::RPC_REQUEST.name)`. No label holds bytes that
//! a client chose, so that a client cannot create series. Only names of datacenters and servers come from gossip, and their number is
//! limited.

mod table; // the rows

use std::fmt;

pub use table::*;

/// One metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metric {
    /// Its name, which is Consul's where Consul has such a metric.
    pub name: &'static str,
    /// Unit of its numbers.
    pub unit: Unit,
    /// Whether it is a counter, a gauge or a histogram.
    pub kind: Kind,
    /// The labels that each of its series has, in the order of the docs.
    pub labels: &'static [&'static str],
    /// Its meaning for an operator.
    pub help: &'static str,
}

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Only grows, from the start of the process.
    Counter,
    /// A current value, which can rise and fall.
    Gauge,
    /// A distribution of samples.
    Histogram,
}

/// Unit of the numbers of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// A plain count.
    Count,
    /// Milliseconds, with fractions.
    Milliseconds,
    /// Seconds. A time until an event is negative once that event has passed.
    Seconds,
}

impl Kind {
    /// Returns the name of the metric type, as it is shown in documentation and metric dumps.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

impl Unit {
    /// Suffix of a number; empty for plain counts.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Count => "",
            Self::Milliseconds => "ms",
            Self::Seconds => "s",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Looks up a metric's definition (type, unit, labels and help text) by its name.
pub fn find(name: &str) -> Option<&'static Metric> {
    METRICS.iter().copied().find(|metric| metric.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_sorted_by_name_and_no_name_stands_twice() {
        assert!(METRICS.is_sorted_by(|one, next| one.name < next.name));
    }

    #[test]
    fn a_row_says_what_it_is() {
        for metric in METRICS {
            assert!(!metric.help.is_empty() && !metric.help.contains('|'), "{}", metric.name);
            let word = |text: &str| {
                !text.is_empty()
                    && text.bytes().all(|byte| byte.is_ascii_alphabetic() || matches!(byte, b'_' | b'.' | b'-'))
            };
            assert!(word(metric.name) && metric.labels.iter().copied().all(word), "{}", metric.name);
            assert!(metric.kind != Kind::Counter || metric.unit == Unit::Count, "{}", metric.name);
            assert_eq!(find(metric.name), Some(*metric));
        }
    }
}
