//! Metrics as plain text: a line for each series, sorted by name and labels.
use std::fmt::{self, Write as _};

use metrics::Key;
use proconsul_types::internal::metric::{self, Unit};

use super::{
    MemoryRecorder,
    recorder::{SERIES_MAX, Series},
    series::{BOUNDS, DUMP_BOUNDS, Summary},
};

impl MemoryRecorder {
    /// Formats all series since the start for a person to read: one line a series, sorted by name.
    pub fn dump(&self) -> String {
        let mut lines: Vec<(String, Series)> =
            self.all().into_iter().map(|(key, series)| (name(&key), series)).collect();
        lines.sort_by(|(one, _), (other, _)| one.cmp(other));
        let mut text = format!("metrics since the start, {} series\n", lines.len());
        for (name, series) in lines {
            // Writing to a String does not fail.
            let _ = match series {
                Series::Counter(count) => writeln!(text, "counter    {name} {}", count.value()),
                Series::Gauge(level) => writeln!(text, "gauge      {name} {}", level.value()),
                Series::Histogram(samples) => {
                    let unit = unit(&name);
                    writeln!(text, "histogram  {name} {}", HistogramText { summary: samples.summary(), unit })
                }
            };
        }
        let not_kept = self.not_kept();
        if not_kept > 0 {
            let _ = writeln!(text, "{not_kept} times a series was not kept: {SERIES_MAX} are the most");
        }
        text
    }
}

/// Formats the name of a series: the metric's name, then its labels, sorted.
fn name(key: &Key) -> String {
    let mut labels: Vec<String> = key.labels().map(|label| format!("{}={:?}", label.key(), label.value())).collect();
    labels.sort();
    if labels.is_empty() { key.name().to_owned() } else { format!("{}{{{}}}", key.name(), labels.join(",")) }
}

/// Unit of a series, written after its numbers.
fn unit(name: &str) -> &'static str {
    let name = name.split('{').next().unwrap_or(name);
    metric::find(name).map_or(Unit::Count, |metric| metric.unit).as_str()
}

/// Histogram as text: `count 2 sum 1.750 min 0.250 mean 0.875 max 1.500 ms; <=1: 1 <=10: 1`. Buckets without samples are omitted.
struct HistogramText {
    summary: Summary,
    unit: &'static str,
}

impl fmt::Display for HistogramText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { summary, unit } = self;
        let count = summary.count();
        write!(f, "count {count}")?;
        if count == 0 {
            return Ok(());
        }
        let mean = summary.sum / count as f64;
        let gap = if unit.is_empty() { "" } else { " " };
        write!(f, " sum {:.3} min {:.3} mean {mean:.3} max {:.3}{gap}{unit};", summary.sum, summary.min, summary.max)?;
        let mut from = 0;
        for bound in DUMP_BOUNDS {
            let to = BOUNDS.partition_point(|other| *other <= bound);
            let samples: u64 = summary.buckets[from..to].iter().sum();
            if samples > 0 {
                write!(f, " <={bound}: {samples}")?;
            }
            from = to;
        }
        let more: u64 = summary.buckets[from..].iter().sum();
        if more > 0 {
            write!(f, " more: {more}")?;
        }
        Ok(())
    }
}
