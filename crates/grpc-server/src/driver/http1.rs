//! Applies the server's memory limit to the body of a call that arrives over HTTP/1.
//!
//! HTTP/1 has no flow control, and its body is read only while somebody polls it. So a separate task emulates the flow control of an HTTP/2
//! stream. It stops reading once it is 65 KiB ahead of the handler, and reads a large message only as fast as the server's memory allows.
use std::{
    collections::VecDeque,
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use http_body::Body as _;
use proconsul_http2::Chunks;
use proconsul_layers::internal::{MemoryCharge, PartialMessages, RequestMemory};
use tonic::body::Body;

use super::{
    Wakeups,
    request_body::{self, BodyReader, BodyWriter},
};
use crate::http2::NARROW_WINDOW_BYTES;

/// The stream ID that an HTTP/1 request uses in the code that it shares with HTTP/2, although HTTP/1 has no streams.
const STREAM: u32 = 1;
/// The task that reads an HTTP/1 body yields to the runtime after this many body frames.
const FRAMES_PER_POLL: usize = 16;

/// Spawns a task that reads `body`, and returns the reader for the handler. The task ends at the end of the body, or
/// when the reader is dropped.
pub(crate) fn read_in_task(body: Body, memory: &Arc<RequestMemory>) -> BodyReader {
    let wakeups = Arc::<Wakeups>::default();
    let (writer, reader) = request_body::pipe(STREAM, Chunks::default(), false, &wakeups);
    let mut pump = Pump { body, writer, wakeups, messages: PartialMessages::new(memory), unread: memory.charge() };
    tokio::spawn(poll_fn(move |cx| pump.poll(cx)));
    reader
}

struct Pump {
    body: Body,
    writer: BodyWriter,
    wakeups: Arc<Wakeups>,
    messages: PartialMessages<u32>,
    /// Counts towards the server's memory limit the body bytes that were read ahead of the handler. Reading from the HTTP/1 client pauses
    /// while they reach `NARROW_WINDOW_BYTES`.
    unread: MemoryCharge,
}

impl Pump {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Self { body, writer, wakeups, messages, unread } = self;
        wakeups.begin_turn();
        let window = |unread: &MemoryCharge| (NARROW_WINDOW_BYTES as usize).saturating_sub(unread.bytes());
        for _ in 0..FRAMES_PER_POLL {
            if writer.poll_abandoned(cx).is_ready() {
                return Poll::Ready(());
            }
            wakeups.take(&mut VecDeque::new(), &mut Vec::new(), |_, bytes| unread.set(unread.bytes() - bytes));
            match writer.pace(STREAM, window(unread), messages, unread.connection()) {
                Some(grant) => unread.set(unread.bytes() - grant.credit),
                None => drop(messages.end(STREAM, 0)),
            }
            match if window(unread) > 0 { Pin::new(&mut *body).poll_frame(cx) } else { Poll::Pending } {
                Poll::Ready(Some(Ok(frame))) => {
                    let bytes = frame.into_data().unwrap_or_default();
                    unread.set(unread.bytes() + bytes.len());
                    if !writer.write(&bytes, None, false) {
                        return Poll::Ready(());
                    }
                }
                Poll::Ready(None) => {
                    writer.write(&[], None, true);
                    return Poll::Ready(());
                }
                // Returning drops the writer, which reports the request to the handler as aborted.
                Poll::Ready(Some(Err(_))) => return Poll::Ready(()),
                Poll::Pending if messages.poll_due(cx).is_empty() && wakeups.park(cx.waker()) => return Poll::Pending,
                Poll::Pending => {}
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}
