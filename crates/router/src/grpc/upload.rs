//! Copies a request's body to its stream, as fast as the server's windows allow.
use std::{
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
};

use bytes::Bytes;
use http_body::Body as _;

use super::{
    connection::{Connection, OwnedTask, RequestWriter},
    replay::Attempt,
};

/// Pieces of a body after which its task yields to others.
const PIECES_PER_POLL: usize = 64;

/// Sends what is ready, which for a unary call is everything. The rest gets a task, because it may outlast the response's head.
pub(super) fn start(writer: RequestWriter, body: Attempt, connection: &Arc<Connection>) -> Option<OwnedTask> {
    let mut upload = Upload { writer, body, next: Bytes::new() };
    if upload.poll(connection, &mut Context::from_waker(Waker::noop())).is_ready() {
        return None;
    }
    let connection = Arc::clone(connection);
    Some(OwnedTask::spawn(async move {
        poll_fn(|cx| {
            let mut polled = upload.poll(&connection, cx);
            // Without a reader, the stream goes with its writer. So the writer stays until its last piece is on its way.
            if upload.writer.is_complete {
                polled = upload.writer.poll_send(&mut Bytes::new(), cx).map(drop);
            }
            upload.writer.flush();
            polled
        })
        .await;
        drop(upload);
    }))
}

struct Upload {
    writer: RequestWriter,
    body: Attempt,
    /// A piece that waits for the previous one.
    next: Bytes,
}

impl Upload {
    /// The response reports a failure of the stream, so errors only end the upload.
    fn poll(&mut self, connection: &Connection, cx: &mut Context<'_>) -> Poll<()> {
        for _ in 0..PIECES_PER_POLL {
            if let length @ 1.. = self.next.len() {
                if !ready!(self.writer.poll_send(&mut self.next, cx)) {
                    return Poll::Ready(());
                }
                connection.shared.liveness.sending(length);
            }
            match Pin::new(&mut self.body).poll_frame(cx) {
                Poll::Pending => return self.writer.poll_closed(cx),
                Poll::Ready(Some(Ok(frame))) => self.next = frame.into_data().unwrap_or_default(),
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
