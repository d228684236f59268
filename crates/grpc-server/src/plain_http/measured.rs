//! Records plain HTTP requests as OpenTelemetry's `http.server.request.duration`.
use std::sync::Arc;

use foldhash::HashMap;
use http::{Method, StatusCode};
use metrics::{Histogram, Label};
use parking_lot::RwLock;
use proconsul_types::metric::{HTTP_SERVER_REQUEST_DURATION as DURATION, http_method_label};
use tokio::time::Instant;

/// The series of one server. Their number is limited, because all unknown methods share one label.
pub(super) struct RequestMetrics {
    service: Option<String>,
    series: RwLock<HashMap<SeriesKey, Histogram>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct SeriesKey {
    method: &'static str,
    /// `None`: the request has ended before its response began.
    status: Option<StatusCode>,
    interruption: Option<Interruption>,
}

/// The reason why a response was not sent to its end.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Interruption {
    BodyFailed,
    Cancelled,
}

impl RequestMetrics {
    pub(super) fn new(service: Option<String>) -> Self {
        Self { service, series: RwLock::default() }
    }

    fn record(&self, key: SeriesKey, started: Instant) {
        if let Some(histogram) = self.series.read().get(&key) {
            return histogram.record(started.elapsed());
        }
        self.series.write().entry(key).or_insert_with(|| self.register(key)).record(started.elapsed());
    }

    fn register(&self, SeriesKey { method, status, interruption }: SeriesKey) -> Histogram {
        let error = match interruption {
            Some(Interruption::BodyFailed) => Some("body"),
            Some(Interruption::Cancelled) => Some("cancelled"),
            None => status.as_ref().filter(|status| status.is_server_error()).map(StatusCode::as_str),
        };
        let labels = [
            ("http.request.method", Some(method)),
            ("http.response.status_code", status.as_ref().map(StatusCode::as_str)),
            ("error.type", error),
            ("server.address", self.service.as_deref()),
        ];
        let labels: Vec<_> =
            labels.into_iter().filter_map(|(key, value)| Some(Label::new(key, value?.to_owned()))).collect();
        metrics::describe_histogram!(DURATION.name, metrics::Unit::Seconds, DURATION.help);
        metrics::histogram!(DURATION.name, labels)
    }
}

/// A request that is still to be recorded. Dropping it records the request as cancelled.
pub(super) struct RequestTimer {
    /// `None` once the request is recorded.
    metrics: Option<Arc<RequestMetrics>>,
    method: &'static str,
    status: Option<StatusCode>,
    started: Instant,
}

impl RequestTimer {
    pub(super) fn start(metrics: &Arc<RequestMetrics>, method: &Method) -> Self {
        let method = http_method_label(method.as_str());
        Self { metrics: Some(Arc::clone(metrics)), method, status: None, started: Instant::now() }
    }

    pub(super) fn set_status(&mut self, status: StatusCode) {
        self.status = Some(status);
    }

    /// Records the request. Only the first call counts.
    pub(super) fn finish(&mut self, interruption: Option<Interruption>) {
        if let Some(metrics) = self.metrics.take() {
            metrics.record(SeriesKey { method: self.method, status: self.status, interruption }, self.started);
        }
    }
}

impl Drop for RequestTimer {
    fn drop(&mut self) {
        self.finish(Some(Interruption::Cancelled));
    }
}
