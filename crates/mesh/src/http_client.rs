//! An HTTP client that calls services in the mesh by name over mTLS, and picks a service instance for each request.
mod bodies; // the bodies of requests and responses
mod http1; // one HTTP/1 connection
mod measured; // the metric and the span of a request
pub(crate) mod pools; // the connections to the instances

use std::{
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{
    HeaderValue, Method, Request, Response, Uri, Version,
    header::{CONTENT_LENGTH, HOST, TRANSFER_ENCODING},
};
use http_body::Body;
use proconsul_router::{Cause, ErrorChain, SendError, internal::HttpBody};
use proconsul_rpc::BoxError;
use tokio::time::Instant;
use tonic::{Code, body::Body as AnyBody};
use tracing::Instrument;

pub use self::bodies::ResponseBody;
use self::{bodies::RequestBody, measured::Measurement};
use crate::{Error, Mesh, lookup::Routing, upstreams::service_of};

/// The error text for a service that has no healthy instance in Consul's catalog.
const NONE_LISTED: &str = "none is listed as healthy";

/// A load-balancing HTTP client for services in the mesh, created by [`Mesh::http_client`]. It is a tower service, and its clones share
/// their connections.
///
/// The host in a request's URL is the name of the service. Use the scheme `http://`, because the client adds mTLS itself.
///
/// The client picks an instance for each request. It follows the service's routes, traffic splits and failover
/// targets. An instance that returns far more 5xx statuses than the others gets few requests.
///
/// A request is retried only if no instance has processed it, for example because the connection was refused. So no request runs twice. A
/// response is `Ok` whatever its HTTP status is.
///
/// The client uses HTTP/2 if the service's protocol in Consul is `http2` or `grpc`, or if the request has that version. Otherwise it uses
/// HTTP/1.1.
///
/// ```
/// # async fn example(mesh: proconsul_mesh::Mesh) -> proconsul_rpc::Result<()> {
/// use http_body_util::BodyExt;
///
/// let request = http::Request::post("http://stock/items").body("bread".to_owned())?;
/// let response = mesh.http_client().request(request).await?;
/// let body = response.into_body().collect().await?.to_bytes();
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct HttpClient {
    mesh: Mesh,
    timeout: Option<Duration>,
}

impl Mesh {
    /// Returns an HTTP client that calls services in the mesh by name, with URLs such as `http://stock/items`.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh) -> proconsul_rpc::Result<()> {
    /// let response = mesh.http_client().request(http::Request::get("http://stock/items").body(String::new())?).await?;
    /// # Ok(()) }
    /// ```
    pub fn http_client(&self) -> HttpClient {
        HttpClient { mesh: self.clone(), timeout: None }
    }
}

impl HttpClient {
    /// Sets a timeout, which limits each of these separately:
    ///
    /// - the wait for an instance;
    /// - the time for which the instance reads nothing of the request's body;
    /// - the wait for the response's headers, from the end of the request.
    ///
    /// So it interrupts neither an upload that makes progress nor a download. By default, only the timeouts in the service's config entries
    /// apply.
    ///
    /// Prefer this method to a timeout layer around the client. A timeout that is set here counts against the instance in outlier
    /// detection, so an instance that hangs soon gets few requests.
    ///
    /// ```
    /// # fn example(mesh: proconsul_mesh::Mesh) {
    /// let client = mesh.http_client().timeout(std::time::Duration::from_secs(15));
    /// # }
    /// ```
    #[must_use]
    pub fn timeout(self, timeout: impl Into<Option<Duration>>) -> Self {
        Self { timeout: timeout.into(), ..self }
    }

    /// Sends a request, and returns the response as soon as its headers have arrived. Dropping the future cancels the request.
    ///
    /// # Errors
    /// - [`Error::NoResponse`]: the request was sent, and may have run.
    /// - [`Error::Unreachable`]: the request was not sent, because no instance was reached within the timeout, or 7 s
    ///   after the first failed dial.
    /// - [`Error::Setting`]: the URL names no service, or the `Host` header is invalid.
    /// - The errors of a [`Lookup`](crate::Lookup), at the first request to a service.
    pub fn request<B>(
        &self,
        request: Request<B>,
    ) -> impl Future<Output = Result<Response<ResponseBody>, Error>> + Send + use<B>
    where
        B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        Box::pin(self.clone().measure(request.map(|body| AnyBody::new(RequestBody(Box::pin(body))))))
    }

    async fn measure(self, mut request: Request<AnyBody>) -> Result<Response<ResponseBody>, Error> {
        let url = request.uri().clone();
        let service = service_of(&url)?;
        let mut measurement = Measurement::begin(&mut request, self.mesh.upstreams.label_of(service));
        let sending =
            self.send(service, request, measurement.began).instrument(tracing::debug_span!("request", service));
        let response = sending.await.inspect_err(|error| {
            measurement.failure = Some(match error {
                Error::NoResponse { is_timeout: true, .. } => "timeout",
                Error::NoResponse { .. } => "no_response",
                _ => "unreachable",
            });
        })?;
        measurement.status = Some(response.status());
        Ok(response.map(|body| ResponseBody::new(body, measurement)))
    }

    async fn send(
        &self,
        service: &str,
        mut request: Request<AnyBody>,
        began: Instant,
    ) -> Result<Response<HttpBody>, Error> {
        let upstream = match self.timeout {
            Some(limit) => self.mesh.upstream_within(service, limit).await?,
            None => self.mesh.upstream(service).await?,
        };
        let is_http2 = upstream.routing.borrow().is_http2 || request.version() == Version::HTTP_2;
        set_target(&mut request, is_http2)
            .map_err(|error| Error::Setting(format!("the request's host is invalid: {error}")))?;
        set_framing(&mut request);
        let result = upstream.http.send(request, self.timeout, began.elapsed()).await;
        result.map_err(|error| error_of(service, &upstream.routing.borrow(), &error))
    }
}

/// Sets the request's HTTP version, and puts the host where that version expects it: in the URI's authority for HTTP/2, and in the `Host`
/// header for HTTP/1.1.
///
/// A `Host` header that the caller has set overrides the host in the URL.
fn set_target(request: &mut Request<AnyBody>, is_http2: bool) -> Result<(), http::Error> {
    let url = request.uri().clone();
    let without_user = url.authority().and_then(|it| it.as_str().rsplit('@').next()).unwrap_or_default();
    let host = request.headers_mut().remove(HOST).map_or_else(|| HeaderValue::from_str(without_user), Ok)?;
    let mut target = Uri::builder().path_and_query(url.path_and_query().map_or("/".into(), ToString::to_string));
    if is_http2 {
        target = target.scheme("http").authority(host.as_bytes());
    } else {
        request.headers_mut().try_insert(HOST, host)?;
    }
    *request.uri_mut() = target.build()?;
    *request.version_mut() = if is_http2 { Version::HTTP_2 } else { Version::HTTP_11 };
    Ok(())
}

/// Sets `Content-Length` if the body's length is known (RFC 9110, 8.6), unless the caller has set a framing header.
///
/// In HTTP/1.1, a body of unknown length gets `Transfer-Encoding: chunked`, because hyper would otherwise omit the body of a GET request.
fn set_framing(request: &mut Request<AnyBody>) {
    if [CONTENT_LENGTH, TRANSFER_ENCODING].iter().any(|name| request.headers().contains_key(name)) {
        return;
    }
    let expects_body = [Method::POST, Method::PUT, Method::PATCH].contains(request.method());
    let has_chunks = request.version() == Version::HTTP_11 && request.method() != Method::CONNECT;
    let (name, value) = match request.body().size_hint().exact() {
        Some(length) if length > 0 || expects_body => (CONTENT_LENGTH, length.into()),
        None if has_chunks => (TRANSFER_ENCODING, HeaderValue::from_static("chunked")),
        _ => return,
    };
    request.headers_mut().insert(name, value);
}

pub(crate) fn error_of(service: &str, routing: &Routing, error: &SendError) -> Error {
    let service = service.to_owned();
    let cause = match (&error.cause, &error.server) {
        (Cause::NoRoute(_), _) if routing.endpoints().next().is_some() => {
            format!("{NONE_LISTED} where the service-router or service-splitter sends this request")
        }
        (Cause::NoRoute(_), _) => NONE_LISTED.to_owned(),
        (cause @ Cause::Dial(_), _) | (cause, None) => ErrorChain(cause).to_string(),
        (Cause::TimedOut(_), Some(server)) => format!("{}: no connection within the timeout", server.address),
        (cause, Some(server)) => format!("{}: {}", server.address, ErrorChain(cause)),
    };
    let is_timeout = matches!(&error.cause, Cause::Grpc(_, status) if status.code() == Code::DeadlineExceeded);
    if error.may_have_run() {
        Error::NoResponse { service, cause, is_timeout }
    } else {
        Error::Unreachable { service, cause }
    }
}

impl<B> tower_service::Service<Request<B>> for HttpClient
where
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    type Response = Response<ResponseBody>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Self::Response, Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        Box::pin(self.request(request))
    }
}
