//! Handles a request whose head has been read: routing, access rules, the handler, logging and encoding.
mod audit; // a request in the audit log
mod body; // the body of a response, as hyper takes it
mod gzip; // compresses responses
mod log; // the log lines of a request
mod profiles; // profiles of CPU time and memory
mod router; // finds the routes of a path
mod trace; // the span of a request
mod ui; // the files of the web UI
mod url; // paths and queries as Go reads them

use std::{
    panic::AssertUnwindSafe,
    pin::Pin,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::FutureExt;
use http::{
    HeaderMap, HeaderValue, Method, StatusCode, Uri, Version,
    header::{ACCEPT_ENCODING, ALLOW, CONNECTION, CONTENT_ENCODING, CONTENT_TYPE, HOST, LOCATION, USER_AGENT},
};
use proconsul_msgpack::GoStr;

pub use self::url::check_url;
use self::{
    body::ResponseBody,
    router::{Destination, Pattern},
};
pub(crate) use self::{gzip::CompressedBodies, router::Router, url::QUERY_ESCAPES};
use crate::{
    Settings,
    clients::{BufferReservation, Connection, InFlight, RecentRefusals, count_rejection},
    connection::IncomingBody,
    error::{Error, Result},
    json::Style,
    request::{Request, abandonment::ClientWatch, header_value},
    response::{Content, JSON, PLAIN_TEXT, Response},
    settings::limit,
    state::State,
};

pub(crate) type HttpResponse = http::Response<ResponseBody>;
pub(crate) type ResponseFuture = Pin<Box<dyn Future<Output = HttpResponse> + Send>>;

/// Size of the largest request head if `http_config.max_header_bytes` is not set.
const HEADER_BYTES_DEFAULT: usize = 1 << 20;

/// Bytes that a header counts beyond its name and value, as in HTTP/2.
const HEADER_OVERHEAD_BYTES: usize = 32;

const BLOCKED: &str = "Endpoint is blocked by agent configuration";

const INDEX_PAGE: &str =
    "Consul Agent: UI disabled. To enable, set ui_config.enabled=true in the agent configuration and restart.";

pub(crate) fn header_bytes_max(settings: &Settings) -> usize {
    if settings.max_header_bytes == 0 { HEADER_BYTES_DEFAULT } else { settings.max_header_bytes }
}

/// A response that belongs to no route.
pub(crate) fn plain_error(status: StatusCode, text: &'static str) -> HttpResponse {
    let mut response = http::Response::new(ResponseBody::bytes(text.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, PLAIN_TEXT);
    response
}

/// Returns the future of a request's response, and whether the request may be a blocking query. The future of such a request holds
/// nothing of the connection's read buffer.
pub(crate) fn respond(
    state: &Arc<State>,
    connection: &Arc<Connection>,
    request: http::Request<impl Into<IncomingBody>>,
    client: ClientWatch,
) -> (ResponseFuture, bool) {
    let (parts, body) = request.into_parts();
    let is_read = parts.method == Method::GET;
    let (response, may_block) = respond_to(state, connection, parts, Some(body.into()), client);
    match limit(state.settings.write_timeout) {
        None => (response, may_block),
        Some(time_max) => (Box::pin(within(time_max, is_read, response)), may_block),
    }
}

/// Applies `http_config.write_timeout`. It never stops a write, because the client could not learn its outcome.
async fn within(time_max: Duration, is_read: bool, mut response: ResponseFuture) -> HttpResponse {
    let mut deadline = Box::pin(tokio::time::sleep(time_max));
    tokio::select! {
        biased;
        response = &mut response => response.map(|body| body.until(deadline)),
        () = &mut deadline, if is_read => {
            count_rejection("response_time");
            plain_error(StatusCode::SERVICE_UNAVAILABLE, "The request took longer than http_config.write_timeout")
        }
    }
}

/// As [`respond`], for a request that may have no body at all.
pub(crate) fn respond_to(
    state: &Arc<State>,
    connection: &Arc<Connection>,
    parts: http::request::Parts,
    body: Option<IncomingBody>,
    client: ClientWatch,
) -> (ResponseFuture, bool) {
    let Some(mut in_flight) = connection.begin() else {
        let closing = plain_error(StatusCode::SERVICE_UNAVAILABLE, "The server has too many open connections");
        return (Box::pin(std::future::ready(closing)), false);
    };
    let is_http1 = parts.version <= Version::HTTP_11;
    let mut head_room = BufferReservation::new(connection);
    if !head_room.grow_to(head_bytes(&parts)) {
        let mut rejection =
            plain_error(StatusCode::TOO_MANY_REQUESTS, "Too many large requests are in flight, try again later");
        if is_http1 {
            connection.set_closing();
            rejection.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        return (Box::pin(std::future::ready(rejection.map(|body| body.holding(in_flight)))), false);
    }
    let has_body = body.as_ref().is_some_and(|body| !body.is_finished());
    let accepts_gzip = parts.headers.get(ACCEPT_ENCODING).is_some_and(|value| gzip::is_accepted(value.as_bytes()));
    let mut request = Request::new(Arc::clone(state), Arc::clone(connection), parts.headers, body);
    let target = find_target(&mut request, &parts.method, &parts.uri, parts.version);
    let span = trace::begin(&request, &parts.method, &target);
    let auditor = state.auditor.as_ref().filter(|_| !matches!(target, Target::Ui));
    let record = auditor.map(|auditor| audit::record(auditor, &request, &parts.method, &parts.uri));
    let may_block = parts.method == Method::GET && !has_body && (request.has("index") || request.has("hash"));
    request.record.clone_from(&record);
    request.client = client;
    if may_block {
        in_flight.set_blocking();
        request.headers = detached_headers(&request.headers);
    }
    let exchange = Exchange {
        request,
        method: parts.method,
        accepts_gzip,
        is_http1,
        started: Instant::now(),
        _head_room: head_room,
    };
    let mut response: ResponseFuture = Box::pin(Box::new(exchange).run(target, in_flight));
    if let Some(record) = record {
        response = Box::pin(audit::around(record, response));
    }
    if !span.is_none() {
        response = Box::pin(trace::around(span, response));
    }
    (response, may_block)
}

/// Returns the size of a decoded head. In HTTP/2 it may be thousands of times the size on the wire.
fn head_bytes(parts: &http::request::Parts) -> usize {
    let headers = parts.headers.iter().map(|(name, value)| name.as_str().len() + value.len() + HEADER_OVERHEAD_BYTES);
    parts.uri.path_and_query().map_or(0, |target| target.as_str().len()) + headers.sum::<usize>()
}

/// Where a request goes.
enum Target {
    /// To the rows of the router's pattern with this index.
    Pattern(usize),
    /// To a profile, under `/debug/pprof/`.
    Profiles,
    /// To a file of the web UI, or to a redirect that leads there.
    Ui,
    /// Nowhere, because it has this response.
    Settled(Box<Response>),
}

/// Decodes the URL into the request, and routes it in the order of Go's HTTP server.
fn find_target(request: &mut Request, method: &Method, uri: &Uri, version: Version) -> Target {
    let settled = |status, text: &'static str| Target::Settled(Box::new(Response::text(text).with_status(status)));
    let without_body = |status| Target::Settled(Box::new(Response::status(status)));
    if version == Version::HTTP_11 && !request.headers.contains_key(HOST) {
        return settled(StatusCode::BAD_REQUEST, "400 Bad Request: missing required Host header");
    }
    if uri.path() == "*" {
        return without_body(if method == Method::OPTIONS { StatusCode::OK } else { StatusCode::BAD_REQUEST });
    }
    let Some(path) = url::decode_path(uri.path()) else { return settled(StatusCode::BAD_REQUEST, "400 Bad Request") };
    if !request.settings().disable_unprintable_char_filter && !url::is_printable(&path) {
        return without_body(StatusCode::BAD_REQUEST);
    }
    request.path = path;
    match request.state.router.find(uri.path()) {
        Destination::Pattern(index) => match url::parse_query(uri.query().unwrap_or_default()) {
            Ok(params) => {
                request.params = params;
                let route = request.state.router.pattern(index).route(method, &request.path);
                request.argument = route.map(|(_, argument)| GoStr::from(argument)).unwrap_or_default();
                Target::Pattern(index)
            }
            Err(error) => {
                log::invalid_query(request, &error);
                request.response_headers.get_mut().clone_from(request.state.route_headers());
                Target::Settled(Box::new(Response::text(error.text()).with_status(error.status())))
            }
        },
        Destination::Redirect(path) => Target::Settled(Box::new(redirect(request, method, path, uri.query()))),
        Destination::None if request.path.starts_with(profiles::PATH.as_bytes()) => {
            request.params = url::parse_query(uri.query().unwrap_or_default()).unwrap_or_default();
            Target::Profiles
        }
        Destination::None => {
            request.response_headers.get_mut().clone_from(&request.state.configured_headers);
            match request.path.to_str_lossy() {
                path if ui::has_path(request.settings(), &path) => Target::Ui,
                path if path == "/" => settled(StatusCode::OK, INDEX_PAGE),
                path if path.contains("/v1/") => {
                    settled(StatusCode::NOT_FOUND, "Invalid URL path: not a recognized HTTP API endpoint\n")
                }
                _ => settled(
                    StatusCode::NOT_FOUND,
                    "Invalid URL path: if attempting to use the HTTP API, ensure the path starts with '/v1/'\n",
                ),
            }
        }
    }
}

/// Status 307 makes a client repeat its method and body. After a 301 it would send a `GET`, and mistake that result for its write's.
fn redirect(request: &Request, method: &Method, path: String, query: Option<&str>) -> Response {
    let location = url::location(&path, query);
    request.response_headers.lock().insert(LOCATION, header_value(location.as_bytes()));
    let response = match *method {
        Method::GET | Method::HEAD => {
            let link = format!("<a href=\"{}\">Temporary Redirect</a>.\n\n", url::escape_html(&location));
            Response::bytes("text/html; charset=utf-8", link)
        }
        _ => Response::empty(),
    };
    response.with_status(StatusCode::TEMPORARY_REDIRECT)
}

/// True if `http_config.block_endpoints` covers the request's path.
fn is_blocked(request: &Request) -> bool {
    request.settings().block_endpoints.iter().any(|prefix| request.path.starts_with(prefix.as_bytes()))
}

/// Responds to `OPTIONS`, or to a method that the pattern has no row for.
fn list_verbs(request: &Request, method: &Method, pattern: &Pattern) -> Result<Response> {
    let (mut verbs, is_prepared_query) = (pattern.verbs(&request.path), pattern.is_prepared_query());
    if method == Method::OPTIONS || !is_prepared_query {
        verbs.insert(0, "OPTIONS");
    }
    request.response_headers.lock().insert(ALLOW, header_value(verbs.join(",").as_bytes()));
    match *method {
        Method::OPTIONS if is_prepared_query => Ok(Response::plain(&serde_json::Map::new())),
        Method::OPTIONS => Ok(Response::empty()),
        _ => Err(Error::new(StatusCode::METHOD_NOT_ALLOWED, format!("method {method} not allowed"))),
    }
}

/// Copies the headers that a handler may read. The originals are slices of the connection's read buffer, and would keep it alive.
fn detached_headers(headers: &HeaderMap) -> HeaderMap {
    let mut copy = HeaderMap::new();
    for (name, value) in
        headers.iter().filter(|(name, _)| ![HOST, USER_AGENT, ACCEPT_ENCODING, CONNECTION].contains(name))
    {
        copy.append(name, header_value(value.as_bytes()));
    }
    copy
}

/// A request, with what its response depends on beside the handler.
struct Exchange {
    request: Request,
    method: Method,
    accepts_gzip: bool,
    is_http1: bool,
    started: Instant,
    /// The head is charged to the client until the request has its response.
    _head_room: BufferReservation,
}

impl Exchange {
    async fn run(self: Box<Self>, target: Target, in_flight: InFlight) -> HttpResponse {
        let is_ui = matches!(target, Target::Ui);
        let (pattern, result) = match target {
            Target::Ui | Target::Settled(_) | Target::Profiles if is_blocked(&self.request) => {
                (None, Err(Error::forbidden(BLOCKED)))
            }
            Target::Ui => (None, Box::pin(ui::respond(&self.request, &self.method)).await),
            Target::Settled(response) => (None, Ok(*response)),
            Target::Profiles => (None, Box::pin(profiles::respond(&self.request)).await),
            Target::Pattern(index) => {
                let pattern = self.request.state.router.pattern(index);
                log::begun(&self.request, &self.method);
                let result = match AssertUnwindSafe(self.handle(pattern)).catch_unwind().await {
                    Ok(result) => result,
                    Err(_) => Err(Error::new(
                        StatusCode::INTERNAL_SERVER_ERROR,
                        "Internal error; the server's log has details",
                    )),
                };
                (Some(pattern), self.request.client.error().map_or(result, Err))
            }
        };
        // Boxed, so that a blocking query has no room for these steps while it waits.
        Box::pin(self.finish(pattern, is_ui, result, in_flight)).await
    }

    /// Applies `block_endpoints`, the verbs of the pattern and `allow_write_http_from`, then runs the handler.
    async fn handle(&self, pattern: &Pattern) -> Result<Response> {
        let Self { request, method, .. } = self;
        if is_blocked(request) {
            return Err(Error::forbidden(BLOCKED));
        }
        let Some((route, _)) = pattern.route(method, &request.path) else {
            return list_verbs(request, method, pattern);
        };
        let writers = &request.settings().allow_write_from;
        let may_write = || request.peer.is_some_and(|peer| writers.iter().any(|network| network.contains(peer.ip())));
        if method != Method::GET && !writers.is_empty() && !may_write() {
            return Err(Error::forbidden("Access is restricted"));
        }
        let caller = move || (request.token(), std::ptr::from_ref(route).addr());
        if request.connection.is_crowded() {
            request.connection.refusals().check(caller)?;
        }
        (route.handler)(request).await.inspect_err(|error| {
            if RecentRefusals::is_refusal(error) {
                request.connection.refusals().insert(caller(), error);
            }
        })
    }

    /// Encodes the response, and records the request in the log and the metrics.
    async fn finish(
        &self,
        pattern: Option<&Pattern>,
        is_ui: bool,
        result: Result<Response>,
        in_flight: InFlight,
    ) -> HttpResponse {
        let Self { request, method, .. } = self;
        let encoded = match result {
            Ok(response) => self.encode(response, pattern.is_some()).await,
            Err(error) => Err(error),
        };
        let (mut status, content_type, mut body) = encoded.unwrap_or_else(|error| {
            log::failed(request, method, &error);
            let text = error.text.to_str().and_then(url::hide_tokens).map_or(error.text, GoStr::from);
            (error.status, Some(PLAIN_TEXT), ResponseBody::bytes(text.into_bytes()))
        });
        let mut headers = std::mem::take(&mut *request.response_headers.lock());
        if let Some(content_type) = content_type {
            headers.insert(CONTENT_TYPE, content_type);
        }
        // As in Consul, the resource API has neither the common headers nor compression.
        if is_ui || (pattern.is_some() && !request.path.starts_with(b"/api/")) {
            for (name, value) in request.state.route_headers() {
                headers.entry(name).or_insert_with(|| value.clone());
            }
            if let Some(bytes) = body.as_bytes_mut().filter(|bytes| self.accepts_gzip && bytes.len() >= gzip::BYTES_MIN)
            {
                *bytes = request.state.compressed_bodies.compress(std::mem::take(bytes)).await;
                headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
            }
        }
        if is_ui || pattern.is_some() {
            // The response of a write is never withheld, because the client could not learn its outcome otherwise.
            if let Some(bytes) = body.as_bytes_mut().filter(|_| method == Method::GET) {
                *bytes = request.connection.charge_response(std::mem::take(bytes)).unwrap_or_else(|| {
                    status = StatusCode::TOO_MANY_REQUESTS;
                    headers.remove(CONTENT_ENCODING);
                    headers.insert(CONTENT_TYPE, PLAIN_TEXT);
                    "Too many large responses to this client are unread, try again later".into()
                });
            }
        }
        if let Some(pattern) = pattern {
            let elapsed = self.started.elapsed();
            pattern.record(method, elapsed);
            log::finished(request, method, elapsed);
        }
        if self.is_http1 && !request.discard_body().await {
            request.connection.set_closing();
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        let mut response = http::Response::new(body.holding(in_flight));
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        response
    }

    async fn encode(
        &self,
        response: Response,
        has_route: bool,
    ) -> Result<(StatusCode, Option<HeaderValue>, ResponseBody)> {
        let style = match (self.request.has("pretty"), self.request.settings().always_pretty) {
            (true, _) => Style::Pretty,
            (false, true) => Style::Indented,
            (false, false) => Style::Compact,
        };
        let (content_type, bytes) = match response.content {
            Content::Empty if has_route && response.status == StatusCode::OK => {
                (Some(self.implied_content_type()), Bytes::new())
            }
            Content::Empty => (None, Bytes::new()),
            Content::Json(document) => (Some(JSON), document.encode(style).await?),
            Content::Boolean(value) => {
                let line = if value { "true\n" } else { "false\n" };
                (Some(JSON), Bytes::from(if style == Style::Pretty { line } else { line.trim_end() }))
            }
            Content::Bytes(content_type, bytes) => (Some(content_type), bytes),
            Content::Stream(content_type, chunks) => {
                return Ok((
                    response.status,
                    Some(content_type).filter(|it| !it.is_empty()),
                    ResponseBody::stream(chunks),
                ));
            }
        };
        Ok((response.status, content_type, ResponseBody::bytes(bytes)))
    }

    /// The content type of a successful response without a body, which Consul derives from the request.
    fn implied_content_type(&self) -> HeaderValue {
        let path = &self.request.path;
        if matches!(self.method, Method::GET | Method::DELETE) || path.starts_with(b"/v1/internal") {
            return self.request.header("content-type").map_or(JSON, header_value);
        }
        let takes_bytes =
            ["/v1/snapshot", "/v1/kv", "/v1/event/fire"].iter().any(|prefix| path.starts_with(prefix.as_bytes()));
        if self.method == Method::PUT && takes_bytes {
            HeaderValue::from_static("application/octet-stream")
        } else {
            JSON
        }
    }
}
