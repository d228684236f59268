//! Metrics in Prometheus's text format 0.0.4.
//!
//! Names and kinds are the same as in Consul's exposition (go-metrics with its Prometheus sink): the prefix `consul`, words joined by
//! `_`, samples as summaries with the quantiles 0.5, 0.9 and 0.99. Quantiles are of recent samples, and `NaN` without any.
use std::{collections::BTreeMap, fmt::Write as _, time::Instant};

use metrics::Key;
use proconsul_types::internal::metric;

use super::{MemoryRecorder, names::Names, recent::SeriesValue, series::Summary};

/// Quantiles of a summary, as in Consul.
const QUANTILES: [(&str, f64); 3] = [("0.5", 0.5), ("0.9", 0.9), ("0.99", 0.99)];

impl MemoryRecorder {
    /// Formats every metric in Prometheus's text format 0.0.4, with Consul's names and types.
    pub fn exposition(&self) -> String {
        self.format_families(&|name, _| vec![format!("consul.{name}")])
    }

    /// Formats the metrics that `names` publishes. A gauge with a host name also appears without it: Consul declares its gauges under
    /// those names, and dashboards query them.
    pub(crate) fn published_exposition(&self, names: &Names) -> String {
        self.format_families(&|name, is_gauge| {
            names.publish(name, is_gauge).map_or_else(Vec::new, |published| vec![published, names.without_host(name)])
        })
    }

    /// `names` gives the dotted names under which a metric appears, from its own name and from whether it is a gauge.
    fn format_families(&self, names: &dyn Fn(&str, bool) -> Vec<String>) -> String {
        let mut families: BTreeMap<String, (String, Family)> = BTreeMap::new();
        for (key, read) in self.read(Instant::now()).series {
            let names = names(key.name(), matches!(read, SeriesValue::Gauge(_)));
            // Dashboards count the leaders by adding up all names that end like this one. As in Consul, only the first has the value.
            let is_summed = key.name() == metric::SERVER_IS_LEADER.name;
            for name in &names {
                let read = if is_summed && *name != names[0] { SeriesValue::Gauge(0.0) } else { read.clone() };
                let family = families.entry(exposed(name)).or_insert_with(|| (key.name().to_owned(), Family::new()));
                family.1.insert(labels(&key), read);
            }
        }
        let mut text = String::new();
        for (name, (own_name, series)) in &families {
            family(&mut text, name, metric::find(own_name).map_or(own_name.as_str(), |row| row.help), series);
        }
        text
    }
}

/// Label's name and value, escaped.
type Label = (String, String);

/// Series of one metric, by their labels.
type Family = BTreeMap<Vec<Label>, SeriesValue>;

/// Writes all series of one metric.
fn family(text: &mut String, name: &str, help: &str, series: &Family) {
    let Some(kind) = series.values().next().map(kind) else { return };
    // Writing to a String does not fail.
    let _ = writeln!(text, "# HELP {name} {}\n# TYPE {name} {kind}", escaped(help, false));
    // A metric has one kind in this format. A series of another kind under the same name would make the whole text invalid.
    for (labels, read) in series.iter().filter(|(_, read)| self::kind(read) == kind) {
        match read {
            SeriesValue::Counter(count) => line(text, name, labels, None, *count as f64),
            SeriesValue::Gauge(level) => line(text, name, labels, None, *level),
            SeriesValue::Histogram { all, recent } => summary(text, name, labels, all, recent),
        }
    }
}

fn summary(text: &mut String, name: &str, labels: &[Label], all: &Summary, recent: &Summary) {
    for (quantile, of) in QUANTILES {
        line(text, name, labels, Some(quantile), recent.quantile(of).unwrap_or(f64::NAN));
    }
    line(text, &format!("{name}_sum"), labels, None, all.sum);
    line(text, &format!("{name}_count"), labels, None, all.count() as f64);
}

fn line(text: &mut String, name: &str, labels: &[Label], quantile: Option<&str>, value: f64) {
    text.push_str(name);
    let quantile = quantile.map(|quantile| ("quantile", quantile));
    let labels = labels.iter().map(|(name, value)| (name.as_str(), value.as_str())).chain(quantile);
    let mut before = '{';
    for (name, value) in labels {
        let _ = write!(text, "{before}{name}=\"{value}\"");
        before = ',';
    }
    if before == ',' {
        text.push('}');
    }
    let _ = match value {
        f64::INFINITY => writeln!(text, " +Inf"),
        f64::NEG_INFINITY => writeln!(text, " -Inf"),
        value => writeln!(text, " {value}"),
    };
}

fn kind(read: &SeriesValue) -> &'static str {
    match read {
        SeriesValue::Counter(_) => "counter",
        SeriesValue::Gauge(_) => "gauge",
        SeriesValue::Histogram { .. } => "summary",
    }
}

/// Labels of a series, sorted.
fn labels(key: &Key) -> Vec<Label> {
    let mut labels: Vec<Label> = key.labels().map(|label| (word(label.key()), escaped(label.value(), true))).collect();
    labels.sort_unstable();
    labels
}

/// Converts a dotted name to a name of the format, which must not begin with a digit.
fn exposed(name: &str) -> String {
    let guard = if name.starts_with(|first: char| first.is_ascii_digit()) { "_" } else { "" };
    format!("{guard}{}", word(name))
}

/// Replaces characters that the format does not allow in names.
fn word(name: &str) -> String {
    name.chars().map(|char| if char.is_ascii_alphanumeric() { char } else { '_' }).collect()
}

/// Escapes line ends and backslashes, and in quoted values also quotes.
fn escaped(text: &str, quoted: bool) -> String {
    let mut escaped = String::with_capacity(text.len());
    for char in text.chars() {
        match char {
            '\\' => escaped.push_str("\\\\"),
            '\n' => escaped.push_str("\\n"),
            '"' if quoted => escaped.push_str("\\\""),
            char => escaped.push(char),
        }
    }
    escaped
}

#[cfg(test)]
mod tests;
