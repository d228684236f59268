//! An HTTP client that picks an instance for each request.
mod bodies; // a request's body across attempts, and a response's body with its final status
pub(crate) mod pools; // hyper's pools, one for each instance

use std::{
    error::Error as _,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response, Version, request::Parts};
use http_body::Body;
use hyper_util::client::legacy::Error as HyperError;
use proconsul_rpc::{BoxError, Code};
use tokio::time::timeout;
use tracing::Instrument;

pub use self::bodies::ResponseBody;
use self::bodies::UnsentBody;
use crate::{
    Error, Mesh,
    upstreams::{Attempt, Attempts, Upstream},
};

/// A load-balancing HTTP client for services in the mesh, created by [`Mesh::http_client`]. It is a tower service, and its clones share
/// their connections.
///
/// The host in a request's URL is the name of the service. Use the scheme `http://`, because the client adds mTLS itself.
///
/// The client picks an instance for each request. It follows the service's traffic splits, with their header changes, and its failover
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
    /// Sets how long the client waits for the response's headers, once it has picked an instance. By default there is no timeout.
    ///
    /// Prefer this to a timeout layer around the client. It counts against the instance in outlier detection, so an instance that hangs
    /// soon gets few requests.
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
    /// - [`Error::Unreachable`]: no instance has accepted a connection for 7 s.
    /// - [`Error::Setting`]: the URL names no service.
    /// - The errors of a [`Lookup`](crate::Lookup), at the first request to a service.
    pub fn request<B>(
        &self,
        request: Request<B>,
    ) -> impl Future<Output = Result<Response<ResponseBody>, Error>> + Send + use<B>
    where
        B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let (head, body) = request.into_parts();
        self.clone().send(head, UnsentBody::new(body))
    }

    async fn send(self, head: Parts, body: UnsentBody) -> Result<Response<ResponseBody>, Error> {
        let no_service = || Error::Setting("the URL names no service: write it as `http://SERVICE/PATH`".into());
        let service = head.uri.host().ok_or_else(no_service)?;
        let upstream = self.mesh.upstream(service).await?;
        let sending = async {
            let mut attempts = Attempts::new(&upstream);
            loop {
                let attempt = attempts.next().await?;
                match self.make_attempt(&upstream, attempt, &head, &body).await {
                    Ok(response) => return Ok(response),
                    Err(Failure::Unsent(cause)) => attempts.failed(cause),
                    Err(Failure::Sent(cause)) => return Err(Error::NoResponse { service: service.to_owned(), cause }),
                }
            }
        };
        sending.instrument(tracing::debug_span!("request", service)).await
    }

    /// Sends the request to one instance, and reports the result to the picker.
    async fn make_attempt(
        &self,
        upstream: &Upstream,
        Attempt { picked, endpoint, headers, is_http2 }: Attempt,
        head: &Parts,
        body: &UnsentBody,
    ) -> Result<Response<ResponseBody>, Failure> {
        let is_http2 = is_http2 || head.version == Version::HTTP_2;
        let mut request = Request::from_parts(head.clone(), body.for_attempt());
        *request.version_mut() = if is_http2 { Version::HTTP_2 } else { Version::HTTP_11 };
        headers.iter().for_each(|changes| changes.request.apply(request.headers_mut()));

        let limit = self.timeout.unwrap_or(Duration::MAX);
        let error = match timeout(limit, upstream.pools.of(&endpoint, is_http2).request(request)).await {
            Ok(Ok(mut response)) => {
                let (status, fields) = (response.status(), response.headers());
                let code = bodies::grpc_code(fields).unwrap_or(Code::of_http(status.as_u16()));
                headers.iter().for_each(|changes| changes.response.apply(response.headers_mut()));
                return Ok(response.map(|body| ResponseBody::new(body, picked, code)));
            }
            Ok(Err(error)) => error,
            Err(_elapsed) => {
                picked.finish(Code::DeadlineExceeded);
                return Err(Failure::Sent(format!("{}: no response in {limit:?}", endpoint.address)));
            }
        };
        let causes = std::iter::successors(error.source(), |&cause| cause.source());
        let cause = causes.fold(endpoint.address.to_string(), |text, cause| format!("{text}: {cause}"));
        if error.is_connect() {
            picked.unreachable();
        } else if !is_callers_fault(&error) {
            picked.finish(Code::Unavailable);
        }
        Err(if is_unsent(&error) && body.take_back() { Failure::Unsent(cause) } else { Failure::Sent(cause) })
    }
}

/// The failure of an attempt, with its cause.
enum Failure {
    Unsent(String),
    Sent(String),
}

fn hyper_error(error: &HyperError) -> Option<&hyper::Error> {
    error.source()?.downcast_ref()
}

/// Returns true if hyper rejects the request, or its body has failed.
fn is_callers_fault(error: &HyperError) -> bool {
    hyper_error(error).is_none_or(hyper::Error::is_user)
}

/// Returns true if no byte of the request has left, or if HTTP/2 proves that the instance has not processed it (RFC 9113, section 8.7).
fn is_unsent(error: &HyperError) -> bool {
    let is_refused = |error: &h2::Error| {
        let reason = if error.is_go_away() { h2::Reason::NO_ERROR } else { h2::Reason::REFUSED_STREAM };
        error.is_remote() && error.reason() == Some(reason)
    };
    let is_unread = |error: &hyper::Error| {
        error.is_canceled() || error.source().and_then(|it| it.downcast_ref()).is_some_and(is_refused)
    };
    error.is_connect() || hyper_error(error).is_some_and(is_unread)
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
