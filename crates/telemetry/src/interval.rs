//! Intervals of 10 seconds in the JSON form of go-metrics' in-memory sink.
//!
//! Series only keep totals since the start. An interval is the difference between the totals at its two ends, together with the
//! extremes that each series has seen since they were last reset.
use std::{collections::HashMap, time::Duration};

use metrics::Key;
use serde_json::{Map, Value, json};
use time::OffsetDateTime;

use crate::{MemoryRecorder, names::Names, recorder::Series, series::Aggregate};

/// Length of an interval.
pub(crate) const INTERVAL: Duration = Duration::from_secs(10);

/// Values of one interval.
#[derive(Debug, Default)]
pub(crate) struct Interval {
    /// Start, in seconds of Unix time.
    pub(crate) start: u64,
    /// Gauges, and the other series that changed.
    series: Vec<(Key, Measured)>,
}

#[derive(Debug)]
enum Measured {
    Gauge(f64),
    Counter(Aggregate),
    Samples(Aggregate),
}

/// Totals at the start of the current interval.
#[derive(Debug)]
pub(crate) struct Baseline {
    start: u64,
    totals: HashMap<Key, Aggregate>,
}

impl Baseline {
    pub(crate) fn new(start: u64) -> Self {
        Self { start, totals: HashMap::new() }
    }

    /// Reads the current interval so far. With `next`, it ends, and another starts at that time.
    pub(crate) fn read(&mut self, recorder: &MemoryRecorder, next: Option<u64>) -> Interval {
        let mut interval = Interval { start: self.start, series: Vec::new() };
        for (key, series) in recorder.all() {
            let (totals, measured): (_, fn(Aggregate) -> Measured) = match series {
                Series::Gauge(level) if level.value().is_nan() => continue,
                Series::Gauge(level) => {
                    interval.series.push((key, Measured::Gauge(level.value())));
                    continue;
                }
                Series::Counter(count) => (count.aggregate(next.is_some()), Measured::Counter),
                Series::Histogram(samples) => (samples.aggregate(next.is_some()), Measured::Samples),
            };
            let change = totals.since(&self.totals.get(&key).copied().unwrap_or_default());
            if change.count > 0 {
                self.totals.extend(next.map(|_| (key.clone(), totals)));
                interval.series.push((key, measured(change)));
            }
        }
        self.start = next.unwrap_or(self.start);
        interval
    }
}

impl Interval {
    /// Formats the series that `names` publishes, sorted by name and labels.
    pub(crate) fn to_json(&self, names: &Names) -> Value {
        let mut lists: [Vec<(String, Value)>; 3] = Default::default();
        for (key, measured) in &self.series {
            let Some(name) = names.publish(key.name(), matches!(measured, Measured::Gauge(_))) else { continue };
            let mut labels: Vec<_> = key.labels().map(|label| (label.key(), label.value())).collect();
            labels.sort_unstable();
            let order = labels.iter().fold(name.clone(), |order, (name, value)| format!("{order};{name}={value}"));
            let mut entry = Map::from_iter([("Name".to_owned(), name.into())]);
            let (list, numbers) = match measured {
                Measured::Gauge(value) => (0, vec![("Value", *value)]),
                Measured::Counter(change) => (1, statistics(change)),
                Measured::Samples(change) => (2, statistics(change)),
            };
            entry.extend(numbers.into_iter().map(|(name, value)| (name.to_owned(), number(value))));
            entry.insert("Labels".to_owned(), labels.into_iter().collect());
            lists[list].push((order, entry.into()));
        }
        let [gauges, counters, samples] = lists.map(|mut list| {
            list.sort_unstable_by(|one, other| one.0.cmp(&other.0));
            list.into_iter().map(|(_, entry)| entry).collect::<Value>()
        });
        let start = OffsetDateTime::UNIX_EPOCH + Duration::from_secs(self.start);
        let (hour, minute, second) = start.to_hms();
        let timestamp = format!("{} {hour:02}:{minute:02}:{second:02} +0000 UTC", start.date());
        json!({"Timestamp": timestamp, "Gauges": gauges, "Points": [], "Counters": counters, "Samples": samples})
    }
}

fn statistics(change: &Aggregate) -> Vec<(&'static str, f64)> {
    let (count, mean) = (change.count as f64, change.sum / change.count as f64);
    let variance = (count * change.squares - change.sum * change.sum) / (count * (count - 1.0));
    // A sample that arrives while the extremes are reset may count in one interval, and be an extreme of the other.
    let (min, max) = (change.min.min(mean), change.max.max(mean));
    vec![
        ("Count", count),
        ("Rate", change.sum / INTERVAL.as_secs_f64()),
        ("Sum", change.sum),
        ("Min", min),
        ("Max", max),
        ("Mean", mean),
        ("Stddev", if change.count > 1 { variance.max(0.0).sqrt() } else { 0.0 }),
    ]
}

/// Converts a number as Go encodes a float: a whole number has no fraction. JSON has no NaN, so that is zero.
pub(crate) fn number(value: f64) -> Value {
    const EXACT_MAX: f64 = (1u64 << f64::MANTISSA_DIGITS) as f64;
    match value {
        _ if !value.is_finite() => 0.into(),
        _ if value.fract() == 0.0 && value.abs() <= EXACT_MAX => (value as i64).into(),
        _ => value.into(),
    }
}

#[cfg(test)]
mod tests;
