//! Turns writes into frames, within the send windows.

use super::{Session, StreamKey, live, waits_for_fin};
use crate::backlog::Backlog;
use crate::frame::{Flags, HEADER_BYTES, Header, Kind};
use crate::stream::{StreamId, StreamState};
use crate::window::INITIAL_WINDOW_BYTES;
use bytes::Bytes;

/// The round-robin queue of sending streams may have this many entries beyond twice the number of streams, before the
/// entries of removed streams are swept out.
const FORGET_FROM: usize = 64;

/// Outcome of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Written {
    /// All bytes of the write were put into data frames in the session's output buffer, ready for the socket.
    Framed,
    /// Some bytes wait for window in the stream's backlog.
    Backlogged,
    /// The session's backlog was full ([`crate::Config::backlog_bytes_max`]): the stream has been reset.
    Overflowed,
    /// The stream is not open for writing; nothing was written.
    Closed,
}

/// A data frame that is being written into the output. Pass it to [`Session::end_data`] as soon as its payload is
/// appended.
#[derive(Debug)]
#[must_use = "the frame's header is not complete before end_data"]
pub struct FrameStart {
    stream: StreamKey,
    at: usize,
}

impl<T> Session<T> {
    /// Sends `bytes`: the send window's worth goes into the output, the rest into the stream's backlog.
    pub fn write(&mut self, stream: StreamKey, bytes: &[u8]) -> Written {
        match self.frame_prefix(stream, bytes) {
            Err(closed) => closed,
            Ok(framed) if framed == bytes.len() => Written::Framed,
            Ok(framed) => self.keep(stream, bytes.len() - framed, |backlog| backlog.push_copy(&bytes[framed..])),
        }
    }

    /// As [`write`](Self::write), but the backlog shares the bytes instead of copying them.
    pub fn write_shared(&mut self, stream: StreamKey, mut bytes: Bytes) -> Written {
        if bytes.len() > self.frame_length(bytes.len()) && self.is_open_for_write(stream) {
            // The bytes exceed one frame, so some must wait in the stream's queue of unsent data anyway. Queue all of them, because frames
            // can be sent from that queue without a copy.
            return self.keep(stream, bytes.len(), |backlog| backlog.push_shared(bytes));
        }
        match self.frame_prefix(stream, &bytes) {
            Err(closed) => closed,
            Ok(framed) if framed == bytes.len() => Written::Framed,
            Ok(framed) => {
                let rest = bytes.split_off(framed);
                self.keep(stream, rest.len(), |backlog| backlog.push_shared(rest))
            }
        }
    }

    /// Begins a data frame in the output: append the payload to [`output_mut`](Self::output_mut), then call
    /// [`end_data`](Self::end_data). Nothing else may happen to the session in between.
    #[inline]
    pub fn begin_data(&mut self, stream: StreamKey) -> FrameStart {
        let at = self.output.len();
        self.output.extend_from_slice(&[0; HEADER_BYTES]);
        FrameStart { stream, at }
    }

    /// Completes the frame. Bytes beyond the send window are moved to the backlog. The frame is removed if nothing was appended,
    /// or the stream is not open for writing.
    pub fn end_data(&mut self, frame: FrameStart) -> Written {
        let FrameStart { stream, at } = frame;
        let payload = at + HEADER_BYTES;
        let length = self.output.len().saturating_sub(payload);
        let wanted = self.frame_length(length);
        let Some(entry) = self.stream_mut(stream).filter(|entry| entry.is_writable()) else {
            self.output.truncate(at);
            return Written::Closed;
        };
        let id = entry.id;
        let allowed = if entry.backlog.is_some() { 0 } else { entry.send.take(wanted) };
        let written = if allowed == length {
            Written::Framed
        } else {
            let mut output = std::mem::take(&mut self.output);
            let written =
                self.keep(stream, length - allowed, |backlog| backlog.push_copy(&output[payload + allowed..]));
            // If too much unsent data was buffered, `keep` has reset the stream, and written RST to the empty buffer that stands in for
            // `self.output`. Move that RST behind the data frame.
            let after = std::mem::take(&mut self.output);
            output.truncate(payload + allowed);
            if allowed == 0 {
                output.truncate(at);
            }
            output.extend_from_slice(&after);
            self.output = output;
            written
        };
        match self.output.get_mut(at..payload) {
            Some(place) if allowed > 0 => place.copy_from_slice(&data_header(id, allowed).encode()),
            _ if length == 0 => self.output.truncate(at),
            _ => {}
        }
        written
    }

    /// Writes only the header of a data frame, which must fit the [window](Self::send_window). The caller sends the payload behind it.
    #[cfg(feature = "tokio")]
    pub(crate) fn announce_data(&mut self, stream: StreamKey, length: usize) {
        let Some(entry) = self.stream_mut(stream) else { return };
        let header = data_header(entry.id, entry.send.take(length));
        self.output.extend_from_slice(&header.encode());
    }

    /// Half-closes the stream: FIN is sent after its backlog. If the peer has finished too, the stream is freed once FIN is in
    /// the output, which may be at once; its `T` is dropped then.
    pub fn finish(&mut self, stream: StreamKey) {
        let Some(entry) = self.stream_mut(stream).filter(|entry| entry.is_writable()) else { return };
        entry.finishing = true;
        if entry.backlog.is_none() && self.send_fin(stream) {
            self.remove(stream);
        }
    }

    fn frame_length(&self, length: usize) -> usize {
        if !self.defers_large_writes {
            return length;
        }
        // The part of a write beyond one frame is normally buffered for later. If that buffer is at its limit, buffering would reset the
        // stream although its send window has room. So send up to 256 KiB at once instead.
        let is_full = self.backlog_bytes >= self.config.backlog_bytes_max;
        length.min(if is_full { INITIAL_WINDOW_BYTES as usize } else { self.frame_bytes_max() })
    }

    /// Puts as many of `bytes` into a data frame as the send window and the frame size allow, and returns their number. It returns 0 if
    /// earlier bytes of the stream still wait to be sent.
    fn frame_prefix(&mut self, stream: StreamKey, bytes: &[u8]) -> Result<usize, Written> {
        let wanted = self.frame_length(bytes.len());
        let entry = self.stream_mut(stream).filter(|entry| entry.is_writable()).ok_or(Written::Closed)?;
        if entry.backlog.is_some() {
            return Ok(0);
        }
        let (id, allowed) = (entry.id, entry.send.take(wanted));
        if allowed > 0 {
            self.output.reserve(HEADER_BYTES + allowed);
            self.output.extend_from_slice(&data_header(id, allowed).encode());
            self.output.extend_from_slice(&bytes[..allowed]);
        }
        Ok(allowed)
    }

    /// Adds `count` bytes to the stream's backlog through `push`.
    fn keep(&mut self, stream: StreamKey, count: usize, push: impl FnOnce(&mut Backlog)) -> Written {
        if count == 0 {
            return Written::Framed;
        }
        if self.backlog_bytes >= self.config.backlog_bytes_max {
            self.overflow(stream);
            return Written::Overflowed;
        }
        let now = self.clock;
        let Some(entry) = self.stream_mut(stream) else { return Written::Closed };
        let needs_turn = entry.backlog.is_none() && entry.send.available() > 0;
        push(entry.backlog.get_or_insert_with(|| Box::new(Backlog::new(now))));
        if needs_turn {
            self.defer(stream);
        }
        self.backlog_bytes += count;
        Written::Backlogged
    }

    /// Resets a stream because the session has buffered too much unsent data. As after a reset by the peer, the stream's key and attached
    /// value stay valid until the application releases it.
    fn overflow(&mut self, stream: StreamKey) {
        let Some(entry) = self.stream_mut(stream) else { return };
        entry.state = StreamState::Reset;
        let id = entry.id;
        self.unlink(stream);
        self.control(Kind::WindowUpdate, Flags::RST, id.0, 0);
    }

    /// Frames as much of the backlog as the window allows, then FIN if the stream was finished. Returns true if both sides are
    /// closed then; the caller frees the stream.
    pub(super) fn drain_backlog(&mut self, stream: StreamKey, payload: Option<&mut Bytes>) -> bool {
        let (now, frame_bytes_max) = (self.clock, self.frame_length(usize::MAX));
        let Some(entry) = self.stream_mut(stream) else { return false };
        let Some(mut backlog) = entry.backlog.take() else { return false };
        let (id, count) = (entry.id, entry.send.take(backlog.len().min(frame_bytes_max)));
        // If FIN may follow, copy the data into the output instead of returning it in `payload`. The caller writes `payload` after the
        // whole output, so FIN would end up between the data frame's header and its data.
        let payload = payload.filter(|_| !entry.finishing);
        if count > 0 {
            self.output.extend_from_slice(&data_header(id, count).encode());
            if let Some(payload) = payload
                && let Some(shared) = backlog.pop_shared(count)
            {
                *payload = shared;
            } else {
                backlog.pop_into(count, &mut self.output);
            }
            backlog.moved = now;
            self.backlog_bytes -= count;
        }
        let is_done = backlog.len() == 0;
        let Some(entry) = self.stream_mut(stream) else { return false };
        if !is_done {
            entry.backlog = Some(backlog);
            if entry.send.available() > 0 {
                self.defer(stream);
            }
            return false;
        }
        entry.finishing && self.send_fin(stream)
    }

    /// Puts FIN into the output. Returns true if both sides are closed then.
    fn send_fin(&mut self, stream: StreamKey) -> bool {
        let Some(entry) = self.stream_mut(stream) else { return false };
        let was_unacked = entry.state == StreamState::SynSent;
        entry.state = entry.state.after_local_fin();
        let (id, state) = (entry.id, entry.state);
        self.control(Kind::WindowUpdate, Flags::FIN, id.0, 0);
        if state == StreamState::LocalClosed {
            self.start_close_timer(stream);
        }
        if was_unacked {
            let Self { opens, streams, .. } = self;
            opens.prune(|key| super::waits_for_ack(streams, key));
        }
        state == StreamState::Closed
    }

    fn start_close_timer(&mut self, stream: StreamKey) {
        let Some(timeout) = self.config.stream_close_timeout else { return };
        let Self { closes, streams, clock, .. } = self;
        closes.push(*clock + timeout, stream, streams.len(), |key| waits_for_fin(streams, key));
    }
}

/// Extra methods of a [`Session`] that interleave large writes, so that the streams send one frame each in round-robin
/// order.
pub trait BatchingExt {
    /// From now on, a write puts at most [one frame](Self::frame_bytes_max) into the output, however much the peer has
    /// granted. The rest waits in the stream's backlog for [`send_deferred`](Self::send_deferred).
    fn defer_large_writes(&mut self);

    /// Returns the number of bytes that a stream may send in one round-robin turn. It adapts to the speed of the
    /// connection's [writes](super::writes::WritesExt::after_write).
    fn frame_bytes_max(&self) -> usize;

    /// Returns true if more data may be added to the output for the next write to the connection. `unwritten` is the
    /// number of bytes that the caller has taken from the output and not yet written.
    fn has_room(&self, unwritten: usize) -> bool;

    /// Returns false if [`send_deferred`](Self::send_deferred) certainly has nothing to send.
    fn has_deferred(&self) -> bool;

    /// Adds a stream to the round-robin queue of [`send_deferred`](Self::send_deferred). A caller that buffers a
    /// stream's output itself calls this once, to be told when that stream may send.
    fn defer(&mut self, stream: StreamKey);

    /// Sends one frame from the backlog of the next stream in the round-robin queue, and returns that stream. The
    /// stream may have had no backlog, or may no longer exist.
    ///
    /// If `payload` is given, a large shared payload is stored there instead of being copied into the output. The
    /// embedder must send it directly after the output, before the session adds any further output.
    fn send_deferred(&mut self, payload: Option<&mut Bytes>) -> Option<StreamKey>;
}

impl<T> BatchingExt for Session<T> {
    fn defer_large_writes(&mut self) {
        self.defers_large_writes = true;
    }

    #[inline]
    fn frame_bytes_max(&self) -> usize {
        self.batch().bytes().min(INITIAL_WINDOW_BYTES as usize)
    }

    #[inline]
    fn has_room(&self, unwritten: usize) -> bool {
        unwritten + self.output.len() < self.batch().output_limit()
    }

    #[inline]
    fn has_deferred(&self) -> bool {
        self.transfers.as_ref().is_some_and(|transfers| !transfers.deferred.is_empty())
    }

    fn defer(&mut self, stream: StreamKey) {
        let Self { transfers, streams, .. } = self;
        if let Some(transfers) = transfers.as_mut().filter(|it| it.deferred.len() > 2 * streams.len() + FORGET_FROM) {
            transfers.deferred.retain(|key| live(streams, *key).is_some());
        }
        self.transfers().deferred.push_back(stream);
    }

    fn send_deferred(&mut self, payload: Option<&mut Bytes>) -> Option<StreamKey> {
        let key = self.transfers.as_mut()?.deferred.pop_front()?;
        if self.drain_backlog(key, payload) {
            self.remove(key);
        }
        Some(key)
    }
}

#[expect(clippy::expect_used, reason = "cannot fail, as its text says")]
#[inline]
fn data_header(stream: StreamId, length: usize) -> Header {
    let length = u32::try_from(length).expect("a send window is a u32, so what it allows is");
    Header { kind: Kind::Data, flags: Flags::NONE, stream: stream.0, length }
}
