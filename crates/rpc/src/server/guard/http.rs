//! Applies the server's guards to gRPC calls and plain HTTP requests.
//!
//! A call has three parts that may be polled by different tasks: the request's body, the handler's future and the response's body. Each
//! has a [`Permit`], and fails once the call is denied.
use std::{
    borrow::Cow,
    convert::Infallible,
    future::{poll_fn, ready},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri, header::CONTENT_TYPE};
use http_body::{Frame, SizeHint};
use proconsul_grpc_server::{Handler, internal::Mark};
use tokio::sync::watch;
use tonic::{Status, body::Body};

use super::{CallHead, ConnectionGuard, unidentified};
use crate::{Denied, context::Caller};

/// The kind of requests that a guarded handler serves. It decides whether a denial is sent as a gRPC status or as HTTP 403.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// gRPC and gRPC-Web, including browsers' CORS preflight requests.
    Grpc,
    PlainHttp,
}

/// If `is_guarded`, wraps `handler` so that the guards of a call's connection authorize the call first. Otherwise returns `handler`
/// unchanged.
pub(crate) fn guarded_if(is_guarded: bool, handler: Arc<dyn Handler>, protocol: RequestKind) -> Arc<dyn Handler> {
    if is_guarded { Arc::new(GuardedHandler { handler, protocol }) } else { handler }
}

struct GuardedHandler {
    handler: Arc<dyn Handler>,
    protocol: RequestKind,
}

impl Handler for GuardedHandler {
    fn call(&self, mut request: Request<Body>) -> BoxFuture<'static, Result<Response<Body>, Infallible>> {
        let content_type = request.headers().get(CONTENT_TYPE);
        let is_grpc = self.protocol == RequestKind::Grpc
            && content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"));
        let mut permit = match Permit::request(&request) {
            Ok(permit) => permit,
            Err(denied) => return ready(Ok(refusal(&denied, is_grpc, Mark::NotRun))).boxed(),
        };
        // Prevent upgrades such as WebSocket, because an upgraded connection could not be cut off if the caller later lost its permission.
        request.extensions_mut().remove::<hyper::upgrade::OnUpgrade>();
        // Remove any client identity that the caller claims in this header. A sidecar proxy would remove it too, so handlers that were
        // written to run behind a sidecar trust the header.
        request.headers_mut().remove("x-forwarded-client-cert");
        let mut responding = self.handler.call_when_ready(request.map(|body| permit.guard_body(body, false)));
        Box::pin(poll_fn(move |cx| {
            Poll::Ready(Ok(match ready!(permit.poll(cx, |cx| responding.poll_unpin(cx))) {
                Ok(Ok(response)) => response.map(|body| permit.guard_body(body, is_grpc)),
                Err(denied) => refusal(&denied, is_grpc, Mark::Aborted),
            }))
        }))
    }
}

fn refusal(denied: &Denied, is_grpc: bool, mark: Mark) -> Response<Body> {
    if is_grpc {
        return mark.on(Status::permission_denied(denied.to_string()).into_http());
    }
    let mut response = Response::new(Body::new(format!("{denied}\n")));
    *response.status_mut() = StatusCode::FORBIDDEN;
    response
}

/// A copy of the request's method, URI and headers, so that the guards can check the call again after the handler has taken the request.
struct KeptHead {
    connection: Arc<ConnectionGuard>,
    verb: Method,
    uri: Uri,
    headers: HeaderMap,
}

impl CallHead for KeptHead {
    fn verb(&self) -> &str {
        self.verb.as_str()
    }

    fn path(&self) -> Cow<'_, str> {
        self.uri.path().into()
    }

    fn header(&self, name: &str) -> Vec<Cow<'_, [u8]>> {
        let name = if name == ":authority" { "host" } else { name };
        let implied = match name {
            ":method" => Some(self.verb()),
            ":path" => self.uri.path_and_query().map(|path| path.as_str()),
            ":scheme" => Some(self.uri.scheme_str().unwrap_or("https")),
            "host" => self.uri.authority().map(|authority| authority.as_str()),
            _ => None,
        };
        let sent = self.headers.get_all(name).into_iter().map(|value| value.as_bytes());
        sent.chain(implied.map(str::as_bytes)).map(Cow::from).collect()
    }
}

/// Keeps checking that a call is still authorized, on behalf of one part of the call: the request body, the handler's future or the
/// response body.
struct Permit {
    head: Arc<KeptHead>,
    /// One receiver for each of the server's authorization policies (`Guard`s). An unseen change means that the policy's rules have changed
    /// since the call was last checked.
    changes: Vec<watch::Receiver<()>>,
    /// Completes when the caller loses its permission for the call. It is created only when the body or future that this permit protects
    /// first returns `Pending`, because only then must a denial wake the task.
    revoked: Option<BoxFuture<'static, Denied>>,
}

impl Permit {
    fn request(request: &Request<Body>) -> Result<Self, Denied> {
        let connection = request.extensions().get::<Caller>().and_then(Caller::guard).ok_or_else(unidentified)?;
        let changes = connection.changes();
        let head = KeptHead {
            connection: Arc::clone(connection),
            verb: request.method().clone(),
            uri: request.uri().clone(),
            headers: request.headers().clone(),
        };
        connection.check(Some(&head))?;
        Ok(Self { head: Arc::new(head), changes, revoked: None })
    }

    /// Polls `part`, which is the call's request body, handler or response body, unless the caller has lost its permission. It must not be
    /// called again after a denial.
    fn poll<T>(
        &mut self,
        cx: &mut Context<'_>,
        part: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<Result<T, Denied>> {
        if self.changes.iter().any(|changes| changes.has_changed().unwrap_or(true)) {
            self.changes.iter_mut().for_each(watch::Receiver::mark_unchanged);
            self.head.connection.check(Some(&*self.head))?;
        }
        if let Poll::Ready(output) = part(cx) {
            return Poll::Ready(Ok(output));
        }
        let revoked = self.revoked.get_or_insert_with(|| {
            let head = Arc::clone(&self.head);
            async move { head.connection.revoked(Some(&*head)).await }.boxed()
        });
        revoked.poll_unpin(cx).map(Err)
    }

    fn guard_body(&self, body: Body, ends_with_status: bool) -> Body {
        let permit = Self { head: Arc::clone(&self.head), changes: self.changes.clone(), revoked: None };
        Body::new(GuardedBody { body, permit: Ok(permit), ends_with_status })
    }
}

struct GuardedBody {
    body: Body,
    /// Becomes `Err` when the call is denied. Every later poll returns that error, so that a truncated body never looks complete.
    permit: Result<Permit, Status>,
    /// True for the body of a gRPC response, which reports a denial as a status in its trailers instead of as a body error.
    ends_with_status: bool,
}

impl http_body::Body for GuardedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { body, permit, ends_with_status } = &mut *self;
        let valid = permit.as_mut().map_err(|status| status.clone())?;
        let status = match ready!(valid.poll(cx, |cx| Pin::new(body).poll_frame(cx))) {
            Ok(frame) => return Poll::Ready(frame),
            Err(denied) => Status::permission_denied(denied.to_string()),
        };
        *permit = Err(status.clone());
        if !*ends_with_status {
            return Poll::Ready(Some(Err(status)));
        }
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.permit.is_ok() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
