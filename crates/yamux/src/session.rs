//! The protocol: one [`Session`] per connection.
//!
//! Parts: opening and accepting streams ([`open`]), received frames to events ([`receive`]), writes to frames ([`send`]),
//! progress of the connection ([`writes`]), keepalive and timeouts ([`timers`]), proconsul's own flags ([`additions`]),
//! the sizes of receive windows ([`growth`]).

pub(crate) mod additions;
pub(crate) mod growth;
pub(crate) mod in_place; // large frames that are read into their messages
mod open;
mod receive;
pub(crate) mod send;
mod timers;
pub(crate) mod writes;

use crate::backlog::Backlog;
use crate::config::{Code, Config, Side};
use crate::deadlines::Deadlines;
use crate::error::SessionError;
use crate::frame::{Flags, HEADER_BYTES, Header, Kind};
use crate::stream::{Stream, StreamId, StreamState};
pub use in_place::NextRead;
use proconsul_flow::ReceiveWindows;
pub use receive::Event;
use receive::{Body, Pending};
pub use send::{FrameStart, Written};
use slab::Slab;
use std::collections::HashMap;
use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::{Duration, Instant};
use timers::Keepalive;

/// Key of a stream within its session. It never refers to another stream: once the stream is gone, reading methods return nothing
/// for the key, and writing methods do nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct StreamKey {
    slot: u32,
    generation: NonZeroU32,
}

#[cfg(feature = "tokio")]
impl StreamKey {
    /// A key that matches no stream, because a session never has that many slots.
    pub(crate) const NONE: Self = Self { slot: u32::MAX, generation: NonZeroU32::MAX };
}

/// ID of a ping that this side sent, repeated in [`Event::Pong`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PingId(pub u32);

/// The protocol state of one end of a yamux connection. It does no I/O.
///
/// The *embedder* is the code that owns the connection and drives the session. `T` is its data for each stream, for
/// example the state of the protocol that is spoken on the stream.
///
/// # Driving a session
/// Pass received bytes to [`receive`](Self::receive) until it returns `None`, act on each event, then write the output
/// ([`output_mut`](Self::output_mut), or a buffer lent with [`swap_output`](Self::swap_output)) to the connection. Call
/// [`handle_timeout`](Self::handle_timeout) at the time that [`poll_timeout`](Self::poll_timeout) returns.
///
/// # What the embedder must limit
/// A peer can make a session produce output: each ping, refused stream or window update may add 12 bytes, or release up
/// to a window of buffered data. A peer that sends without reading would thus grow the output without limit. So stop
/// reading while [`output_len`](Self::output_len) is above a limit of your choice, and close the session when the
/// connection accepts no bytes for [`Config::write_timeout`]; [`crate::Stall`] measures that time. The session limits
/// everything else itself: streams, windows, backlogs, pings, and the one partial header.
///
/// # Lifetime of a stream
/// A stream exists from [`Event::Opened`] or [`open`](Self::open) until both sides have finished, until [`reset`](Self::reset) or
/// [`release`](Self::release), or until a close timeout; its `T` is dropped (or returned) then. A stream that the peer reset
/// ([`Event::Reset`]) keeps its `T` and its place until it is released.
pub struct Session<T> {
    config: Arc<Config>,
    streams: Slab<Stream<T>>,
    ids: HashMap<u32, u32, foldhash::fast::RandomState>,
    output: Vec<u8>,
    pings: Vec<(PingId, Instant)>,
    opens: Deadlines,
    closes: Deadlines,
    /// The session's current time, which is the latest `now` that was passed to any of its methods.
    clock: Instant,
    /// Latest `now` at which input came.
    last_input: Instant,
    keepalive: Option<Keepalive>,
    /// Time that the last answered ping took.
    round_trip_ms: u32,
    transfers: Option<Box<writes::BulkWrites>>,
    windows: ReceiveWindows,
    /// Received bytes of all streams that have not been consumed. The sum saturates, but only far above the budget with
    /// which it is compared.
    unread_bytes: u32,
    /// See [`defer_large_writes`](send::BatchingExt::defer_large_writes).
    defers_large_writes: bool,
    over: Option<SessionError>,
    /// Bytes in all streams' backlogs.
    backlog_bytes: usize,
    body: Body,
    /// True if the latest frame is long enough to be [read directly into its message's buffer](in_place).
    is_frame_large: bool,
    pending: Pending,
    /// Stream that both sides have closed. Its last event is being handled; the next call of `receive` frees it.
    closed_by_both: Option<StreamKey>,
    next_id: u32,
    next_generation: NonZeroU32,
    next_ping: u32,
    has_pong: bool,
    unacked: u32,
    partial: [u8; HEADER_BYTES],
    partial_len: u8,
    local_gone: bool,
    remote_gone: bool,
    remote_drained: bool,
    extension: additions::Extension,
}

impl<T> Session<T> {
    /// Creates a session on a new connection. `config` may be a [`Config`] or an `Arc` of one shared among sessions.
    pub fn new(side: Side, config: impl Into<Arc<Config>>, now: Instant) -> Self {
        let config = config.into();
        Self {
            keepalive: config.keepalive_interval.map(|interval| Keepalive::idle_until(now + interval)),
            config,
            streams: Slab::new(),
            ids: HashMap::default(),
            output: Vec::new(),
            pings: Vec::new(),
            opens: Deadlines::default(),
            closes: Deadlines::default(),
            clock: now,
            last_input: now,
            round_trip_ms: 0,
            transfers: None,
            windows: ReceiveWindows::default(),
            unread_bytes: 0,
            defers_large_writes: false,
            over: None,
            backlog_bytes: 0,
            body: Body::default(),
            is_frame_large: false,
            pending: Pending::default(),
            closed_by_both: None,
            next_id: match side {
                Side::Client => 1,
                Side::Server => 2,
            },
            next_generation: NonZeroU32::MIN,
            next_ping: 0,
            has_pong: false,
            unacked: 0,
            partial: [0; HEADER_BYTES],
            partial_len: 0,
            local_gone: false,
            remote_gone: false,
            remote_drained: false,
            extension: additions::Extension::default(),
        }
    }

    /// Returns the configuration in effect.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the value that the session's owner has attached to a stream, or `None` if the stream is gone.
    pub fn get(&self, stream: StreamKey) -> Option<&T> {
        self.stream(stream).map(|stream| &stream.data)
    }

    /// Returns the value that the session's owner has attached to a stream, mutably, or `None` if the stream is gone.
    pub fn get_mut(&mut self, stream: StreamKey) -> Option<&mut T> {
        self.stream_mut(stream).map(|stream| &mut stream.data)
    }

    /// Returns a stream's ID on the wire.
    pub fn stream_id(&self, stream: StreamKey) -> Option<StreamId> {
        self.stream(stream).map(|stream| stream.id)
    }

    /// Returns a stream's state; `None` when it is gone.
    pub fn state(&self, stream: StreamKey) -> Option<StreamState> {
        self.stream(stream).map(|stream| stream.state)
    }

    /// Returns true if the stream can be written to: this side has not finished it, and it is neither reset nor gone.
    pub fn is_open_for_write(&self, stream: StreamKey) -> bool {
        self.stream(stream).is_some_and(Stream::is_writable)
    }

    /// Returns the bytes of the stream's writes that wait for window.
    pub fn backlog_bytes(&self, stream: StreamKey) -> usize {
        self.stream(stream).map_or(0, Stream::backlog_len)
    }

    /// Returns the time at which the stream's backlog, its written bytes that are still unsent, last shrank or was
    /// created. Returns `None` without a backlog.
    ///
    /// An old time means that the peer's reader is slow or gone. A backlog that has send window, and only waits for its
    /// turn in the output, counts as making progress now.
    pub fn backlog_moved(&self, stream: StreamKey) -> Option<Instant> {
        let stream = self.stream(stream)?;
        let moved = stream.backlog.as_ref()?.moved;
        Some(if stream.send.available() > 0 { self.clock } else { moved })
    }

    /// Returns the bytes of all streams' writes that wait for window.
    pub fn backlog_bytes_total(&self) -> usize {
        self.backlog_bytes
    }

    /// Returns the bytes that the stream may send at once; 0 when it is not open for writing or has a backlog.
    pub fn send_window(&self, stream: StreamKey) -> u32 {
        match self.stream(stream) {
            Some(stream) if stream.is_writable() && stream.backlog.is_none() => stream.send.available(),
            _ => 0,
        }
    }

    /// Returns the number of streams, including reset ones that were not released.
    pub fn streams(&self) -> usize {
        self.streams.len()
    }

    /// Returns the streams' keys, in no particular order.
    pub fn keys(&self) -> impl Iterator<Item = StreamKey> + '_ {
        self.iter().map(|(key, _)| key)
    }

    /// Returns each stream's key with the value that the session's owner has attached to it, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (StreamKey, &T)> + '_ {
        self.streams.iter().map(|(slot, stream)| (key_of(slot, stream), &stream.data))
    }

    /// Returns each stream's key with the value that the session's owner has attached to it, mutably, in no particular order.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (StreamKey, &mut T)> + '_ {
        self.streams.iter_mut().map(|(slot, stream)| (key_of(slot, stream), &mut stream.data))
    }

    /// Returns the error that ended the session, if it is over.
    pub fn over(&self) -> Option<SessionError> {
        self.over
    }

    /// Returns the time of the last input from the peer, or of the session's creation if there has been none.
    ///
    /// While a [`ping`](Self::ping) of this side is unanswered, a ping from the peer does not count as input. It shows
    /// only that one direction of the connection works.
    pub fn last_input(&self) -> Instant {
        self.last_input
    }

    /// Returns true if the input so far ends with a whole frame. Input that ends elsewhere was cut off.
    pub fn is_between_frames(&self) -> bool {
        self.partial_len == 0 && self.body.is_empty()
    }

    /// Returns true if the peer sent a go-away: it takes no more streams.
    pub fn is_remote_gone(&self) -> bool {
        self.remote_gone
    }

    /// Returns true if this side sent a go-away: it takes no more streams.
    #[cfg(feature = "tokio")]
    pub(crate) fn is_local_gone(&self) -> bool {
        self.local_gone
    }

    /// Returns the number of bytes that wait to be written to the connection.
    pub fn output_len(&self) -> usize {
        self.output.len()
    }

    /// Returns the bytes that wait to be written to the connection. Remove written bytes from its front; append only between
    /// [`begin_data`](Self::begin_data) and [`end_data`](Self::end_data).
    pub fn output_mut(&mut self) -> &mut Vec<u8> {
        &mut self.output
    }

    /// Swaps the output buffer with `buffer`. Use it to lend a thread's buffer to the session while it handles input,
    /// so that an idle session owns no buffer.
    pub fn swap_output(&mut self, buffer: &mut Vec<u8>) {
        std::mem::swap(&mut self.output, buffer);
    }

    /// Ends a stream in both directions at once and frees it. The peer gets RST, unless both sides have closed it or it is reset.
    pub fn reset(&mut self, stream: StreamKey) {
        drop(self.release(stream));
    }

    /// Removes a stream and returns the value that the session's owner has attached to it. A stream that is not closed yet is reset.
    pub fn release(&mut self, stream: StreamKey) -> Option<T> {
        let (id, state) = self.stream(stream).map(|stream| (stream.id, stream.state))?;
        if !matches!(state, StreamState::Closed | StreamState::Reset) {
            self.control(Kind::WindowUpdate, Flags::RST, id.0, 0);
        }
        self.remove(stream)
    }

    /// Sends a go-away: this side takes no more streams, and resets those that the peer starts from now on. At this end, streams
    /// in flight go on; a peer that receives an error code closes the session.
    pub fn go_away(&mut self, code: Code) {
        self.local_gone = true;
        self.control(Kind::GoAway, Flags::NONE, 0, code.to_wire());
    }

    /// Starts a graceful shutdown: sends a normal go-away, but still accepts new streams, which may already be in
    /// flight.
    ///
    /// Send a [`ping`](Self::ping) next. Its pong arrives after every stream that the peer opened before it saw the
    /// go-away, so call [`refuse_streams`](Self::refuse_streams) then. HTTP/2 servers shut down in the same two steps.
    pub fn announce_go_away(&mut self) {
        self.control(Kind::GoAway, Flags::NONE, 0, Code::Normal.to_wire());
    }

    /// Resets the streams that the peer starts from now on.
    pub fn refuse_streams(&mut self) {
        self.local_gone = true;
    }

    /// Sends a ping. The answer is [`Event::Pong`]; it may never come, so the caller sets a timeout. At most
    /// [`crate::PINGS_PENDING_MAX`] unanswered pings are remembered, older ones are forgotten.
    pub fn ping(&mut self, now: Instant) -> PingId {
        self.clock = now;
        if self.pings.len() >= crate::config::PINGS_PENDING_MAX {
            self.pings.remove(0);
        }
        let id = self.send_ping();
        self.pings.push((id, now));
        id
    }

    /// Frees memory that an idle session does not need.
    pub fn shrink(&mut self) {
        self.streams.shrink_to_fit();
        self.ids.shrink_to_fit();
        self.output.shrink_to_fit();
        self.pings.shrink_to_fit();
        self.opens.shrink();
        self.closes.shrink();
    }

    fn send_ping(&mut self) -> PingId {
        let id = PingId(self.next_ping);
        self.next_ping = self.next_ping.wrapping_add(1);
        self.control(Kind::Ping, Flags::SYN | self.extension.of_ping(), 0, id.0);
        id
    }

    fn stream(&self, key: StreamKey) -> Option<&Stream<T>> {
        live(&self.streams, key)
    }

    fn stream_mut(&mut self, key: StreamKey) -> Option<&mut Stream<T>> {
        self.streams.get_mut(key.slot as usize).filter(|stream| stream.generation == key.generation)
    }

    /// Frees a stream, in any state.
    fn remove(&mut self, key: StreamKey) -> Option<T> {
        self.stream(key)?;
        self.unlink(key);
        let Stream { data, recv, .. } = self.streams.remove(key.slot as usize);
        self.unread_bytes = self.unread_bytes.saturating_sub(recv.held());
        let Self { opens, closes, streams, .. } = self;
        opens.prune(|key| waits_for_ack(streams, key));
        closes.prune(|key| waits_for_fin(streams, key));
        Some(data)
    }

    /// Frees a stream's wire ID and drops its unsent data. Its entry in `streams`, and so its key, stays valid until the stream is removed.
    fn unlink(&mut self, key: StreamKey) {
        let Some(stream) = self.stream_mut(key) else { return };
        let (id, backlog) = (stream.id, stream.backlog.take());
        let unacked = std::mem::take(&mut stream.unacked);
        self.unacked -= u32::from(unacked);
        self.backlog_bytes -= backlog.map_or(0, |backlog: Box<Backlog>| backlog.len());
        if self.ids.get(&id.0) == Some(&key.slot) {
            self.ids.remove(&id.0);
            self.windows.finish(id.0);
        }
    }

    fn control(&mut self, kind: Kind, flags: Flags, stream: u32, length: u32) {
        self.output.extend_from_slice(&Header { kind, flags, stream, length }.encode());
    }
}

impl<T> fmt::Debug for Session<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session")
            .field("streams", &self.streams.len())
            .field("unacknowledged", &self.unacked)
            .field("output_bytes", &self.output.len())
            .field("backlog_bytes", &self.backlog_bytes)
            .field("over", &self.over)
            .finish_non_exhaustive()
    }
}

#[expect(clippy::expect_used, reason = "cannot fail, as its text says")]
fn key_of<T>(slot: usize, stream: &Stream<T>) -> StreamKey {
    StreamKey { slot: u32::try_from(slot).expect("streams_max is a u32, so slots are"), generation: stream.generation }
}

fn live<T>(streams: &Slab<Stream<T>>, key: StreamKey) -> Option<&Stream<T>> {
    streams.get(key.slot as usize).filter(|stream| stream.generation == key.generation)
}

fn waits_for_ack<T>(streams: &Slab<Stream<T>>, key: StreamKey) -> bool {
    live(streams, key).is_some_and(|stream| stream.state == StreamState::SynSent)
}

fn waits_for_fin<T>(streams: &Slab<Stream<T>>, key: StreamKey) -> bool {
    live(streams, key).is_some_and(|stream| stream.state == StreamState::LocalClosed)
}

#[inline]
pub(crate) fn earliest(a: Option<Instant>, b: Option<Instant>) -> Option<Instant> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (one, other) => one.or(other),
    }
}

/// Returns the time from a ping to its answer.
fn rtt(sent: Instant, now: Instant) -> Duration {
    now.saturating_duration_since(sent)
}
