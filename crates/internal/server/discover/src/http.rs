//! HTTP requests within the limits of one lookup, repeated after transient failures.
use std::{
    net::IpAddr,
    sync::atomic::{AtomicI64, AtomicUsize, Ordering::Relaxed},
    time::{Duration, SystemTime},
};

use proconsul_http_client::bounded::{
    Client, Failure, Method, Request, RequestBuilder, Response, Route, Settings, StatusCode, Tls, Trust,
    header::{CONTENT_TYPE, DATE},
};
use proconsul_types::internal::backoff::pause_after;
use serde_json::Value;
use tokio::time::{Instant, sleep};
use url::{Host, Url};

use crate::{Environment, Error, Result};

/// Attempts of one request, unless AWS's `max_attempts` sets another number.
pub(crate) const ATTEMPTS_DEFAULT: u32 = 5;

/// Longest pause before the second attempt. It doubles with each further attempt.
const RETRY_PAUSE_FIRST: Duration = Duration::from_millis(500);

/// Longest pause between two attempts, unless the server asks for another.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// Longest `Retry-After` that is followed. An overloaded API server of Kubernetes asks for up to 32 s.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// Time from a request's first attempt after which a failure is final. It outlasts the documented outages: Compute Engine refills its
/// rate quota every 60 s, and an update of Azure's metadata service takes up to 70 s.
const RETRY_TIME_MAX: Duration = Duration::from_secs(70);

/// Attempts of a request during such an outage. Their pauses add up to more than [`RETRY_TIME_MAX`].
pub(crate) const OUTAGE_ATTEMPTS_MAX: u32 = 20;

/// Reason with which Compute Engine reports its rate limit, under status 403.
const RATE_LIMIT_REASON: &str = "rateLimitExceeded";

/// Error codes with which ECS and STS report a rate limit or a transient failure, under status 400.
const TRANSIENT_CODES: [&str; 6] = [
    "IDPCommunicationError",
    "RequestLimitExceeded",
    "RequestThrottled",
    "Throttling",
    "ThrottlingException",
    "TooManyRequestsException",
];

/// Most requests of a lookup, which limits its pages. A project of Google's has more than a hundred zones, with a request each.
pub(crate) const REQUESTS_MAX: usize = 1000;

/// Largest body of a response.
pub(crate) const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// Largest size of all responses of a lookup.
const LOOKUP_BYTES_MAX: usize = 256 << 20;

/// Time limit of a request. Only requests to a metadata service have their own.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(30);

/// Time limit of a request to a metadata service. Outside its cloud, the address of the service drops all packets.
pub(crate) const METADATA_TIME_MAX: Duration = Duration::from_secs(5);

/// Address of the metadata service, which is the same in the three clouds.
pub(crate) const METADATA_URL: &str = "http://169.254.169.254";

/// Longest error code of a response that an error repeats.
const CODE_BYTES_MAX: usize = 80;

/// HTTP client of one lookup. It follows no redirects, which would take credentials elsewhere.
pub(crate) struct Http<'e> {
    pub(crate) environment: &'e Environment,
    pub(crate) attempts_max: u32,
    client: Client,
    requests: AtomicUsize,
    bytes: AtomicUsize,
    clock_skew_secs: AtomicI64,
}

impl<'e> Http<'e> {
    /// Creates the client for a cloud's endpoints.
    pub(crate) fn new(environment: &'e Environment, trust: Trust) -> Result<Self> {
        Self::for_server(environment, Tls { trust, ..Tls::default() }, None, None)
    }

    /// Creates a client whose TLS settings belong to `server`. A `proxy` replaces the proxies of the environment.
    pub(crate) fn for_server(
        environment: &'e Environment,
        tls: Tls,
        server: Option<Url>,
        proxy: Option<Url>,
    ) -> Result<Self> {
        let route =
            proxy.map_or_else(|| Route::of_environment(|name| environment.get(name).map(str::to_owned)), Route::Proxy);
        let client =
            Client::new(Settings { server, ..Settings::new(tls, route, RESPONSE_BYTES_MAX) }).map_err(failed)?;
        Ok(Self {
            environment,
            attempts_max: ATTEMPTS_DEFAULT,
            client,
            requests: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
            clock_skew_secs: AtomicI64::new(0),
        })
    }

    pub(crate) fn request(&self, method: Method, url: Url) -> RequestBuilder {
        self.client.request(method, url)
    }

    pub(crate) fn get(&self, url: Url) -> RequestBuilder {
        self.request(Method::GET, url)
    }

    pub(crate) fn post_form(&self, url: Url, pairs: &[(&str, &str)]) -> RequestBuilder {
        self.request(Method::POST, url).header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(form(pairs))
    }

    /// Sends a request, and returns the body of a successful response. An error names the server, but not the path or the query.
    pub(crate) async fn text(&self, request: RequestBuilder) -> Result<String> {
        let request = request.build().map_err(failed)?;
        let server = request.url().origin().ascii_serialization();
        if !self.environment.permits(ip_of(request.url())) {
            return Err(Error::new(format!("{server} is not a loopback address")));
        }
        self.send_with_retries(request, &server).await.and_then(body_of_success).map_err(|cause| cause.during(&server))
    }

    pub(crate) async fn json(&self, request: RequestBuilder) -> Result<Value> {
        object(&self.text(request).await?)
    }

    /// Returns how far the server's clock was ahead of this machine's, by the `Date` of the last response with status 400 to 403.
    pub(crate) fn clock_skew_secs(&self) -> i64 {
        self.clock_skew_secs.load(Relaxed)
    }

    /// Sends a request to an OAuth 2 token endpoint, and returns the access token.
    pub(crate) async fn access_token(&self, request: RequestBuilder) -> Result<String> {
        Ok(field(&self.json(request).await?, "access_token")?.to_owned())
    }

    /// Returns the outcome of the last attempt. Every request of a lookup reads or gets a token, so each may be repeated.
    async fn send_with_retries(&self, mut request: Request, server: &str) -> Result<Response> {
        let service = match request.timeout() {
            Some(_) if request.headers().contains_key("Metadata") => Service::AzureMetadata,
            Some(_) => Service::OtherMetadata,
            None => Service::Api,
        };
        let time_max = request.timeout_mut().take().unwrap_or(REQUEST_TIME_MAX);
        let began = Instant::now();
        let mut attempts = 0;
        loop {
            if self.requests.fetch_add(1, Relaxed) >= REQUESTS_MAX {
                return Err(Error::new(format!(
                    "the lookup needs more than {REQUESTS_MAX} requests: narrow its filter"
                )));
            }
            attempts += 1;
            let next = request.try_clone();
            let outcome = self.client.send(request, time_max).await;
            let response = outcome.as_ref().ok();
            let bytes = response.map_or(0, |response| response.body.len());
            if self.bytes.fetch_add(bytes, Relaxed) + bytes > LOOKUP_BYTES_MAX {
                return Err(Error::new(format!(
                    "the responses have more than {LOOKUP_BYTES_MAX} bytes: narrow the filter"
                )));
            }
            if let Some(skew) = response.filter(|it| matches!(it.status.as_u16(), 400..=403)).and_then(clock_skew_secs)
            {
                self.clock_skew_secs.store(skew, Relaxed);
            }
            let attempts_max = match Retry::after(&outcome, service) {
                Retry::Never => 1,
                Retry::Briefly => self.attempts_max,
                Retry::ThroughOutage => OUTAGE_ATTEMPTS_MAX,
            };
            let is_repeated = attempts < attempts_max && began.elapsed() < RETRY_TIME_MAX;
            let Some(next) = next.filter(|_| is_repeated) else { return outcome.map_err(failed) };
            let pause = retry_pause(attempts, response.and_then(Response::retry_after));
            let status = response.map(|response| response.status.as_u16());
            tracing::info!(server, status, attempts, ?pause, "a request to a cloud failed, and will be repeated");
            sleep(pause).await;
            request = next;
        }
    }
}

/// Kinds of servers whose rules for retries differ.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Service {
    Api,
    AzureMetadata,
    OtherMetadata,
}

/// How long a request is repeated.
enum Retry {
    Never,
    Briefly,
    ThroughOutage,
}

impl Retry {
    fn after(outcome: &std::result::Result<Response, Failure>, service: Service) -> Self {
        let response = match outcome {
            Ok(response) => response,
            // AWS's metadata service drops the token of its version 2 on the way to a container, which must then go on to version 1.
            Err(Failure::TimedOut(_)) if service == Service::OtherMetadata => return Self::Never,
            Err(Failure::TimedOut(_) | Failure::Refused(_) | Failure::Interrupted(_)) => return Self::Briefly,
            Err(_) => return Self::Never,
        };
        match response.status.as_u16() {
            410 if service == Service::AzureMetadata => Self::ThroughOutage,
            404 if service == Service::AzureMetadata => Self::Briefly,
            408 | 429 | 500..600 => Self::Briefly,
            400 | 403 => {
                let code = error_code(&String::from_utf8_lossy(&response.body)).unwrap_or_default();
                // ECS may put a namespace before the code.
                match code.rsplit('#').next().unwrap_or_default() {
                    RATE_LIMIT_REASON => Self::ThroughOutage,
                    name if TRANSIENT_CODES.contains(&name) => Self::Briefly,
                    _ => Self::Never,
                }
            }
            _ => Self::Never,
        }
    }
}

fn clock_skew_secs(response: &Response) -> Option<i64> {
    let seconds = |time: SystemTime| Some(time.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs().cast_signed());
    Some(seconds(httpdate::parse_http_date(response.header(DATE)?).ok()?)? - seconds(SystemTime::now())?)
}

/// Returns the pause after a number of failed attempts. Its random part separates agents that were started, and throttled, together.
pub(crate) fn retry_pause(attempts: u32, retry_after: Option<Duration>) -> Duration {
    let backoff = pause_after(attempts, RETRY_PAUSE_FIRST, RETRY_PAUSE_MAX).mul_f64(0.5 + fastrand::f64() / 2.0);
    retry_after.unwrap_or(backoff).min(RETRY_AFTER_MAX)
}

fn body_of_success(Response { status, body, .. }: Response) -> Result<String> {
    let body = String::from_utf8(body).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned());
    if status.is_success() {
        return Ok(body);
    }
    let code = error_code(&body);
    let remedy = match status {
        _ if code.as_deref() == Some(RATE_LIMIT_REASON) => {
            "; the project's rate limit is exceeded: narrow zone_pattern, or raise the quota"
        }
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => "; check the credentials and their permissions",
        _ => "",
    };
    let code = code.map(|code| format!(" ({code})")).unwrap_or_default();
    Err(Error::new(format!("status {}{code}{remedy}", status.as_u16())))
}

/// Trusts the CAs of a PEM text, or without one the machine's roots.
pub(crate) fn trust(pem: Option<&str>) -> Result<Trust> {
    pem.map_or(Some(Trust::System), Trust::from_pem)
        .ok_or_else(|| Error::new("the configured CA has no certificate in PEM"))
}

/// Parses the URL of a server, and appends segments to its path. A server without a scheme gets `https`.
pub(crate) fn url(base: &str, segments: &[&str]) -> Result<Url> {
    // The text is not repeated, as it may have a password.
    let invalid = || Error::new("an endpoint is no HTTP or HTTPS URL");
    let parsed = if base.contains("://") { Url::parse(base) } else { Url::parse(&format!("https://{base}")) };
    let mut url = parsed.ok().filter(|url| matches!(url.scheme(), "http" | "https")).ok_or_else(invalid)?;
    if !segments.is_empty() {
        url.path_segments_mut().map_err(|()| invalid())?.pop_if_empty().extend(segments);
    }
    Ok(url)
}

pub(crate) fn form(pairs: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

pub(crate) fn ip_of(url: &Url) -> Option<IpAddr> {
    match url.host()? {
        Host::Ipv4(ip) => Some(ip.into()),
        Host::Ipv6(ip) => Some(ip.into()),
        Host::Domain(_) => None,
    }
}

pub(crate) fn object(response: &str) -> Result<Value> {
    let object = serde_json::from_str(response).ok().filter(Value::is_object);
    object.ok_or_else(|| Error::new("the response is no JSON object"))
}

/// Returns a text that is not empty.
pub(crate) fn text(value: &Value) -> Option<&str> {
    value.as_str().filter(|text| !text.is_empty())
}

/// Returns a required text of an object. As in Go, the field's name may be in another letter case.
pub(crate) fn field<'v>(object: &'v Value, name: &str) -> Result<&'v str> {
    let similar = || text(object.as_object()?.iter().find(|(key, _)| key.eq_ignore_ascii_case(name))?.1);
    text(&object[name]).or_else(similar).ok_or_else(|| Error::new(format!("the field {name} is missing")))
}

/// Returns the elements of a list, which may be missing.
pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Finds the code in an error response. The message is left out, because AWS repeats the request's headers there, with the session token.
pub(crate) fn error_code(body: &str) -> Option<String> {
    let json: Value = serde_json::from_str(body).unwrap_or_default();
    let in_json = ["/__type", "/error", "/error/code", "/error/errors/0/reason", "/error/status", "/reason"];
    let in_json = in_json.into_iter().find_map(|pointer| text(json.pointer(pointer)?));
    let code = in_json.or_else(|| Some(body.split_once("<Code>")?.1.split_once("</Code>")?.0))?;
    is_code(code).then(|| code.to_owned())
}

/// True if a text of a response has the form of an error code, so that an error may repeat it.
pub(crate) fn is_code(text: &str) -> bool {
    text.len() <= CODE_BYTES_MAX && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-#".contains(&byte))
}

fn failed(failure: impl Into<Failure>) -> Error {
    Error::new(failure.into().to_string())
}
