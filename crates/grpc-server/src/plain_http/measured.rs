//! Records plain HTTP requests by OpenTelemetry's conventions: the metric `http.server.request.duration`, and a span.
//!
//! Neither has the request's path, which may hold IDs and secrets.
use std::{net::SocketAddr, sync::Arc};

use foldhash::HashMap;
use http::{Request, StatusCode, Version};
use metrics::{Histogram, Label};
use parking_lot::RwLock;
use proconsul_trace::Span;
use proconsul_types::internal::{
    metric::HTTP_SERVER_REQUEST_DURATION as DURATION,
    status::{http_error_type, http_method_label, http_span_name},
};
use tokio::time::Instant;

use super::HttpRoute;
use crate::traced;

/// Once the HTTP request metric has this many series, new series get no route label. This limits the number of series
/// if a program reports raw paths as routes.
const ROUTED_SERIES_MAX: usize = 4096;

/// A request extension that describes the connection on which a plain HTTP request arrived, for the request's span.
#[derive(Clone, Copy, Debug)]
pub struct HttpOrigin {
    /// The remote address.
    pub client: SocketAddr,
    /// The connection is encrypted.
    pub is_tls: bool,
}

/// The metric series of one server. A client cannot create unlimited series, because all unknown HTTP methods share one
/// label.
pub(super) struct RequestMetrics {
    service: Option<String>,
    series: RwLock<HashMap<SeriesKey, Histogram>>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct SeriesKey {
    method: &'static str,
    route: Option<Arc<str>>,
    /// The response's HTTP status, or `None` if the request ended before its response began.
    status: Option<StatusCode>,
    error_type: Option<&'static str>,
}

/// The reason why a response was not sent to its end.
#[derive(Clone, Copy)]
pub(super) enum AbortReason {
    BodyFailed,
    Cancelled,
}

impl RequestMetrics {
    pub(super) fn new(service: Option<String>) -> Self {
        Self { service, series: RwLock::default() }
    }

    fn record(&self, mut key: SeriesKey, started: Instant) {
        if let Some(histogram) = self.series.read().get(&key) {
            return histogram.record(started.elapsed());
        }
        let mut series = self.series.write();
        if series.len() >= ROUTED_SERIES_MAX {
            key.route = None;
        }
        series.entry(key).or_insert_with_key(|key| self.register(key)).record(started.elapsed());
    }

    fn register(&self, SeriesKey { method, route, status, error_type }: &SeriesKey) -> Histogram {
        let labels = [
            ("http.request.method", Some(*method)),
            ("http.route", route.as_deref()),
            ("http.response.status_code", status.as_ref().map(StatusCode::as_str)),
            ("error.type", *error_type),
            ("server.address", self.service.as_deref()),
        ];
        let labels: Vec<_> =
            labels.into_iter().filter_map(|(key, value)| Some(Label::new(key, value?.to_owned()))).collect();
        metrics::describe_histogram!(DURATION.name, metrics::Unit::Seconds, DURATION.help);
        metrics::histogram!(DURATION.name, labels)
    }
}

/// Times a plain HTTP request in progress, for its duration metric and its tracing span. Dropping it before `finish` records the request as
/// cancelled.
pub(super) struct RequestTimer {
    /// The metrics in which to record the request, or `None` once it has been recorded.
    metrics: Option<Arc<RequestMetrics>>,
    method: &'static str,
    route: HttpRoute,
    status: Option<StatusCode>,
    started: Instant,
    pub(super) span: Span,
}

impl RequestTimer {
    pub(super) fn start<B>(metrics: &Arc<RequestMetrics>, request: &mut Request<B>) -> Self {
        let (method, route) = (http_method_label(request.method().as_str()), HttpRoute::default());
        request.extensions_mut().insert(route.clone());
        let mut span = Span::server(|| http_span_name(method).into(), traced::caller(request.headers()));
        if span.is_recording() {
            span.set("http.request.method", method);
            let version = match request.version() {
                Version::HTTP_10 => "1.0",
                Version::HTTP_2 => "2",
                _ => "1.1",
            };
            span.set("network.protocol.version", version);
            if let Some(HttpOrigin { client, is_tls }) = request.extensions().get() {
                span.set("url.scheme", if *is_tls { "https" } else { "http" });
                span.set_client(*client);
            }
        }
        Self { metrics: Some(Arc::clone(metrics)), method, route, status: None, started: Instant::now(), span }
    }

    pub(super) fn set_status(&mut self, status: StatusCode) {
        self.status = Some(status);
    }

    /// Records the request. Only the first call counts.
    pub(super) fn finish(&mut self, interruption: Option<AbortReason>) {
        let Some(metrics) = self.metrics.take() else { return };
        let of_status = self.status.filter(StatusCode::is_server_error).map(|status| http_error_type(status.as_u16()));
        let (error_type, fault) = match interruption {
            Some(AbortReason::BodyFailed) => (Some("body"), Some("body")),
            // A client that leaves is no fault of the server.
            Some(AbortReason::Cancelled) => (Some("cancelled"), of_status),
            None => (of_status, of_status),
        };
        let key = SeriesKey { method: self.method, route: self.route.get(), status: self.status, error_type };
        let mut span = std::mem::take(&mut self.span);
        if span.is_recording() {
            if let Some(route) = &key.route {
                span.rename(format!("{} {route}", http_span_name(self.method)));
                span.set("http.route", route.to_string());
            }
            if let Some(status) = self.status {
                span.set("http.response.status_code", i64::from(status.as_u16()));
            }
            span.set_error(fault);
        }
        metrics.record(key, self.started);
    }
}

impl Drop for RequestTimer {
    fn drop(&mut self) {
        self.finish(Some(AbortReason::Cancelled));
    }
}
