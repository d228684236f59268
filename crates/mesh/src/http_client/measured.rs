//! Records requests under OpenTelemetry's names.
use http::{Method, StatusCode};
use metrics::Label;
use proconsul_types::metric;
use tokio::time::Instant;

/// One request, which is recorded when this is dropped.
pub(super) struct Measurement {
    pub(super) began: Instant,
    method: &'static str,
    service: String,
    pub(super) status: Option<StatusCode>,
    /// The kind of failure that has kept the response from the caller, or has cut its body.
    pub(super) failure: Option<&'static str>,
}

impl Measurement {
    pub(super) fn begin(method: &Method, service: String) -> Self {
        let method = metric::http_method_label(method.as_str());
        Self { began: Instant::now(), method, service, status: None, failure: None }
    }
}

impl Drop for Measurement {
    fn drop(&mut self) {
        let status = self.status.as_ref().map(StatusCode::as_str);
        let is_error = self.status.is_none_or(|status| status.as_u16() >= 400);
        let error = self.failure.or(is_error.then(|| status.unwrap_or("cancelled")));
        let mut labels = vec![Label::new("http.request.method", self.method)];
        labels.extend(status.map(|status| Label::new("http.response.status_code", status.to_owned())));
        labels.extend(error.map(|error| Label::new("error.type", error.to_owned())));
        labels.push(Label::new("server.address", std::mem::take(&mut self.service)));
        metrics::histogram!(metric::HTTP_CLIENT_REQUEST_DURATION.name, labels).record(self.began.elapsed());
    }
}
