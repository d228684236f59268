//! The client for outside services: Vault, the services of auth methods, and the clouds' APIs.
//!
//! It is the workspace's one wrapper around reqwest. Every request has a time limit, every response a size limit, and certificates are
//! verified by Go's rules. The caller interprets the status, says whether a request is a read, and words the errors.
mod tls; // accepted certificates, and the client's certificate

use std::{
    error::Error,
    io::{self, Read},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use flate2::read::MultiGzDecoder;
pub use reqwest::{Method, Request, RequestBuilder, StatusCode, header};
use reqwest::{
    Proxy,
    dns::{Addrs, Name, Resolve, Resolving},
    header::{ACCEPT_ENCODING, CONTENT_ENCODING, HOST, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER},
    redirect::Policy,
};
use tokio::{net::lookup_host, sync::Semaphore, time::timeout};
use url::{Host, Position, Url};

pub use self::tls::{Identity, Tls, Trust, certificates};
use crate::Proxies;

/// Settings of a [`Client`].
pub struct Settings {
    /// Settings of HTTPS.
    pub tls: Tls,
    /// How servers are reached.
    pub route: Route,
    /// The server that [`Tls::server_name`] belongs to. Direct connections to it send that name as SNI.
    pub server: Option<Url>,
    /// What happens after a redirect.
    pub redirects: Redirects,
    /// Longest body of a response, before and after its decompression.
    pub response_bytes_max: usize,
    /// Each request holds a permit while it is in flight; `None`: the caller limits their number.
    pub in_flight: Option<Arc<Semaphore>>,
}

impl Settings {
    /// Creates the settings of a client that follows no redirects.
    pub fn new(tls: Tls, route: Route, response_bytes_max: usize) -> Self {
        Self { tls, route, server: None, redirects: Redirects::Return, response_bytes_max, in_flight: None }
    }
}

/// How servers are reached.
pub enum Route {
    /// Through the proxies of the environment, or directly if it has none for the server.
    Environment(Box<Proxies>),
    /// Through this HTTP, HTTPS or SOCKS 5 proxy, whatever the server's address is.
    Proxy(Url),
    /// Through a Unix socket.
    UnixSocket(PathBuf),
}

impl Route {
    /// Reads `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`.
    pub fn of_environment(variable: impl Fn(&str) -> Option<String>) -> Self {
        Self::Environment(Box::new(Proxies::read(variable)))
    }

    fn proxy_for(&self, url: &Url) -> Option<Url> {
        let mut proxy = match self {
            Self::Environment(proxies) if !is_on_this_machine(url) => proxies.for_url(url)?.clone(),
            Self::Proxy(proxy) => proxy.clone(),
            _ => return None,
        };
        // In Go, a SOCKS proxy always resolves the server's name. reqwest has a separate scheme for that.
        if proxy.scheme() == "socks5" {
            let _is_valid = proxy.set_scheme("socks5h");
        }
        Some(proxy)
    }
}

/// What happens after a redirect.
#[derive(Clone, Copy, Debug)]
pub enum Redirects {
    /// The caller gets the redirect as its response, so no credential goes to another server.
    Return,
    /// Up to ten redirects are followed.
    Follow,
}

/// Reason why a request has no response. It never contains the URL, which may have a password.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The time limit has passed.
    #[error("no response within {0:?}")]
    TimedOut(Duration),
    /// The body exceeds this number of bytes.
    #[error("the response is longer than {0} bytes")]
    TooLong(usize),
    /// Nothing listens at the address.
    #[error("{0}")]
    Refused(String),
    /// The connection was closed or reset before the end of the response.
    #[error("{0}")]
    Interrupted(String),
    /// Any other cause, such as an unknown host or a rejected certificate.
    #[error("{0}")]
    Other(String),
}

impl From<reqwest::Error> for Failure {
    fn from(error: reqwest::Error) -> Self {
        use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionRefused, ConnectionReset, UnexpectedEof};
        let error = error.without_url();
        let mut cause: &(dyn Error + 'static) = &error;
        while let Some(source) = cause.source() {
            cause = source;
        }
        let text = cause.to_string();
        let is_closed =
            |error: &hyper::Error| error.is_incomplete_message() || error.is_canceled() || error.is_closed();
        match cause.downcast_ref().map(io::Error::kind) {
            Some(ConnectionRefused) => Self::Refused(text),
            Some(BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof) => Self::Interrupted(text),
            _ if cause.downcast_ref().is_some_and(is_closed) => Self::Interrupted(text),
            _ => Self::Other(text),
        }
    }
}

/// A complete response, of any status.
pub struct Response {
    /// HTTP status.
    pub status: StatusCode,
    /// Header fields.
    pub headers: HeaderMap,
    /// The whole body, decompressed.
    pub body: Vec<u8>,
}

impl Response {
    /// Returns the first value of a header field, if it is text.
    pub fn header(&self, name: HeaderName) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns `Retry-After`, if it is a number of seconds.
    pub fn retry_after(&self) -> Option<Duration> {
        self.header(RETRY_AFTER)?.parse().ok().map(Duration::from_secs)
    }
}

/// HTTP client with a pool of connections.
pub struct Client {
    pooled: reqwest::Client,
    /// Dials for each request. The other connections of the pool may be as dead as one that has just failed.
    unpooled: reqwest::Client,
    alias: Option<Arc<SniAlias>>,
    response_bytes_max: usize,
    in_flight: Option<Arc<Semaphore>>,
}

impl Client {
    /// Creates a client, without connecting.
    ///
    /// # Errors
    /// The TLS settings cannot be used.
    pub fn new(settings: Settings) -> Result<Self, Failure> {
        let Settings { tls, route, server, redirects, response_bytes_max, in_flight } = settings;
        let direct = server.filter(|server| server.scheme() == "https" && route.proxy_for(server).is_none());
        let alias = direct.and_then(|server| SniAlias::new(tls.server_name.as_deref()?, &server)).map(Arc::new);
        let (tls, route) = (tls.into_config().map_err(Failure::Other)?, Arc::new(route));
        let builder = || {
            let builder = reqwest::Client::builder().user_agent("proconsul").no_proxy();
            let builder = builder.use_preconfigured_tls(tls.clone()).redirect(match redirects {
                Redirects::Return => Policy::none(),
                Redirects::Follow => Policy::default(),
            });
            match (&*route, &alias) {
                (Route::UnixSocket(path), _) => builder.unix_socket(path.clone()),
                (_, Some(alias)) => builder.dns_resolver(Arc::clone(alias)),
                (_, None) => {
                    let route = Arc::clone(&route);
                    builder.proxy(Proxy::custom(move |url| route.proxy_for(url)))
                }
            }
        };
        let (pooled, unpooled) = (builder().build()?, builder().pool_max_idle_per_host(0).build()?);
        Ok(Self { pooled, unpooled, alias, response_bytes_max, in_flight })
    }

    /// Begins a request for [`send`](Self::send). A user and password move from the URL into a header field.
    pub fn request(&self, method: Method, url: Url) -> RequestBuilder {
        self.pooled.request(method, url)
    }

    /// Sends a request once. `time_max` lasts from the wait for a permit to the end of the response.
    ///
    /// # Errors
    /// No complete response has arrived.
    pub async fn send(&self, request: Request, time_max: Duration) -> Result<Response, Failure> {
        timeout(time_max, self.exchange(request, false)).await.unwrap_or(Err(Failure::TimedOut(time_max)))
    }

    /// As [`send`](Self::send), for a request that changes nothing. If its connection closes before any response, as when the server or a
    /// load balancer has just closed an idle one, the request is repeated once on a new connection (RFC 9110, section 9.2.2).
    ///
    /// # Errors
    /// No complete response has arrived.
    pub async fn send_read(&self, request: Request, time_max: Duration) -> Result<Response, Failure> {
        timeout(time_max, self.exchange(request, true)).await.unwrap_or(Err(Failure::TimedOut(time_max)))
    }

    async fn exchange(&self, mut request: Request, is_read: bool) -> Result<Response, Failure> {
        let _permit = match &self.in_flight {
            Some(permits) => permits.acquire().await.ok(),
            None => None,
        };
        if let Some(alias) = &self.alias {
            alias.apply(&mut request);
        }
        // Without this field, a server may choose any coding (RFC 9110, section 12.5.3).
        request.headers_mut().entry(ACCEPT_ENCODING).or_insert(HeaderValue::from_static("gzip"));
        let repetition = if is_read { request.try_clone() } else { None };
        let mut response = match (self.pooled.execute(request).await.map_err(Failure::from), repetition) {
            (Err(Failure::Interrupted(_)), Some(request)) => self.unpooled.execute(request).await?,
            (outcome, _) => outcome?,
        };
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            if body.len() + chunk.len() > self.response_bytes_max {
                return Err(Failure::TooLong(self.response_bytes_max));
            }
            body.extend_from_slice(&chunk);
        }
        let headers = std::mem::take(response.headers_mut());
        if !body.is_empty()
            && headers.get(CONTENT_ENCODING).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"gzip"))
        {
            body = decompress(&body, self.response_bytes_max)?;
        }
        Ok(Response { status: response.status(), headers, body })
    }
}

fn decompress(gzip: &[u8], bytes_max: usize) -> Result<Vec<u8>, Failure> {
    let mut body = Vec::new();
    match MultiGzDecoder::new(gzip).take((bytes_max as u64).saturating_add(1)).read_to_end(&mut body) {
        Ok(bytes) if bytes > bytes_max => Err(Failure::TooLong(bytes_max)),
        Ok(_) => Ok(body),
        Err(error) => Err(Failure::Other(format!("the response is no valid gzip: {error}"))),
    }
}

/// Returns true for the loopback and the addresses of metadata services, at which a proxy would reach its own machine.
pub fn is_on_this_machine(url: &Url) -> bool {
    match url.host() {
        Some(Host::Ipv4(ip)) => ip.is_loopback() || ip.is_link_local(),
        Some(Host::Ipv6(ip)) => ip.is_loopback() || ip.segments().starts_with(&[0xfd00, 0xec2]),
        host => matches!(host, Some(Host::Domain("localhost" | "metadata.google.internal"))),
    }
}

/// Sends `name` as SNI to `host`. reqwest takes the SNI from the URL, so the URL gets `name`, which then resolves to the addresses of `host`.
struct SniAlias {
    name: String,
    host: String,
}

impl SniAlias {
    /// `None`: the name is an IP address, which TLS does not send.
    fn new(name: &str, server: &Url) -> Option<Self> {
        let Ok(Host::Domain(name)) = Host::parse(name) else { return None };
        Some(Self { name, host: server.host_str()?.to_owned() })
    }

    fn apply(&self, request: &mut Request) {
        if request.url().host_str() == Some(&self.host)
            && let Ok(authority) = HeaderValue::from_str(&request.url()[Position::BeforeHost..Position::AfterPort])
            && request.url_mut().set_host(Some(&self.name)).is_ok()
        {
            request.headers_mut().insert(HOST, authority);
        }
    }
}

impl Resolve for SniAlias {
    fn resolve(&self, name: Name) -> Resolving {
        let host = if name.as_str() == self.name { self.host.trim_matches(['[', ']']) } else { name.as_str() };
        let address = (host.to_owned(), 0);
        Box::pin(async move { Ok(Box::new(lookup_host(address).await?) as Addrs) })
    }
}
