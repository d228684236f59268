//! Connections to an agent, and the exchange of a request. No request is sent again after a failure.
use std::{
    error::Error,
    io,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use anyhow::Result;
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{
    HeaderMap, Method, StatusCode,
    body::{Body as _, Incoming},
    client::conn::http1::Builder,
    header::{self, HeaderValue},
};
use parking_lot::Mutex;
use proconsul_http_client::{Connection, Stream};
use rustls::pki_types::ServerName;
use serde_json::Value;
use tokio::{
    net::{TcpStream, UnixStream},
    time::timeout,
};
use tokio_rustls::TlsConnector;

use super::{
    SettingNames, Settings, TenancyFlags,
    request::{Body, HttpError, Request, Response},
};

/// Time limit for connecting, with the TLS handshake.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(30);

/// Longest pause after which a connection is used again. An agent may close an older one while the next request is on its way.
const IDLE_TIME_MAX: Duration = Duration::from_millis(500);

/// Largest body that is read into memory: an export of a whole KV store.
const BODY_BYTES_MAX: usize = 2 << 30;

/// Largest response to the probe for plaintext that is read, so that its connection can be used again.
const PROBE_BODY_BYTES_MAX: u64 = 4096;

/// Most redirects of a request. An agent redirects a path with `//` or `..` to its clean form.
const REDIRECTS_MAX: usize = 3;

/// Client of one agent. Requests may run concurrently, each on a separate connection.
pub(crate) struct Client {
    settings: Settings,
    tls: Option<(TlsConnector, ServerName<'static>)>,
    /// Connection of the last request, and the time at which it was completed.
    idle: Mutex<Option<(Connection<Body>, Instant)>>,
    time_limit: Option<Duration>,
    /// True until a TCP port without TLS has shown that it accepts plaintext.
    may_require_tls: AtomicBool,
}

/// Response whose body is still to be read.
pub(crate) struct Download {
    status: u16,
    headers: HeaderMap,
    body: Incoming,
    connection: Connection<Body>,
    /// Verb and URL, for errors.
    request: String,
}

impl Client {
    /// Creates a client. Nothing is dialled yet.
    ///
    /// # Errors
    /// A file for HTTPS cannot be used.
    pub(crate) fn new(settings: Settings) -> Result<Self> {
        let endpoint = &settings.endpoint;
        let tls = endpoint.is_tls.then(|| settings.tls.dial(endpoint.host_and_port().0, SettingNames::FLAGS));
        let tls = tls.transpose()?.map(|dial| (dial.config.into(), dial.name));
        let may_require_tls = AtomicBool::new(settings.is_agent && tls.is_none() && endpoint.socket.is_none());
        Ok(Self { settings, tls, idle: Mutex::new(None), time_limit: None, may_require_tls })
    }

    /// Limits the time of each request of [`send`](Self::send).
    pub(crate) fn within(self, limit: Duration) -> Self {
        Self { time_limit: Some(limit), ..self }
    }

    /// Adds the namespace and the partition to every request.
    pub(crate) fn in_tenancy(mut self, tenancy: &TenancyFlags) -> Self {
        self.settings.scope.extend(tenancy.scope());
        self
    }

    /// Returns a query parameter that every request has.
    pub(crate) fn scope(&self, name: &str) -> Option<&str> {
        self.settings.scope.iter().find(|(given, _)| *given == name).map(|(_, value)| value.as_str())
    }

    /// Returns the JSON of a successful response.
    pub(crate) async fn json(&self, request: Request) -> Result<Value, HttpError> {
        self.send(request).await?.success()?.json()
    }

    /// Returns the JSON and the index of a response. Status 404 gives `null`.
    pub(crate) async fn optional(&self, request: Request) -> Result<(Value, u64), HttpError> {
        let response = self.send(request).await?;
        let index = response.index();
        Ok((if response.status == 404 { Value::Null } else { response.success()?.json()? }, index))
    }

    /// Returns the whole response, whatever its status.
    pub(crate) async fn send(&self, request: Request) -> Result<Response, HttpError> {
        let name = self.describe(&request.verb, &self.target(&request));
        let exchange = Box::pin(async { self.read(self.open(request).await?).await });
        let Some(limit) = self.time_limit else { return exchange.await };
        let late = |_| Err(HttpError::NoResponse { request: name, why: format!("no response in {limit:?}") });
        timeout(limit, exchange).await.unwrap_or_else(late)
    }

    /// Returns a successful response before its body has arrived.
    pub(crate) async fn download(&self, request: Request) -> Result<Download, HttpError> {
        let download = Box::pin(self.open(request)).await?;
        if download.status == 200 { Ok(download) } else { Err(self.read(download).await?.into_error()) }
    }

    fn target(&self, request: &Request) -> String {
        request.target(&self.settings.endpoint.prefix, &self.settings.scope)
    }

    /// Sends a request, and follows redirects within the agent, so that the token goes nowhere else.
    ///
    /// A write follows only a redirect that keeps its verb: after any other, Go's client reads, and reports a success for which
    /// nothing was written. A write with `..` in its path follows none, since a name would then choose another route.
    async fn open(&self, request: Request) -> Result<Download, HttpError> {
        let target = self.target(&request);
        let Request { verb, headers, body, stream, .. } = request;
        let is_repeatable = stream.is_none() && !target.split(['/', '?']).any(|segment| segment == "..");
        let whole = || Full::new(body.clone()).map_err(|never| match never {}).boxed_unsync();
        let mut download = self.exchange(&verb, &target, &headers, stream.unwrap_or_else(whole)).await?;
        for _ in 0..REDIRECTS_MAX {
            let location = download.headers.get(header::LOCATION).and_then(|value| value.to_str().ok());
            let is_followed = match download.status {
                301 | 302 => verb == Method::GET,
                307 | 308 => verb == Method::GET || is_repeatable,
                _ => false,
            };
            let Some(path) = location.filter(|path| is_followed && path.starts_with('/')) else { break };
            download = self.exchange(&verb, path, &headers, whole()).await?;
        }
        Ok(download)
    }

    async fn exchange(
        &self,
        verb: &Method,
        target: &str,
        headers: &[(String, String)],
        body: Body,
    ) -> Result<Download, HttpError> {
        let message = self.message(verb, target, headers, body).ok_or(HttpError::Unsendable)?;
        let request = self.describe(verb, target);
        let failed = |why| HttpError::NoResponse { request: request.clone(), why };
        let has_secret =
            !self.settings.token.is_anonymous() || self.settings.basic_auth.is_some() || verb != Method::GET;
        if has_secret && self.may_require_tls.load(Ordering::Relaxed) {
            Box::pin(self.confirm_plaintext()).await.map_err(failed)?;
        }
        let mut connection = self.connection().await.map_err(failed)?;
        let response = connection.send(message).await.map_err(|error| failed(cause(&error)))?;
        let (head, body) = response.into_parts();
        Ok(Download { status: head.status.as_u16(), headers: head.headers, body, connection, request })
    }

    /// Sends a request without secrets, in case the address requires HTTPS. Such a port closes the connection, responds with 400 as Go and
    /// nginx do, or redirects to HTTPS. Any other status will do, so the request needs no permission. An agent answers it without its servers.
    async fn confirm_plaintext(&self) -> Result<(), String> {
        const REMEDY: &str = "if the port requires TLS, write https:// or set CONSUL_HTTP_SSL=true";
        let target = format!("{}/v1/agent/version", self.settings.endpoint.prefix);
        let body = Full::default().map_err(|never| match never {}).boxed_unsync();
        let message = self.head(&Method::GET, &target).body(body).map_err(|error| error.to_string())?;
        let mut connection = self.connection().await?;
        let response = connection.send(message).await.map_err(|error| format!("{} ({REMEDY})", cause(&error)))?;
        if response.status() == StatusCode::BAD_REQUEST {
            return Err(format!("the port rejects a request in plaintext with status 400 ({REMEDY})"));
        }
        let scheme = response.headers().get(header::LOCATION).and_then(|to| to.as_bytes().get(.."https:".len()));
        if response.status().is_redirection() && scheme.is_some_and(|it| it.eq_ignore_ascii_case(b"https:")) {
            return Err("the port redirects to HTTPS (give the address of the HTTPS port, with https://)".to_owned());
        }
        self.may_require_tls.store(false, Ordering::Relaxed);
        let body = response.into_body();
        let is_short = body.size_hint().exact().is_some_and(|bytes| bytes <= PROBE_BODY_BYTES_MAX);
        if is_short && connection.during(body.collect()).await.is_ok() {
            *self.idle.lock() = Some((connection, Instant::now()));
        }
        Ok(())
    }

    /// Begins a request with the header fields that have no secrets.
    fn head(&self, verb: &Method, target: &str) -> hyper::http::request::Builder {
        hyper::Request::builder()
            .method(verb)
            .uri(target)
            .header(header::HOST, &self.settings.endpoint.authority)
            .header(header::USER_AGENT, concat!("proconsul/", env!("CARGO_PKG_VERSION")))
            // Without this field, a gateway before the agent may choose any coding.
            .header(header::ACCEPT_ENCODING, "identity")
    }

    fn message(
        &self,
        verb: &Method,
        target: &str,
        headers: &[(String, String)],
        body: Body,
    ) -> Option<hyper::Request<Body>> {
        let Settings { token, basic_auth, .. } = &self.settings;
        let mut builder = self.head(verb, target);
        for (name, value) in headers {
            builder = builder.header(name, value.as_bytes());
        }
        if !token.reveal().is_empty() {
            builder = builder.header("x-consul-token", HeaderValue::from_bytes(token.reveal().as_bytes()).ok()?);
        }
        if let Some(credentials) = basic_auth {
            builder = builder.header(header::AUTHORIZATION, format!("Basic {}", STANDARD.encode(credentials)));
        }
        builder.body(body).ok()
    }

    /// Names a request as Go's errors do: `Get "http://127.0.0.1:8500/v1/kv/a"`.
    fn describe(&self, verb: &Method, target: &str) -> String {
        let (initial, rest) = verb.as_str().split_at(1);
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!("{initial}{} \"{scheme}://{}{target}\"", rest.to_lowercase(), self.settings.endpoint.authority)
    }

    async fn read(&self, mut download: Download) -> Result<Response, HttpError> {
        let mut body = Vec::new();
        while let Some(piece) = download.next().await? {
            if body.len() + piece.len() > BODY_BYTES_MAX {
                let why = format!("the response has more than {} GiB", BODY_BYTES_MAX >> 30);
                return Err(HttpError::NoResponse { request: download.request, why });
            }
            body.extend_from_slice(&piece);
        }
        *self.idle.lock() = Some((download.connection, Instant::now()));
        Ok(Response { status: download.status, headers: download.headers, body })
    }

    async fn connection(&self) -> Result<Connection<Body>, String> {
        let idle = self.idle.lock().take().filter(|(_, since)| since.elapsed() < IDLE_TIME_MAX);
        if let Some((mut connection, _)) = idle
            && connection.is_reusable().await
        {
            return Ok(connection);
        }
        let late = |_| Err(format!("no connection in {CONNECT_TIME_MAX:?}"));
        let io = timeout(CONNECT_TIME_MAX, self.dial()).await.unwrap_or_else(late)?;
        Connection::open(io, &Builder::new()).await.map_err(|error| cause(&error))
    }

    async fn dial(&self) -> Result<Box<dyn Stream>, String> {
        let endpoint = &self.settings.endpoint;
        let refused = |place: String, error: io::Error| {
            let why = error.to_string().split(" (os error").next().unwrap_or_default().to_lowercase();
            format!(
                "dial {place}: connect: {why} (is an agent running there? -http-addr or CONSUL_HTTP_ADDR names another)"
            )
        };
        let io: Box<dyn Stream> = if let Some(path) = &endpoint.socket {
            let stream = UnixStream::connect(path).await;
            Box::new(stream.map_err(|error| refused(format!("unix {}", path.display()), error))?)
        } else {
            let (host, port) = endpoint.host_and_port();
            let stream = TcpStream::connect((host, port.unwrap_or_default())).await;
            let stream = stream.map_err(|error| refused(format!("tcp {}", endpoint.authority), error))?;
            let _ = stream.set_nodelay(true);
            Box::new(stream)
        };
        let Some((connector, name)) = &self.tls else { return Ok(io) };
        match connector.connect(name.clone(), io).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(format!("tls: {} (see -ca-file, -tls-server-name and -client-cert)", cause(&error))),
        }
    }
}

impl Download {
    /// Returns the next piece of the body, or `None` at its end. A body that is cut off is an error.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, HttpError> {
        while let Some(frame) = self.connection.during(self.body.frame()).await {
            let frame =
                frame.map_err(|error| HttpError::NoResponse { request: self.request.clone(), why: cause(&error) })?;
            if let Ok(piece) = frame.into_data() {
                return Ok(Some(piece));
            }
        }
        Ok(None)
    }

    /// Returns `X-Consul-Index`, or zero.
    pub(crate) fn index(&self) -> u64 {
        super::request::index(&self.headers)
    }
}

/// Returns the text of the I/O error behind an error, which explains a TLS alert, or else the error's own.
fn cause(error: &(dyn Error + 'static)) -> String {
    let io = std::iter::successors(Some(error), |error| (*error).source()).find_map(|error| error.downcast_ref());
    io.map_or_else(|| error.to_string(), proconsul_tls::internal::io_in_words)
}
