//! Reads and discards the rest of a request body that its handler has dropped.
//!
//! Otherwise hyper would close the socket with unread bytes. TCP then resets the connection, and the client can lose a
//! response that says why its upload was refused. Some clients even read nothing until they have written the whole
//! request. The two time limits are the defaults of nginx's `lingering_time` and `lingering_timeout`.
use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http::{
    HeaderValue, Request, Response,
    header::{CONNECTION, EXPECT},
};
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::{runtime::Handle, sync::watch, time::timeout};
use tonic::body::Body;

/// How long the rest of a request body is read and discarded after the response has ended. After that, the connection is closed.
const DISCARD_TIME_MAX: Duration = Duration::from_secs(30);
/// How long to wait for the next bytes of a request body that is being discarded after the response has ended.
const DISCARD_IDLE_MAX: Duration = Duration::from_secs(5);

/// Calls `respond` with `request`. If the handler drops the request body before its end, a background task reads and discards the rest.
pub(super) async fn discarding_unread<F: Future<Output = Response<Body>>>(
    request: Request<Incoming>,
    respond: impl FnOnce(Request<Body>) -> F,
) -> Response<Body> {
    if request.body().is_end_stream() {
        return respond(request.map(|_| Body::empty())).await;
    }
    let expects_continue = request.headers().contains_key(EXPECT);
    let (has_begun, response) = watch::channel(false);
    let request =
        request.map(|body| Body::new(RequestBody(Some(RemainingBody { body, response, runtime: Handle::current() }))));
    let mut response = respond(request).await;
    let is_unread = has_begun.send(true).is_ok();
    if !is_unread {
        return response;
    }
    if expects_continue {
        // The client has not received `100 Continue`, so it may never send the body. Close the connection, so that the client's next
        // request is not mistaken for that body.
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    // Move the sender `has_begun` into the response's body. It is then dropped with the body, which tells the task that discards the
    // request that the response has ended.
    response.map(|body| {
        Body::new(body.map_err(move |status| {
            let _kept = &has_begun;
            status
        }))
    })
}

/// The part of a request body that has not been read yet.
struct RemainingBody {
    body: Incoming,
    /// Becomes true when the response begins, and closes when the response ends.
    response: watch::Receiver<bool>,
    /// The runtime on which to spawn the discarding task. It is stored because a handler may drop the body on a thread that has no runtime.
    runtime: Handle,
}

impl RemainingBody {
    /// Reads and discards the rest of the body. This cannot outlive the connection, because reading the body fails once the connection has
    /// closed.
    async fn discard(self) {
        let Self { mut body, mut response, .. } = self;
        // Wait for the response to begin. Reading the body before that would make hyper send `100 Continue`.
        if response.wait_for(|has_begun| *has_begun).await.is_err() {
            return;
        }
        tokio::select! {
            () = async { while let Some(Ok(_)) = body.frame().await {} } => return,
            _closed = response.changed() => {}
        }
        let rest = async { while let Ok(Some(Ok(_))) = timeout(DISCARD_IDLE_MAX, body.frame()).await {} };
        // After a timeout, dropping the unfinished body makes hyper close the connection.
        let _ = timeout(DISCARD_TIME_MAX, rest).await;
    }
}

/// The body that the handler gets. It holds `None` once it has been read to its end.
struct RequestBody(Option<RemainingBody>);

impl http_body::Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let Some(RemainingBody { body, .. }) = &mut self.0 else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(&mut *body).poll_frame(cx));
        if frame.is_none() || body.is_end_stream() {
            self.0 = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.as_ref().map_or(SizeHint::with_exact(0), |unread| unread.body.size_hint())
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        if let Some(unread) = self.0.take() {
            unread.runtime.clone().spawn(unread.discard());
        }
    }
}
