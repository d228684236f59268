//! A call that keeps its stream after its response, to exchange bytes in both directions.
//!
//! The call stays parked, so a graceful stop waits for it, and the loss of its client cancels it. Its task and the connection's task
//! share two small buffers. The connection takes output only as far as the stream's window allows, and opens the peer's window only for
//! input that the call has read. So a stream that is not read holds none of the session's backlog.
//! An item that is larger than the window is [asked for](Duplex::whole), and the connection gathers it whether or not the call is polled.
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

/// Bytes that a call may write ahead of its stream's window.
const OUTPUT_BYTES_MAX: usize = 48 * 1024;

/// The call's end of its stream. Reads and writes never fail: when the peer goes, the connection drops the [parked](crate::Parked) call.
#[derive(Clone)]
pub struct Duplex {
    pipe: Arc<Mutex<Pipe>>,
    to: ReplyTo,
}

#[derive(Default)]
pub(super) struct Pipe {
    input: BytesMut,
    /// Length of the input with which the item that the call has asked for is whole.
    asked: Option<usize>,
    /// Number of items that the call has asked for.
    asked_count: u32,
    /// The connection's account knows of an unfinished item.
    is_paced: bool,
    /// Input that belongs to a whole item that the call has asked for. It is the call's, and is not charged.
    delivered: usize,
    /// The peer has stalled within an item, so all input is dropped.
    has_stalled: bool,
    output: BytesMut,
    /// The call will write no more. True if it has succeeded.
    outcome: Option<bool>,
    /// The connection has been told to look, so that its queue has at most one entry for this call.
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

/// The responses that only services other than Consul's send.
pub trait ReplyToExt {
    /// Responds with `reply`, one encoded value, and takes over the stream.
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
    /// Waits until the next `bytes` can be read without waiting, which may be more than the stream's window. Returns false if the peer
    /// has stalled within them while the server was short of memory; nothing can be read then.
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

    /// Ends the call, and closes the stream once the peer has taken the output.
    pub fn finish(&self, ok: bool) {
        let mut pipe = self.pipe.lock();
        pipe.outcome.get_or_insert(ok);
        self.announce(&mut pipe);
    }

    /// Ends the call at once as a failure, and drops the output that the peer has not taken.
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
            // More usually follows a large write or a burst, and each step of growth would copy the output.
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
            // The rest would keep the allocation of a large item.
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

/// What the connection has taken from a call.
pub(super) struct Pumped {
    pub(super) output: BytesMut,
    /// More output waits for room.
    pub(super) has_more: bool,
    /// This was the last output. True if the call has succeeded.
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

    /// Decides how the item goes on that the call has asked for, and drops it if its sender has stalled. `None`: there is no such item.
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

    /// Notes that the connection has received the call's [`Delivery::Progress`].
    pub(super) fn acknowledge(&mut self) {
        self.is_announced = false;
    }

    /// Returns the bytes of input that the call has not read.
    pub(super) fn unread(&self) -> usize {
        self.input.len()
    }
}

/// The pipes of a connection, by the numbers of their calls.
pub(super) type Pipes = HashMap<u64, Arc<Mutex<Pipe>>, foldhash::fast::RandomState>;
