//! The metrics of gRFC A66: durations of calls by method and status.
//!
//! Each series is registered with the metrics recorder at its first sample. Later calls use the cached handle.
use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use metrics::{Counter, Histogram, Label};
use parking_lot::RwLock;
use proconsul_types::internal::metric::{self, Metric};

/// Maximum number of distinct method labels for one server or client.
const LABELLED_METHODS_MAX: usize = 1024;
/// Maximum length of a method name that is used as a label.
const METHOD_NAME_BYTES_MAX: usize = 256;

/// The method label for unknown methods, and for methods beyond the limits on the number and the length of labels.
const OTHER: &str = "other";

/// The values of the label `grpc.status`, by the number of the status.
const STATUS_NAMES: [&str; 17] = [
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];
const CANCELLED: usize = 1;
const UNKNOWN: usize = 2;

/// Returns the name of the gRPC status with this number.
pub fn status_name(status: usize) -> &'static str {
    STATUS_NAMES.get(status).unwrap_or(&STATUS_NAMES[UNKNOWN])
}

/// The metric series of one RPC method, on a server or on a client.
pub struct MethodMetrics {
    /// The labels of these series: `grpc.method`, and on a client also `grpc.target`.
    labels: Vec<Label>,
    started: (&'static Metric, OnceLock<Counter>),
    calls: Durations,
    /// The durations of a client's attempts. `None` on a server.
    attempts: Option<Box<Durations>>,
}

struct Durations {
    row: &'static Metric,
    by_status: [OnceLock<Histogram>; STATUS_NAMES.len()],
}

impl MethodMetrics {
    /// Creates the metric series of a server's method. With `None`, it creates the series that all unknown methods
    /// share.
    pub fn of_server(method: Option<&str>) -> Arc<Self> {
        Arc::new(Self::new(method, None))
    }

    fn new(method: Option<&str>, target: Option<&str>) -> Self {
        let method = Label::new("grpc.method", method.unwrap_or(OTHER).to_owned());
        let durations = |row| Durations { row, by_status: Default::default() };
        match target {
            None => Self {
                labels: vec![method],
                started: (&metric::GRPC_SERVER_CALL_STARTED, OnceLock::new()),
                calls: durations(&metric::GRPC_SERVER_CALL_DURATION),
                attempts: None,
            },
            Some(target) => Self {
                labels: vec![method, Label::new("grpc.target", target.to_owned())],
                started: (&metric::GRPC_CLIENT_ATTEMPT_STARTED, OnceLock::new()),
                calls: durations(&metric::GRPC_CLIENT_CALL_DURATION),
                attempts: Some(Box::new(durations(&metric::GRPC_CLIENT_ATTEMPT_DURATION))),
            },
        }
    }

    /// Counts the start of a server's call, or of a client's attempt.
    #[inline]
    pub fn count_start(&self) {
        let (row, counter) = &self.started;
        let counter = counter.get_or_init(|| {
            metrics::describe_counter!(row.name, row.help);
            metrics::counter!(row.name, self.labels.clone())
        });
        counter.increment(1);
    }

    /// Records a call that has ended with the gRPC status of this number.
    #[inline]
    pub fn record_call(&self, status: usize, duration: Duration) {
        self.calls.record(&self.labels, status, duration);
    }

    /// Records a client's attempt that has ended with the gRPC status of this number.
    #[inline]
    pub fn record_attempt(&self, status: usize, duration: Duration) {
        if let Some(attempts) = &self.attempts {
            attempts.record(&self.labels, status, duration);
        }
    }
}

impl Durations {
    fn record(&self, labels: &[Label], status: usize, duration: Duration) {
        let status = if status < STATUS_NAMES.len() { status } else { UNKNOWN };
        let histogram = self.by_status[status].get_or_init(|| {
            let labels = [labels, &[Label::new("grpc.status", STATUS_NAMES[status])]].concat();
            metrics::describe_histogram!(self.row.name, metrics::Unit::Seconds, self.row.help);
            metrics::histogram!(self.row.name, labels)
        });
        histogram.record(duration);
    }
}

/// A table of metric series by RPC method, for methods that are not known in advance.
///
/// A peer can invent any number of method names, and each would create new series. So a method is [added](Self::add)
/// only once it is known to exist, and the table has a size limit. `T` is the caller's wrapper around a method's
/// series.
pub struct MetricsByMethod<T = MethodMetrics> {
    /// The value of a client's label `grpc.target`. It is `None` on a server.
    target: Option<String>,
    known: RwLock<BTreeMap<Box<str>, Arc<T>>>,
    other: Arc<T>,
}

impl MetricsByMethod {
    /// Creates an empty table of per-method metrics for a server, whose series have no `grpc.target` label.
    pub fn of_server() -> Self {
        Self { target: None, known: RwLock::default(), other: MethodMetrics::of_server(None) }
    }
}

impl<T: From<MethodMetrics>> MetricsByMethod<T> {
    /// Creates the table of a client, whose series have this `grpc.target`.
    pub fn of_client(target: String) -> Self {
        Self {
            other: Arc::new(MethodMetrics::new(None, Some(&target)).into()),
            target: Some(target),
            known: RwLock::default(),
        }
    }

    /// Returns the series of a method that was added. `method` is `Service.Method`, or a gRPC path.
    #[inline]
    pub fn get(&self, method: &str) -> Option<Arc<T>> {
        self.known.read().get(label_of(method)).cloned()
    }

    /// Gives a method its own series. Returns the [shared ones](Self::other) if the table is full or the name is too long.
    #[cold]
    pub fn add(&self, method: &str) -> Arc<T> {
        let label = label_of(method);
        let mut known = self.known.write();
        if label.len() > METHOD_NAME_BYTES_MAX || known.len() >= LABELLED_METHODS_MAX && !known.contains_key(label) {
            return self.other();
        }
        let series = || Arc::new(MethodMetrics::new(Some(label), self.target.as_deref()).into());
        Arc::clone(known.entry(label.into()).or_insert_with(series))
    }

    /// Returns the series that all unknown methods share.
    pub fn other(&self) -> Arc<T> {
        Arc::clone(&self.other)
    }
}

/// Returns a method's label. gRFC A66 specifies the path without its leading slash.
fn label_of(method: &str) -> &str {
    method.strip_prefix('/').unwrap_or(method)
}

/// A server's call whose duration is still to be recorded. Dropping it records the call as `CANCELLED`.
#[derive(Debug)]
pub struct CallTimer {
    /// The method's metric series, or `None` once the call has been recorded or discarded.
    method: Option<Arc<MethodMetrics>>,
    received: Instant,
}

impl CallTimer {
    /// Times a call whose start is [counted](MethodMetrics::count_start) already.
    #[inline]
    pub fn new(method: Arc<MethodMetrics>, received: Instant) -> Self {
        Self { method: Some(method), received }
    }

    /// Records the call with the gRPC status of this number. Only the first status counts.
    #[inline]
    pub fn finish(&mut self, status: usize) {
        if let Some(method) = self.method.take() {
            method.record_call(status, tokio::time::Instant::from_std(self.received).elapsed());
        }
    }

    /// Stops this timer without recording anything, because another timer records the call.
    pub fn discard(&mut self) {
        self.method = None;
    }
}

impl Drop for CallTimer {
    #[inline]
    fn drop(&mut self) {
        self.finish(CANCELLED);
    }
}

impl fmt::Debug for MethodMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MethodMetrics").field(&self.labels).finish()
    }
}

impl<T> fmt::Debug for MetricsByMethod<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MetricsByMethod").field("target", &self.target).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn methods_beyond_the_bounds_share_one_label() {
        let table = MetricsByMethod::of_server();
        let is_other = |method: &str| Arc::ptr_eq(&table.add(method), &table.other());
        assert!(is_other(&"x".repeat(METHOD_NAME_BYTES_MAX + 1)));
        assert!(!(0..LABELLED_METHODS_MAX).any(|number| is_other(&format!("/a.B/C{number}"))));
        assert!(is_other("/a.B/OneMore") && !is_other("/a.B/C0"));
        assert!(table.get("/a.B/OneMore").is_none() && table.get("a.B/C7").is_some());
    }
}
