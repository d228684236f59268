//! Records each HTTP client request in a duration metric and a trace span, following OpenTelemetry's conventions. Neither includes the URL,
//! which may contain secrets.
use http::{Request, StatusCode};
use metrics::Label;
use proconsul_router::internal::propagate_trace;
use proconsul_rpc::trace::Span;
use proconsul_types::internal::{
    metric,
    status::{http_error_type, http_span_name},
};
use tokio::time::Instant;

/// The telemetry of one HTTP request. Its duration metric and its trace span are recorded when this value is dropped.
pub(super) struct Measurement {
    pub(super) began: Instant,
    method: &'static str,
    service: String,
    span: Span,
    pub(super) status: Option<StatusCode>,
    /// The `error.type` label, if the request got no response or the response body was cut short.
    pub(super) failure: Option<&'static str>,
}

impl Measurement {
    /// Begins to record a request, and puts the current trace into its headers.
    pub(super) fn begin<B>(request: &mut Request<B>, service: String) -> Self {
        let method = proconsul_types::internal::status::http_method_label(request.method().as_str());
        let span = Span::client(|| http_span_name(method).into());
        if let Some(baggage) = propagate_trace(&span, request.headers_mut(), false) {
            request.extensions_mut().insert(baggage);
        }
        Self { began: Instant::now(), method, service, span, status: None, failure: None }
    }
}

impl Drop for Measurement {
    fn drop(&mut self) {
        let error = match (self.failure, self.status.map(|status| status.as_u16())) {
            (Some(failure), _) => Some(failure),
            (None, Some(status @ 400..)) => Some(http_error_type(status)),
            (None, Some(_)) => None,
            (None, None) => Some("cancelled"),
        };
        if self.span.is_recording() {
            self.span.set("http.request.method", self.method);
            self.span.set("server.address", self.service.clone());
            if let Some(status) = self.status {
                self.span.set("http.response.status_code", i64::from(status.as_u16()));
            }
            self.span.set_error(error);
        }
        let mut labels = vec![Label::new("http.request.method", self.method)];
        labels.extend(self.status.map(|status| Label::new("http.response.status_code", status.as_str().to_owned())));
        labels.extend(error.map(|error| Label::new("error.type", error)));
        labels.push(Label::new("server.address", std::mem::take(&mut self.service)));
        metrics::histogram!(metric::HTTP_CLIENT_REQUEST_DURATION.name, labels).record(self.began.elapsed());
    }
}
