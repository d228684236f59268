//! Copies a request's body to its HTTP/2 stream, as fast as flow control allows.
use std::{
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll, Waker, ready},
};

use bytes::Bytes;
use http_body::Body as _;
use tokio::time::{Instant, timeout_at};

use super::{
    connection::RequestWriter,
    replay::{AttemptBody, REPLAY_BYTES_MAX},
};

/// Number of body chunks after which the upload yields to other tasks.
const PIECES_PER_POLL: usize = 64;

/// Starts to send a request's body. What is ready is sent at once, which for a unary call is everything.
///
/// Any remainder is sent by a spawned task, because the upload may outlast the response. That task ends when the body ends, the stream
/// closes or the `deadline` passes. It keeps the guard that `hold` returns alive until then.
pub(super) fn start<T: Send + 'static>(
    writer: RequestWriter,
    body: AttemptBody,
    deadline: Option<Instant>,
    hold: impl FnOnce() -> T,
) {
    let mut upload = Upload { writer, body, next: Bytes::new(), sent_bytes: 0 };
    if upload.poll(&mut Context::from_waker(Waker::noop())).is_ready() {
        return;
    }
    let held = hold();
    tokio::spawn(async move {
        let sending = poll_fn(|cx| {
            let mut polled = if upload.writer.is_complete { Poll::Ready(()) } else { upload.poll(cx) };
            // This task may hold the last reference to the connection, which would close when the task ends. So wait until the connection
            // has taken the last chunk.
            if upload.writer.is_complete {
                polled = upload.writer.poll_send(&mut Bytes::new(), cx).map(drop);
            }
            upload.writer.flush();
            polled
        });
        // Enforce the deadline here too. The response's timer cancels the stream only if the caller polls the response, and a tonic server
        // stops enforcing the deadline once it has sent its headers.
        let is_in_time = match deadline {
            Some(deadline) => timeout_at(deadline, sending).await.is_ok(),
            None => {
                sending.await;
                true
            }
        };
        upload.writer.is_complete &= is_in_time;
        drop(upload);
        drop(held);
    });
}

struct Upload {
    writer: RequestWriter,
    body: AttemptBody,
    /// The next chunk of the body, which waits until the connection has taken the previous chunk.
    next: Bytes,
    sent_bytes: usize,
}

impl Upload {
    /// Sends as much of the body as possible, and is ready when the upload is over. An error only ends the upload, because the caller
    /// learns of it through the response.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        for _ in 0..PIECES_PER_POLL {
            if let length @ 1.. = self.next.len() {
                if !ready!(self.writer.poll_send(&mut self.next, cx)) {
                    return Poll::Ready(());
                }
                self.sent_bytes = self.sent_bytes.saturating_add(length);
                if self.sent_bytes > REPLAY_BYTES_MAX && self.writer.is_being_read() {
                    self.body.server_reads();
                }
            }
            match Pin::new(&mut self.body).poll_frame(cx) {
                Poll::Pending => return self.writer.poll_closed(cx),
                Poll::Ready(Some(Ok(frame))) => match frame.into_data() {
                    Ok(data) => self.next = data,
                    Err(trailers) => self.writer.set_trailers(trailers.into_trailers().unwrap_or_default()),
                },
                Poll::Ready(end) => {
                    self.writer.is_complete = end.is_none();
                    return Poll::Ready(());
                }
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}
