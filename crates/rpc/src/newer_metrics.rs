//! Forwards the metrics of `metrics` 0.24, which these crates use, to the recorder of `metrics` 0.25.
use std::sync::Arc;

use metrics::{Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, SharedString, Unit};
use metrics_0_25 as newer;

use crate::Result;

/// Sends the metrics of all proconsul crates to the recorder of `metrics` 0.25. Requires the feature `metrics-0-25`.
///
/// Call it once, after you have installed that recorder and before you build a server or a client. It installs a recorder
/// for `metrics` 0.24, so the metrics of your other dependencies on that version are forwarded too.
///
/// ```
/// proconsul_rpc::forward_metrics_to_0_25()?;
/// # proconsul_rpc::Result::<()>::Ok(())
/// ```
///
/// # Errors
/// `metrics` 0.24 already has a global recorder.
pub fn forward_metrics_to_0_25() -> Result<()> {
    metrics::set_global_recorder(Forwarder).map_err(|_| "metrics 0.24 already has a recorder: install only one".into())
}

struct Forwarder;

/// A handle of the newer version, behind the traits of the older one.
struct Forwarded<T>(T);

static METADATA: newer::Metadata<'static> = newer::Metadata::new(module_path!(), newer::Level::INFO, None);

fn key_of(key: &Key) -> newer::Key {
    let labels = key.labels().map(|label| newer::Label::new(label.key().to_owned(), label.value().to_owned()));
    newer::Key::from_parts(key.name().to_owned(), Vec::from_iter(labels))
}

type Describe = fn(&dyn newer::Recorder, newer::KeyName, Option<newer::Unit>, newer::SharedString);

fn describe(name: &KeyName, unit: Option<Unit>, text: &str, describe: Describe) {
    let unit = unit.and_then(|unit| newer::Unit::from_string(unit.as_str()));
    newer::with_recorder(|recorder| describe(recorder, name.as_str().to_owned().into(), unit, text.to_owned().into()));
}

impl metrics::Recorder for Forwarder {
    fn describe_counter(&self, name: KeyName, unit: Option<Unit>, text: SharedString) {
        describe(&name, unit, &text, |to, name, unit, text| to.describe_counter(name, unit, text));
    }

    fn describe_gauge(&self, name: KeyName, unit: Option<Unit>, text: SharedString) {
        describe(&name, unit, &text, |to, name, unit, text| to.describe_gauge(name, unit, text));
    }

    fn describe_histogram(&self, name: KeyName, unit: Option<Unit>, text: SharedString) {
        describe(&name, unit, &text, |to, name, unit, text| to.describe_histogram(name, unit, text));
    }

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(Arc::new(Forwarded(newer::with_recorder(|to| to.register_counter(&key_of(key), &METADATA)))))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(Arc::new(Forwarded(newer::with_recorder(|to| to.register_gauge(&key_of(key), &METADATA)))))
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        let histogram = newer::with_recorder(|to| to.register_histogram(&key_of(key), &METADATA));
        Histogram::from_arc(Arc::new(Forwarded(histogram)))
    }
}

impl CounterFn for Forwarded<newer::Counter> {
    fn increment(&self, value: u64) {
        self.0.increment(value);
    }

    fn absolute(&self, value: u64) {
        self.0.absolute(value);
    }
}

impl GaugeFn for Forwarded<newer::Gauge> {
    fn increment(&self, value: f64) {
        self.0.increment(value);
    }

    fn decrement(&self, value: f64) {
        self.0.decrement(value);
    }

    fn set(&self, value: f64) {
        self.0.set(value);
    }
}

impl HistogramFn for Forwarded<newer::Histogram> {
    fn record(&self, value: f64) {
        self.0.record(value);
    }
}
