//! An HTTP/1 client connection that still delivers the server's response if the upload of the request fails.
//!
//! A server may respond and close before it has read the whole request. The next write then fails, and hyper would report
//! that failure instead of the response that waits in the socket. So a failed write only stops the upload, and the reading
//! side decides how the request ends (RFC 9112, 9.5).
use std::{
    io,
    pin::Pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::{Request, Response};
use http_body::Frame;
use http_body_util::BodyExt;
use hyper::{
    client::conn::http1::{SendRequest, handshake},
    rt::{Read, ReadBufCursor, Write},
};
use proconsul_router::{Cause, ErrorChain, Fact, internal::Http1Body};
use tonic::{Code, Status, body::Body};

/// Sends requests on one HTTP/1 connection. The connection closes once this handle has been dropped and the last response has ended.
pub(super) struct Sender {
    requests: SendRequest<UntilWriteFails<Body>>,
    write_failed: Weak<AtomicBool>,
}

/// Wraps the socket or a request body.
///
/// After a write to the socket has failed, the wrapped socket discards further writes and the wrapped body stops yielding data, so that the
/// response can still be read.
struct UntilWriteFails<T> {
    inner: T,
    /// Set to true when a write to the socket fails. The flag is freed when hyper's connection task ends, so that a stream that was
    /// upgraded to another protocol gets its write errors as usual.
    write_failed: Weak<AtomicBool>,
}

impl Sender {
    pub(super) async fn start(io: impl Read + Write + Send + Unpin + 'static) -> hyper::Result<Self> {
        let flag = Arc::new(AtomicBool::new(false));
        let write_failed = Arc::downgrade(&flag);
        let (mut requests, connection) =
            handshake(UntilWriteFails { inner: io, write_failed: write_failed.clone() }).await?;
        tokio::spawn(async move {
            // A connection error also fails the request in flight, which reports it.
            let _ = connection.with_upgrades().await;
            drop(flag);
        });
        requests.ready().await?;
        Ok(Self { requests, write_failed })
    }

    pub(super) fn is_ready(&self) -> bool {
        self.requests.is_ready() && !is_set(&self.write_failed)
    }

    /// Waits until the connection can take the next request.
    pub(super) async fn ready(&mut self) -> hyper::Result<()> {
        self.requests.ready().await
    }

    pub(super) async fn send(&mut self, request: Request<Body>) -> Result<Response<Http1Body>, Cause> {
        let request = request.map(|inner| UntilWriteFails { inner, write_failed: self.write_failed.clone() });
        match self.requests.try_send_request(request).await {
            Ok(response) => Ok(response.map(|body| Box::pin(body.map_err(status_of)) as Http1Body)),
            Err(mut error) => Err(match error.take_message() {
                Some(_) => Cause::Grpc(Fact::Unsent, Status::unavailable("the connection has closed")),
                None => Cause::Grpc(Fact::Lost, status_of(error.into_error())),
            }),
        }
    }
}

/// Converts a hyper error to a gRPC status.
///
/// Closing the connection is the only way for an HTTP/1 server to abort one request. So a lost connection becomes `UNKNOWN`, which counts
/// as a server error, and not `UNAVAILABLE`, which would mark the server as unreachable.
fn status_of(error: hyper::Error) -> Status {
    Status::new(if error.is_user() { Code::Cancelled } else { Code::Unknown }, ErrorChain(&error).to_string())
}

fn is_set(flag: &Weak<AtomicBool>) -> bool {
    flag.upgrade().is_some_and(|flag| flag.load(Relaxed))
}

impl<T> UntilWriteFails<T> {
    fn note_failure(&self, error: io::Error) -> io::Result<()> {
        self.write_failed.upgrade().map(|flag| flag.store(true, Relaxed)).ok_or(error)
    }
}

impl<T: Read + Unpin> Read for UntilWriteFails<T> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, into)
    }
}

impl<T: Write + Unpin> Write for UntilWriteFails<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if is_set(&self.write_failed) {
            return Poll::Ready(Ok(bytes.len()));
        }
        let written = ready!(Pin::new(&mut self.inner).poll_write(cx, bytes));
        Poll::Ready(written.or_else(|error| self.note_failure(error).map(|()| bytes.len())))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(ready!(Pin::new(&mut self.inner).poll_flush(cx)).or_else(|error| self.note_failure(error)))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

impl http_body::Body for UntilWriteFails<Body> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        // Returning `Pending` without a waker is safe here: the close of the socket wakes the connection task, which then drops this body.
        if is_set(&self.write_failed) { Poll::Pending } else { Pin::new(&mut self.inner).poll_frame(cx) }
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use hyper_util::rt::TokioIo;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex, join};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_response_arrives_although_the_upload_has_failed() {
        for (response, expected) in [("HTTP/1.1 403 No\r\ncontent-length: 0\r\n\r\n", Some(403)), ("", None)] {
            let ((reads, mut responses), (writes, mut requests)) = (duplex(64), duplex(64));
            tokio::spawn(async move {
                requests.read_u8().await.unwrap();
                drop(requests);
                tokio::time::sleep(std::time::Duration::from_secs(1)).await;
                responses.write_all(response.as_bytes()).await.unwrap();
            });
            let mut sender = Sender::start(TokioIo::new(join(reads, writes))).await.unwrap();
            let result = sender.send(Request::post("/").body(Body::new("x".repeat(1000))).unwrap()).await;
            assert_eq!(result.ok().map(|response| response.status().as_u16()), expected);
            assert!(!sender.is_ready());
        }
    }
}
