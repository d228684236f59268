//! Streaming calls. After its initial response, such a call uses its stream as a byte pipe in both directions.
//!
//! The connection still tracks the call as pending (parked), so a graceful shutdown waits for the call, and the call is cancelled if its
//! client disconnects. The call's task and the connection's task share one small buffer for each direction. The connection takes output
//! only as far as the stream's flow-control window allows, and grants the peer credit only for input that the call has read. So a stream
//! whose peer does not read adds nothing to the session's buffered responses.
//!
//! An incoming item may be larger than the window. The call then [waits for the whole item](Duplex::whole), and the connection receives it
//! even while the call is not polled.
use std::{
    collections::HashMap,
    fmt,
    future::poll_fn,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{
    connection::Delivery,
    memory::{AccountStream, Flow, HALF_WINDOW_BYTES, MemoryAccount, MessageKind, Unfinished},
};
use crate::ReplyTo;

/// Limit on the output that a streaming call may buffer while it waits for flow-control credit.
const OUTPUT_BYTES_MAX: usize = 48 * 1024;

/// A streaming call's handle for reading from and writing to its stream.
///
/// Reads and writes never fail. If the peer disconnects, the connection cancels the call instead, by dropping the call's
/// [`Parked`](crate::Parked) handle.
#[derive(Clone)]
pub struct Duplex {
    pipe: Arc<Mutex<Pipe>>,
    to: ReplyTo,
}

#[derive(Default)]
pub(super) struct Pipe {
    input: BytesMut,
    /// While the streaming call is waiting for one whole message to arrive ([`Duplex::whole`]), the length that `input` must reach for that
    /// message to be complete.
    asked: Option<usize>,
    /// Counts the messages of this streaming call that it has had to wait for with [`Duplex::whole`]. The server's memory limiter uses the
    /// count to tell the current message from earlier ones.
    asked_count: u32,
    /// True if the server's memory limiter is tracking a partially received item of this call.
    is_paced: bool,
    /// The number of bytes in `input` that form a fully received message for which the streaming call was waiting.
    ///
    /// The call is about to read them, so they are not counted towards the server's memory limit.
    delivered: usize,
    /// The peer stalled in the middle of an item while memory was short, so all further input is discarded.
    has_stalled: bool,
    output: BytesMut,
    /// `Some` once the call has finished writing: `Some(true)` if it succeeded, and `Some(false)` if it failed.
    outcome: Option<bool>,
    /// A `Delivery::Progress` notification for this call is already queued for the connection, so no second one is sent.
    is_announced: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl ReplyTo {
    pub(super) fn deliver(&self, delivery: Delivery) {
        if let Some(connection) = self.connection.as_connection() {
            connection.deliver(self.slot, delivery);
        }
    }
}

/// The kinds of response that only `proconsul-rpc` services send.
pub trait ReplyToExt {
    /// Sends `reply`, which is one encoded value, as the call's initial response, and turns the call's stream into a byte pipe.
    fn into_duplex(self, reply: bytes::Bytes) -> Duplex;

    /// Responds with an error whose body is one encoded value, in place of the empty map. A Go client discards that body.
    fn fail_with(self, fault: crate::Fault, body: bytes::Bytes);
}

impl ReplyToExt for ReplyTo {
    fn into_duplex(self, reply: bytes::Bytes) -> Duplex {
        let pipe = Arc::<Mutex<Pipe>>::default();
        self.deliver(Delivery::Duplex(reply, Arc::clone(&pipe)));
        Duplex { pipe, to: self }
    }

    fn fail_with(self, fault: crate::Fault, body: bytes::Bytes) {
        self.deliver(Delivery::Failure(Box::new((fault, body))));
    }
}

impl Duplex {
    /// Waits until `bytes` bytes of input are buffered, even if that is more than the stream's flow-control window.
    ///
    /// Returns false if the peer stalled before sending them all while the server was short of memory. Nothing more can be read in that
    /// case.
    pub async fn whole(&self, bytes: usize) -> bool {
        poll_fn(|cx| {
            let mut pipe = self.pipe.lock();
            if pipe.has_stalled || pipe.input.len() >= bytes {
                return Poll::Ready(!pipe.has_stalled);
            }
            pipe.reader = Some(cx.waker().clone());
            if pipe.asked.replace(bytes).is_none() {
                pipe.asked_count = pipe.asked_count.wrapping_add(1);
                self.announce(&mut pipe);
            }
            Poll::Pending
        })
        .await
    }

    /// Ends the call as a success or a failure. The stream is closed once the buffered output has been sent.
    pub fn finish(&self, ok: bool) {
        let mut pipe = self.pipe.lock();
        pipe.outcome.get_or_insert(ok);
        self.announce(&mut pipe);
    }

    /// Ends the call immediately as a failure, and discards the output that has not been sent yet.
    pub fn cut(&self) {
        let mut pipe = self.pipe.lock();
        pipe.output = BytesMut::new();
        pipe.outcome = Some(false);
        self.announce(&mut pipe);
    }

    /// Writes as many bytes as there is room for, without waiting, and returns their number.
    #[inline]
    pub fn try_write(&self, bytes: &[u8]) -> usize {
        self.append(&mut self.pipe.lock(), bytes)
    }

    #[inline]
    fn append(&self, pipe: &mut Pipe, bytes: &[u8]) -> usize {
        let room = OUTPUT_BYTES_MAX - pipe.output.len();
        let length = bytes.len().min(room);
        if pipe.output.len() + length >= OUTPUT_BYTES_MAX / 8 {
            // After a large write or a burst, more output usually follows. Reserve the full capacity now, because each step of gradual
            // growth would copy the buffer.
            pipe.output.reserve(room);
        }
        pipe.output.extend_from_slice(&bytes[..length]);
        self.announce(pipe);
        length
    }

    #[inline]
    fn announce(&self, pipe: &mut Pipe) {
        if !std::mem::replace(&mut pipe.is_announced, true) {
            self.to.deliver(Delivery::Progress);
        }
    }
}

impl AsyncRead for Duplex {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut pipe = self.pipe.lock();
        if pipe.input.is_empty() {
            pipe.input = BytesMut::new();
            pipe.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let length = pipe.input.len().min(into.remaining());
        into.put_slice(&pipe.input[..length]);
        pipe.input.advance(length);
        pipe.delivered = pipe.delivered.saturating_sub(length);
        if length >= HALF_WINDOW_BYTES && pipe.input.len() < length {
            // Copy the remaining input to a new buffer, or it would keep the large item's allocation alive.
            pipe.input = BytesMut::from(&pipe.input[..]);
        }
        self.announce(&mut pipe);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Duplex {
    #[inline]
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut pipe = self.pipe.lock();
        if pipe.output.len() == OUTPUT_BYTES_MAX {
            pipe.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Ok(self.append(&mut pipe, bytes)))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl fmt::Debug for Duplex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Duplex").field(&self.to).finish()
    }
}

/// The output that the connection has taken from a streaming call in one step.
pub(super) struct Pumped {
    pub(super) output: BytesMut,
    /// True if the streaming call has more buffered output than the connection had room to take this time.
    pub(super) has_more: bool,
    /// `Some` if this was the call's last output. The value is true if the call succeeded.
    pub(super) outcome: Option<bool>,
}

impl Pipe {
    /// Gives `input` to the call, and takes up to `room` bytes of its output.
    pub(super) fn pump(&mut self, input: &[u8], room: usize) -> Pumped {
        if !self.has_stalled {
            self.input.extend_from_slice(input);
        }
        if let Some(bytes) = self.asked.take_if(|bytes| self.input.len() >= *bytes) {
            self.delivered = bytes;
        }
        let has_more = room < self.output.len();
        let output = if has_more { self.output.split_to(room) } else { std::mem::take(&mut self.output) };
        let has_input = !input.is_empty() && self.asked.is_none();
        let wakers = [self.reader.take_if(|_| has_input), self.writer.take_if(|_| !output.is_empty())];
        wakers.into_iter().flatten().for_each(Waker::wake);
        Pumped { output, has_more, outcome: self.outcome.filter(|_| !has_more) }
    }

    /// Asks the server's memory limiter whether to continue, pause or abandon receiving the large message that this streaming call is
    /// waiting for.
    ///
    /// The message is discarded if its sender has stalled. Returns `None` if the call is not waiting for a message.
    pub(super) fn pace(
        &mut self,
        account: Option<&mut (dyn MemoryAccount + 'static)>,
        stream: AccountStream,
        has_window: bool,
    ) -> Option<Flow> {
        let Some(account) = account else { return self.asked.map(|_| Flow::Continue) };
        let was_paced = std::mem::replace(&mut self.is_paced, self.asked.is_some());
        if was_paced && !self.is_paced {
            account.end(stream, 0);
        }
        let arrived = self.input.len();
        let kind = MessageKind::Item { number: self.asked_count, missing: self.asked?.saturating_sub(arrived) };
        let flow = account.pace(stream, Unfinished { kind, arrived, has_window });
        if flow == Flow::GiveUp {
            (self.input, self.asked, self.has_stalled) = (BytesMut::new(), None, true);
            if let Some(reader) = self.reader.take() {
                reader.wake();
            }
        }
        Some(flow)
    }

    /// Returns the bytes of input that count towards the server's memory.
    pub(super) fn charged(&self) -> usize {
        self.input.len().saturating_sub(self.delivered)
    }

    /// Records that the connection has handled this streaming call's wake-up notification ([`Delivery::Progress`]), so that the call's next
    /// read or write sends a new one.
    pub(super) fn acknowledge(&mut self) {
        self.is_announced = false;
    }

    /// Returns the bytes of input that the call has not read.
    pub(super) fn unread(&self) -> usize {
        self.input.len()
    }
}

/// The shared buffers of a connection's streaming calls, keyed by call number.
pub(super) type Pipes = HashMap<u64, Arc<Mutex<Pipe>>, foldhash::fast::RandomState>;
