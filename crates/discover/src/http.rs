//! HTTP requests within the limits of one lookup.
use std::{
    net::IpAddr,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use proconsul_http_client::Proxies;
use reqwest::{Client, Method, Proxy, Request, RequestBuilder, StatusCode, header::CONTENT_TYPE, redirect::Policy};
use serde_json::Value;
use tokio::time::timeout;
use url::{Host, Url};

use crate::{Environment, Error, Result, tls::Tls};

/// Most requests of a lookup, which limits its pages. A project of Google's has more than a hundred zones, with a request each.
pub(crate) const REQUESTS_MAX: usize = 1000;

/// Largest body of a response.
pub(crate) const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// Largest size of all responses of a lookup.
const LOOKUP_BYTES_MAX: usize = 256 << 20;

/// Time limit of a request, unless the request has its own.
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
    client: Client,
    requests: AtomicUsize,
    bytes: AtomicUsize,
}

impl<'e> Http<'e> {
    pub(crate) fn new(environment: &'e Environment, tls: Tls) -> Result<Self> {
        let proxies = Proxies::read(|name| environment.get(name).map(str::to_owned));
        let proxy = Proxy::custom(move |url| proxies.for_url(url).filter(|_| !is_on_this_machine(url)).cloned());
        let builder = Client::builder().use_preconfigured_tls(tls.into_config()?).redirect(Policy::none());
        let client = builder.user_agent("proconsul").no_proxy().proxy(proxy).build().map_err(root_cause)?;
        Ok(Self { environment, client, requests: AtomicUsize::new(0), bytes: AtomicUsize::new(0) })
    }

    pub(crate) fn request(&self, method: Method, url: Url) -> RequestBuilder {
        self.client.request(method, url)
    }

    pub(crate) fn get(&self, url: Url) -> RequestBuilder {
        self.client.get(url)
    }

    pub(crate) fn post_form(&self, url: Url, pairs: &[(&str, &str)]) -> RequestBuilder {
        self.client.post(url).header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(form(pairs))
    }

    /// Sends a request, and returns the body of a successful response. An error names the server, but not the path or the query.
    pub(crate) async fn text(&self, request: RequestBuilder) -> Result<String> {
        let mut request = request.build().map_err(root_cause)?;
        let server = request.url().origin().ascii_serialization();
        if !self.environment.permits(ip_of(request.url())) {
            return Err(Error::new(format!("{server} is not a loopback address")));
        }
        if self.requests.fetch_add(1, Relaxed) >= REQUESTS_MAX {
            return Err(Error::new(format!("the lookup needs more than {REQUESTS_MAX} requests: narrow its filter")));
        }
        let limit = request.timeout_mut().take().unwrap_or(REQUEST_TIME_MAX);
        let too_slow = |_| Err(Error::new(format!("no response within {limit:?}")));
        timeout(limit, self.exchange(request)).await.unwrap_or_else(too_slow).map_err(|cause| cause.during(&server))
    }

    pub(crate) async fn json(&self, request: RequestBuilder) -> Result<Value> {
        let object = serde_json::from_str(&self.text(request).await?).ok().filter(Value::is_object);
        object.ok_or_else(|| Error::new("the response is no JSON object"))
    }

    /// Sends a request to an OAuth 2 token endpoint, and returns the access token.
    pub(crate) async fn access_token(&self, request: RequestBuilder) -> Result<String> {
        Ok(field(&self.json(request).await?, "access_token")?.to_owned())
    }

    async fn exchange(&self, request: Request) -> Result<String> {
        let mut response = self.client.execute(request).await.map_err(root_cause)?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(root_cause)? {
            if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
                return Err(Error::new(format!("the response has more than {RESPONSE_BYTES_MAX} bytes")));
            }
            if self.bytes.fetch_add(chunk.len(), Relaxed) > LOOKUP_BYTES_MAX {
                return Err(Error::new(format!(
                    "the responses have more than {LOOKUP_BYTES_MAX} bytes: narrow the filter"
                )));
            }
            body.extend_from_slice(&chunk);
        }
        let body =
            String::from_utf8(body).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned());
        let status = response.status();
        if status.is_success() {
            return Ok(body);
        }
        let code = error_code(&body).map(|code| format!(" ({code})")).unwrap_or_default();
        let is_denied = matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
        let remedy = if is_denied { "; check the credentials and their permissions" } else { "" };
        Err(Error::new(format!("status {}{code}{remedy}", status.as_u16())))
    }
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

/// Returns true for the addresses of metadata services, which a proxy would resolve to the services of its own machine.
pub(crate) fn is_on_this_machine(url: &Url) -> bool {
    match ip_of(url) {
        Some(IpAddr::V4(ip)) => ip.is_loopback() || ip.is_link_local(),
        Some(IpAddr::V6(ip)) => ip.is_loopback() || ip.segments().starts_with(&[0xfd00, 0xec2]),
        None => matches!(url.host_str(), Some("localhost" | "metadata.google.internal")),
    }
}

/// Returns a text that is not empty.
pub(crate) fn text(value: &Value) -> Option<&str> {
    value.as_str().filter(|text| !text.is_empty())
}

/// Returns a required text of an object.
pub(crate) fn field<'v>(object: &'v Value, name: &str) -> Result<&'v str> {
    text(&object[name]).ok_or_else(|| Error::new(format!("the field {name} is missing")))
}

/// Returns the elements of a list, which may be missing.
pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Finds the code in an error response. The message is left out, because AWS repeats the request's headers there, with the session token.
pub(crate) fn error_code(body: &str) -> Option<String> {
    let json: Value = serde_json::from_str(body).unwrap_or_default();
    let in_json = ["/__type", "/error", "/error/code", "/error/status", "/reason"];
    let in_json = in_json.into_iter().find_map(|pointer| text(json.pointer(pointer)?));
    let code = in_json.or_else(|| Some(body.split_once("<Code>")?.1.split_once("</Code>")?.0))?;
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"._-#".contains(&byte);
    (code.len() <= CODE_BYTES_MAX && code.bytes().all(fits)).then(|| code.to_owned())
}

fn root_cause(error: reqwest::Error) -> Error {
    let error = error.without_url();
    let mut cause: &dyn std::error::Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    Error::new(cause.to_string())
}
