//! Copies a request's body to its stream, as fast as the server's windows allow.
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
    replay::{Attempt, REPLAY_BYTES_MAX},
};

/// Pieces of a body after which its task yields to others.
const PIECES_PER_POLL: usize = 64;

/// Sends what is ready, which for a unary call is everything. The rest gets a task, because it may outlast the response. That task ends
/// with the body, the stream or the `deadline`, and holds the result of `hold` until then.
pub(super) fn start<T: Send + 'static>(
    writer: RequestWriter,
    body: Attempt,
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
            // The connection may close with this task. So the task stays until its last piece is on its way.
            if upload.writer.is_complete {
                polled = upload.writer.poll_send(&mut Bytes::new(), cx).map(drop);
            }
            upload.writer.flush();
            polled
        });
        // The caller may never poll the response, whose timer would cancel the stream, and a tonic server has no timer after its head.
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
    body: Attempt,
    /// A piece that waits for the previous one.
    next: Bytes,
    sent_bytes: usize,
}

impl Upload {
    /// The response reports a failure of the stream, so errors only end the upload.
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
