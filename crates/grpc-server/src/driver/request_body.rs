//! Bodies of requests, which handlers may read on any thread.
//!
//! A body is a pipe from the connection's task to the handler. On a server with a memory limit (any but Consul's own ports), the handler
//! [waits](BodyReader::poll_whole) for a large message as a whole, and is woken only when all of it has arrived. Meanwhile the connection's
//! task [grants flow-control window](BodyWriter::pace) for the message as memory allows, whether or not the handler is being polled. This
//! is called pacing the message.
use std::{
    mem::{replace, take},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use http_body::Frame;
use parking_lot::{Mutex, MutexGuard};
use proconsul_http2::Chunks;
use proconsul_layers::internal::{
    ConnectionMemory, MemoryCharge, MessageProgress, Pace, PartialMessages, RequestMemory,
};
use tonic::Status;

use super::Wakeups;
use crate::http2::SMALL_HEADERS_BYTES;

/// A request body that had arrived completely when its call began. It and its headers are charged to the server's
/// memory until the handler first reads it.
pub(super) struct WholeBody(pub(super) Chunks, pub(super) Option<MemoryCharge>);

impl http_body::Body for WholeBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        self.1 = None;
        Poll::Ready(self.0.pop().map(|bytes| Ok(Frame::data(bytes))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_empty()
    }
}

/// The bytes on their way from the connection to a handler. The stream's window limits them, except for the one large
/// message that the handler is waiting for.
struct Pipe {
    bytes: Chunks,
    /// How many of the first `bytes` have already been returned to the flow-control window, and must not be returned
    /// again when they are read.
    credited: usize,
    state: State,
    asked: Option<AskedMessage>,
    /// How many large messages the reader has waited for. The server's memory accounting uses this number to tell one
    /// message from the next.
    asked_count: u32,
    reader: Option<Waker>,
    has_reader: bool,
    /// The connection's waker, which is woken when the reader is dropped.
    writer: Option<Waker>,
}

/// A large gRPC request message that has partly arrived, and that a handler is waiting for. It counts towards the server's memory limit
/// until it is complete.
struct AskedMessage {
    /// The bytes of the message that the reader has already taken.
    taken: usize,
    /// The message is complete when the request body's buffer holds this many unread bytes.
    rest: usize,
    /// Counts towards the server's memory limit the message's bytes that HTTP/2 flow control has already released. The connection no longer
    /// counts those as unread, although they are still in memory.
    charge: Option<MemoryCharge>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Open,
    Complete,
    /// The stream or the connection was closed before the request's end.
    Aborted,
    /// The client has stalled within a message while memory was tight.
    Stalled,
}

/// Creates the channel for a request's body: the connection writes to one end, and the handler reads the other. `bytes` is the part of the
/// body that has already arrived.
pub(super) fn pipe(stream: u32, bytes: Chunks, is_complete: bool, wakeups: &Arc<Wakeups>) -> (BodyWriter, BodyReader) {
    let state = if is_complete { State::Complete } else { State::Open };
    let pipe =
        Pipe { bytes, credited: 0, state, asked: None, asked_count: 0, reader: None, has_reader: true, writer: None };
    let pipe = Arc::new(Mutex::new(pipe));
    let wakeups = Arc::clone(wakeups);
    (BodyWriter(Arc::clone(&pipe)), BodyReader { pipe, stream, wakeups, has_been_polled: false, headers: None })
}

/// The connection's end of a body. Dropping it aborts an incomplete body.
pub(super) struct BodyWriter(Arc<Mutex<Pipe>>);

/// The flow-control credit that the connection gives to a message that a handler is waiting for.
pub(super) struct Grant {
    /// Bytes to return to the stream's window.
    pub(super) credit: usize,
    /// Bytes still to come for which memory is reserved.
    pub(super) reserved: usize,
}

impl BodyWriter {
    /// Appends bytes, which may share `buffer`. Returns false if they were dropped, because the reader is gone or the request has failed.
    pub(super) fn write(&self, bytes: &[u8], buffer: Option<&Bytes>, is_last: bool) -> bool {
        self.update(bytes, buffer, if is_last { State::Complete } else { State::Open })
    }

    /// Returns `Ready` once the reader has been dropped.
    pub(super) fn poll_abandoned(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut pipe = self.0.lock();
        if !pipe.has_reader {
            return Poll::Ready(());
        }
        pipe.writer = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Decides how much window to grant for the message that the reader is waiting for. `window` is the number of bytes
    /// that the client may still send. Returns `None` if the reader is not waiting for a message.
    pub(super) fn pace(
        &self,
        stream: u32,
        window: usize,
        messages: &mut PartialMessages<u32>,
        memory: &ConnectionMemory,
    ) -> Option<Grant> {
        let mut guard = self.0.lock();
        let Pipe { bytes, credited, asked, asked_count, .. } = &mut *guard;
        let message = asked.as_mut()?;
        let missing = message.rest - bytes.len();
        // A client may wait until its flow-control window is large enough for a full frame. So a smaller window is treated as closed, and a
        // client that sends nothing into it is not considered stalled.
        let has_window = window >= missing.min(RequestMemory::PROGRESS_BYTES);
        let arrived = message.taken + bytes.len();
        let pace =
            messages.pace(stream, MessageProgress { number: *asked_count, arrived, missing, has_window, method: None });
        let credit = if pace == Pace::Held { 0 } else { bytes.len() - replace(credited, bytes.len()) };
        message.charge.get_or_insert_with(|| memory.charge(0)).set(message.taken + *credited);
        if pace == Pace::Stalled {
            guard.state = State::Stalled;
            guard.drop_bytes();
            wake_reader(guard);
        }
        Some(Grant { credit, reserved: if pace == Pace::Reserved { missing } else { 0 } })
    }

    fn update(&self, bytes: &[u8], buffer: Option<&Bytes>, state: State) -> bool {
        let mut pipe = self.0.lock();
        if !pipe.has_reader || pipe.state != State::Open {
            return false;
        }
        pipe.bytes.push_shared(bytes, buffer);
        pipe.state = state;
        if pipe.asked.as_ref().is_some_and(|message| pipe.bytes.len() < message.rest) {
            match state {
                State::Open => return true,
                State::Complete => {}
                // Free the partial message now. The handler may hold on to the failed request, which must not pin this
                // memory.
                State::Aborted | State::Stalled => pipe.drop_bytes(),
            }
        }
        pipe.asked = None;
        wake_reader(pipe);
        true
    }
}

impl Drop for BodyWriter {
    fn drop(&mut self) {
        self.update(&[], None, State::Aborted);
    }
}

impl Pipe {
    fn drop_bytes(&mut self) {
        (self.bytes, self.credited, self.asked) = (Chunks::default(), 0, None);
    }
}

fn wake_reader(mut pipe: MutexGuard<'_, Pipe>) {
    let reader = pipe.reader.take();
    drop(pipe);
    if let Some(reader) = reader {
        reader.wake();
    }
}

/// The handler's end of a body. The client may send more only as this end is read.
pub(crate) struct BodyReader {
    pipe: Arc<Mutex<Pipe>>,
    stream: u32,
    wakeups: Arc<Wakeups>,
    has_been_polled: bool,
    /// The memory charge for the request's headers. Headers of ordinary size are released at the handler's first read.
    /// Unusually large headers stay charged until [a message has arrived](Self::end_headers_charge), because a client
    /// could otherwise fill the server's memory with the headers of calls that never send a message.
    pub(super) headers: Option<MemoryCharge>,
}

impl BodyReader {
    /// Waits for the remaining `rest` bytes of a message, of which the caller has already read `taken` bytes. Returns
    /// `Ready` when they can all be read without waiting, or when the request has ended.
    pub(crate) fn poll_whole(&mut self, taken: usize, rest: usize, cx: &mut Context<'_>) -> Poll<()> {
        let mut pipe = self.pipe.lock();
        if pipe.bytes.len() >= rest || pipe.state != State::Open {
            return Poll::Ready(());
        }
        pipe.reader = Some(cx.waker().clone());
        if pipe.asked.is_none() {
            pipe.asked = Some(AskedMessage { taken, rest, charge: None });
            pipe.asked_count = pipe.asked_count.wrapping_add(1);
            drop(pipe);
            self.wakeups.report_asked(self.stream);
        }
        Poll::Pending
    }

    /// Releases the memory charge for the headers, because the handler has received a whole message.
    pub(crate) fn end_headers_charge(&mut self) {
        self.headers = None;
    }
}

impl http_body::Body for BodyReader {
    type Data = Bytes;
    type Error = Status;

    /// If the request was aborted, the bytes that arrived earlier are returned before the error.
    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { pipe, stream, wakeups, has_been_polled, headers } = self.get_mut();
        if !replace(has_been_polled, true)
            && let Some(headers) = headers
        {
            headers.set(headers.bytes().saturating_sub(SMALL_HEADERS_BYTES));
            // Report the first read even without bytes. Under memory pressure a stream gets no window until its handler
            // has begun to read.
            wakeups.report_read(*stream, 0);
        }
        let mut pipe = pipe.lock();
        if let Some(bytes) = pipe.bytes.pop() {
            let credited = pipe.credited.min(bytes.len());
            pipe.credited -= credited;
            drop(pipe);
            if credited < bytes.len() {
                wakeups.report_read(*stream, bytes.len() - credited);
            }
            return Poll::Ready(Some(Ok(Frame::data(bytes))));
        }
        let end = match pipe.state {
            State::Open => {
                pipe.reader = Some(cx.waker().clone());
                return Poll::Pending;
            }
            State::Complete => None,
            // The code must not be `CANCELLED`, because tonic's decoder treats that code as the regular end of a
            // request.
            State::Aborted => Some(Err(Status::unknown("the stream was closed before the request ended"))),
            State::Stalled => Some(Err(Status::resource_exhausted(RequestMemory::STALLED))),
        };
        *headers = None;
        Poll::Ready(end)
    }

    fn is_end_stream(&self) -> bool {
        let pipe = self.pipe.lock();
        pipe.state == State::Complete && pipe.bytes.is_empty()
    }
}

impl Drop for BodyReader {
    fn drop(&mut self) {
        let mut pipe = self.pipe.lock();
        pipe.has_reader = false;
        let unread = take(&mut pipe.bytes).len() - take(&mut pipe.credited);
        let (asked, _waker, writer) = (pipe.asked.take(), pipe.reader.take(), pipe.writer.take());
        drop(pipe);
        if let Some(writer) = writer {
            writer.wake();
        }
        if unread > 0 {
            self.wakeups.report_read(self.stream, unread);
        }
        if asked.is_some() {
            self.wakeups.report_asked(self.stream);
        }
    }
}
