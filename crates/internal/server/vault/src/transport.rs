//! HTTP requests to Vault, bounded in time, size and number.
use std::{
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use proconsul_http_client::bounded::{
    Client, Failure, Method, Response, Route, Settings,
    header::{CONTENT_TYPE, HeaderValue, LOCATION},
};
use proconsul_types::internal::metric;
use serde_json::Value;
use tokio::sync::Semaphore;
use tracing::{Instrument, field::Empty};
use url::Url;

use crate::{Config, Error, config::invalid, tls::Environment};

/// The only read whose method is not `GET`.
pub(crate) const CAPABILITIES_PATH: &str = "sys/capabilities-self";

/// Longest time for a request, from the wait for its turn to the end of the response.
pub const REQUEST_TIME_MAX: Duration = Duration::from_secs(10);

/// Most requests in flight to one Vault.
pub const IN_FLIGHT_MAX: usize = 32;

/// Most requests that are in flight or wait for their turn. Further requests fail at once.
pub(crate) const ADMITTED_MAX: usize = 1024;

/// Longest body of a response. The leaf of an ingress gateway names all its hosts.
pub(crate) const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// Most characters of Vault's error messages that an error repeats.
const ERROR_CHARS_MAX: usize = 1024;

/// `Address` of the configuration.
pub(crate) struct Address {
    /// Without a user or password, as errors show it.
    url: Url,
    /// Socket of a Vault Agent or Vault Proxy.
    unix_socket: Option<PathBuf>,
}

impl Address {
    pub(crate) fn parse(address: &str) -> Result<Self, Error> {
        let unix_socket = address.strip_prefix("unix://").map(PathBuf::from);
        let url = Url::parse(if unix_socket.is_some() { "http://localhost" } else { address });
        let url = url.ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let mut url = url.ok_or_else(|| invalid("Address must be Vault's URL, such as https://vault.example:8200"))?;
        let _has_host = (url.set_username(""), url.set_password(None));
        Ok(Self { url, unix_socket })
    }
}

/// Request to Vault.
pub(crate) struct Request<'a> {
    pub(crate) method: Method,
    /// Empty: none.
    pub(crate) namespace: &'a str,
    /// Path below `/v1`.
    pub(crate) path: String,
    pub(crate) body: Option<Value>,
    pub(crate) time_max: Duration,
}

impl<'a> Request<'a> {
    pub(crate) fn new(method: Method, namespace: &'a str, path: impl Into<String>, body: Option<Value>) -> Self {
        Self { method, namespace, path: path.into(), body, time_max: REQUEST_TIME_MAX }
    }
}

/// Limits of the requests to one Vault. They outlive a [`Transport`].
pub(crate) struct Limits {
    admitted: Semaphore,
    in_flight: Arc<Semaphore>,
}

impl Default for Limits {
    fn default() -> Self {
        Self { admitted: Semaphore::new(ADMITTED_MAX), in_flight: Arc::new(Semaphore::new(IN_FLIGHT_MAX)) }
    }
}

/// Connections to one Vault.
pub(crate) struct Transport {
    client: Client,
    address: Url,
    limits: Arc<Limits>,
    created: Instant,
}

impl Transport {
    /// Reads the TLS files. It blocks.
    pub(crate) fn new(config: &Config, variable: Environment<'_>, limits: Arc<Limits>) -> Result<Self, Error> {
        let Address { url, unix_socket } = Address::parse(&config.address)?;
        let tls = config.tls.clone().or_environment(variable).load(url.scheme() == "https")?;
        let proxy = ["VAULT_PROXY_ADDR", "VAULT_HTTP_PROXY"].iter().find_map(|name| Url::parse(&variable(name)).ok());
        let route = match (unix_socket, proxy) {
            (Some(path), _) => Route::UnixSocket(path),
            (None, Some(proxy)) => Route::Proxy(proxy),
            (None, None) => Route::of_environment(|name| Some(variable(name))),
        };
        let settings = Settings {
            server: Some(url.clone()),
            in_flight: Some(Arc::clone(&limits.in_flight)),
            ..Settings::new(tls, route, RESPONSE_BYTES_MAX)
        };
        let client = Client::new(settings).map_err(|cause| invalid(cause.to_string()))?;
        Ok(Self { client, address: url, limits, created: Instant::now() })
    }

    /// Returns the time since the TLS files were read.
    pub(crate) fn age(&self) -> Duration {
        self.created.elapsed()
    }

    /// Sends a request, and returns the body of a success. No error contains `token` or one of `secrets`.
    pub(crate) async fn send(&self, request: &Request<'_>, token: &str, secrets: &[&str]) -> Result<Vec<u8>, Error> {
        let _admitted = self.limits.admitted.try_acquire().map_err(|_| Error::Busy)?;
        let mut url = self.address.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().push("v1").extend(request.path.split('/').filter(|segment| !segment.is_empty()));
        }
        let shown = format!("{} {url}", request.method);
        let span = tracing::debug_span!("vault", method = %request.method, path = request.path, status = Empty);
        let began = Instant::now();
        let outcome = self.exchange(request, url, token).instrument(span.clone()).await;
        if let Ok(response) = &outcome {
            span.record("status", response.status.as_u16());
        }
        let result = match outcome {
            Ok(Response { status, body, .. }) if status.is_success() => Ok(body),
            Ok(Response { status, body, .. }) => {
                let text = error_text(&body, &[secrets, &[token]].concat());
                Err(Error::Status { request: shown, status: status.as_u16(), text })
            }
            Err(failure) => Err(Error::Unreachable { request: shown, cause: failure.to_string() }),
        };
        let elapsed = began.elapsed();
        let errored = if result.is_ok() { "false" } else { "true" };
        metrics::histogram!(metric::VAULT_REQUEST.name, "errored" => errored).record(elapsed.as_secs_f64() * 1e3);
        tracing::debug!(parent: &span, ?elapsed, errored, "request to Vault");
        result
    }

    /// Follows one redirect, by which a standby node names the active node.
    async fn exchange(&self, request: &Request<'_>, url: Url, token: &str) -> Result<Response, Failure> {
        let began = Instant::now();
        let response = self.attempt(request, url.clone(), token, request.time_max).await?;
        let is_redirect = matches!(response.status.as_u16(), 301 | 302 | 307 | 308);
        let Some(location) = response.header(LOCATION).filter(|_| is_redirect) else { return Ok(response) };
        let unusable = |why| Failure::Other(format!("a redirect {why}: correct api_addr in Vault's configuration"));
        let next = url.join(location).map_err(|_| unusable("has no valid URL"))?;
        if url.scheme() == "https" && next.scheme() != "https" {
            return Err(unusable("leads from HTTPS to HTTP"));
        }
        self.attempt(request, next, token, request.time_max.saturating_sub(began.elapsed())).await
    }

    async fn attempt(
        &self,
        request: &Request<'_>,
        url: Url,
        token: &str,
        time_max: Duration,
    ) -> Result<Response, Failure> {
        let mut call = self.client.request(request.method.clone(), url).header("X-Vault-Request", "true");
        if !token.is_empty() {
            let value = HeaderValue::from_bytes(token.as_bytes());
            let mut value = value.map_err(|_| Failure::Other("the token contains a control character".into()))?;
            value.set_sensitive(true);
            call = call.header("X-Vault-Token", value);
        }
        if !request.namespace.is_empty() {
            call = call.header("X-Vault-Namespace", request.namespace.as_bytes());
        }
        if let Some(body) = &request.body {
            call = call.header(CONTENT_TYPE, "application/json").body(body.to_string());
        }
        if request.method == Method::GET || request.path == CAPABILITIES_PATH {
            self.client.send_read(call.build()?, time_max).await
        } else {
            self.client.send(call.build()?, time_max).await
        }
    }
}

/// Returns the messages of an error response as one line without `secrets`, which a proxy's error page may echo.
pub(crate) fn error_text(body: &[u8], secrets: &[&str]) -> String {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let mut text = match json["errors"].as_array() {
        Some(messages) => messages.iter().filter_map(Value::as_str).collect::<Vec<_>>().join("; "),
        None => String::from_utf8_lossy(body).into_owned(),
    };
    for secret in secrets.iter().filter(|secret| !secret.is_empty()) {
        text = text.replace(secret, "<hidden>");
    }
    let words = text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
    let line: String = words.flat_map(|word| word.chars().chain([' '])).take(ERROR_CHARS_MAX).collect();
    if line.is_empty() { "no message".to_owned() } else { line.trim_end().to_owned() }
}
