//! Turns received frames into events.

use super::in_place::LARGE_FRAME_BYTES;
use super::{PingId, Session, StreamKey, live};
use crate::error::SessionError;
use crate::frame::{Flags, HEADER_BYTES, Header, Kind};
use crate::stream::{Flag, ReadMode, StreamId, StreamState, Violation, on_flag};
use crate::{config::Code, session::send::BatchingExt as _};
use std::time::{Duration, Instant};

/// Event of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event<'i> {
    /// The peer started a stream, which is acknowledged already.
    Opened(StreamKey),
    /// The peer acknowledged a stream that this side started.
    Acked(StreamKey),
    /// Bytes of a stream: a data frame, or the part of one that has arrived. Report them with [`Session::consumed`] when they are
    /// used up; otherwise the peer's window stays closed.
    Data {
        /// The stream on which the data has arrived.
        stream: StreamKey,
        /// The bytes, never empty.
        bytes: &'i [u8],
        /// More of the same frame will follow. In HashiCorp's implementation, readers see a frame only once it is complete.
        more: bool,
    },
    /// A blocked stream can be written to again: its backlog is empty, and its send window is open.
    Writable(StreamKey),
    /// The peer will send nothing more on this stream. If this side has finished too, the key is valid until the next call of
    /// [`Session::receive`], which frees the stream.
    Finished(StreamKey),
    /// The peer reset the stream: nothing can be sent or received any more. [`Session::release`] it.
    Reset(StreamKey),
    /// The peer takes no more streams; those in flight go on. (Other codes are [`SessionError::GoAway`].)
    GoAway(Code),
    /// The peer answered a ping.
    Pong {
        /// ID that [`Session::ping`] returned.
        id: PingId,
        /// Time from the ping to its answer.
        rtt: Duration,
    },
}

/// Flags that change a known stream's state. Most frames have none of these flags.
const STATE_FLAGS: Flags = Flags(Flags::ACK.0 | Flags::FIN.0 | Flags::RST.0);

/// Version, type and flags of a ping that asks for a pong.
const PING_REQUEST: [u8; 4] = [0, Kind::Ping as u8, 0, Flags::SYN.0.to_be_bytes()[1]];

/// The data frame that is being received.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Body {
    /// Bytes of the frame that have not arrived yet.
    pub(super) remaining: u32,
    /// Stream of the frame; `None` if its data is dropped. Stays set until the frame's last part has been handled.
    pub(super) stream: Option<StreamKey>,
}

impl Body {
    pub(super) fn is_empty(&self) -> bool {
        self.remaining == 0
    }

    pub(super) fn remaining(&self) -> usize {
        self.remaining as usize
    }
}

/// The events of the current frame that have not been returned yet. They are returned in the order of the fields, and
/// `finished` only after the frame's data.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pending {
    stream: Option<StreamKey>,
    opened: bool,
    acked: bool,
    writable: bool,
    reset: bool,
    finished: bool,
}

impl Pending {
    fn is_empty(&self) -> bool {
        !(self.opened || self.acked || self.writable || self.reset || self.finished)
    }

    #[inline]
    fn next(&mut self, data_is_through: bool) -> Option<Event<'static>> {
        let stream = self.stream?;
        let event = if std::mem::take(&mut self.opened) {
            Event::Opened(stream)
        } else if std::mem::take(&mut self.acked) {
            Event::Acked(stream)
        } else if std::mem::take(&mut self.writable) {
            Event::Writable(stream)
        } else if std::mem::take(&mut self.reset) {
            Event::Reset(stream)
        } else if data_is_through && std::mem::take(&mut self.finished) {
            Event::Finished(stream)
        } else {
            if data_is_through {
                self.stream = None;
            }
            return None;
        };
        Some(event)
    }
}

impl<T: Default> Session<T> {
    /// Parses received bytes and returns the next event, with `input` advanced past the used bytes; `None` when the input is used
    /// up. Call it until then, also after the last byte: an event may be waiting that needs no further input.
    ///
    /// Data is returned as it arrives, borrowed from `input`. Only an incomplete header is buffered.
    ///
    /// # Errors
    /// The session is over, see [`SessionError`]; the rest of the input is ignored.
    pub fn receive<'i>(&mut self, input: &mut &'i [u8], now: Instant) -> Result<Option<Event<'i>>, SessionError> {
        self.receive_with(input, now, T::default)
    }
}

impl<T> Session<T> {
    /// As [`receive`](Session::receive), with `make` for the data of streams that the peer starts.
    ///
    /// # Errors
    /// The same as for [`receive`](Session::receive).
    pub fn receive_with<'i>(
        &mut self,
        input: &mut &'i [u8],
        now: Instant,
        mut make: impl FnMut() -> T,
    ) -> Result<Option<Event<'i>>, SessionError> {
        self.clock = now;
        if !input.is_empty() && !self.is_ping_of_deaf_peer(input) {
            self.last_input = now;
        }
        if let Some(key) = self.closed_by_both.take() {
            self.remove(key);
        }
        if let Some(error) = self.over {
            return Err(error);
        }
        loop {
            if let Some(event) = self.next_pending() {
                return Ok(Some(event));
            }
            if self.body.remaining > 0 {
                if input.is_empty() {
                    return Ok(None);
                }
                if let Some(event) = self.next_piece(input) {
                    return Ok(Some(event));
                }
                continue;
            }
            self.end_body();
            let Some(header) = self.next_header(input)? else { return Ok(None) };
            if let Some(event) = self.on_header(header, now, &mut make)? {
                return Ok(Some(event));
            }
        }
    }

    /// Reports that the embedder has consumed `bytes` of [`Event::Data`].
    ///
    /// As in HashiCorp's implementation, a window update is sent only if it grants at least half the window, and never
    /// while a data frame of the stream is still arriving.
    pub fn consumed(&mut self, stream: StreamKey, bytes: usize) {
        let Some(entry) = self.stream_mut(stream) else { return };
        let read = bytes.min(entry.recv.held() as usize) as u32;
        entry.recv.consumed(bytes);
        self.unread_bytes = self.unread_bytes.saturating_sub(read);
        if self.body.stream != Some(stream) {
            self.grant_if_due(stream);
        }
    }

    /// Lets the peer send `bytes` beyond the stream's window, once. The window has its configured size again when they have arrived.
    pub(super) fn grant_ahead(&mut self, stream: StreamKey, bytes: u32) {
        let Some(entry) = self.stream_mut(stream).filter(|entry| entry.state.can_receive()) else { return };
        if entry.recv.grant_ahead(bytes) {
            let id = entry.id;
            self.control(Kind::WindowUpdate, Flags::NONE, id.0, bytes);
        }
    }

    #[inline]
    fn next_pending(&mut self) -> Option<Event<'static>> {
        let event = self.pending.next(self.body.remaining == 0)?;
        match event {
            Event::Opened(key)
            | Event::Acked(key)
            | Event::Writable(key)
            | Event::Finished(key)
            | Event::Reset(key) => {
                // If the application has removed the stream since this frame began, drop the stream's remaining events.
                let Some(stream) = live(&self.streams, key) else {
                    self.pending = Pending::default();
                    return None;
                };
                if stream.state == StreamState::Closed && matches!(event, Event::Finished(_)) {
                    self.closed_by_both = Some(key);
                }
            }
            Event::Data { .. } | Event::GoAway(_) | Event::Pong { .. } => {}
        }
        Some(event)
    }

    #[inline]
    fn next_piece<'i>(&mut self, input: &mut &'i [u8]) -> Option<Event<'i>> {
        let wanted = usize::try_from(self.body.remaining).unwrap_or(usize::MAX);
        let (bytes, rest) = input.split_at(wanted.min(input.len()));
        *input = rest;
        self.body.remaining -= bytes.len() as u32; // at most `remaining`, so it fits
        let stream = self.body.stream.filter(|key| live(&self.streams, *key).is_some())?;
        let more = self.body.remaining > 0;
        if more {
            self.confirm_reading(stream);
        }
        Some(Event::Data { stream, bytes, more })
    }

    /// Ends a data frame after its last part has been handled, and sends the stream's window update if one is due.
    #[inline]
    fn end_body(&mut self) {
        if let Some(stream) = self.body.stream.take() {
            self.grant_if_due(stream);
        }
    }

    #[inline]
    fn grant_if_due(&mut self, stream: StreamKey) {
        let entry = self.streams.get_mut(stream.slot as usize).filter(|entry| entry.generation == stream.generation);
        let Some(entry) =
            entry.filter(|entry| entry.state.can_receive() && entry.reading != ReadMode::ReplyWithinWindow)
        else {
            return;
        };
        if let Some(delta) = entry.recv.update_due(self.windows.size(entry.id.0, self.config.window())) {
            let id = entry.id;
            self.control(Kind::WindowUpdate, Flags::NONE, id.0, delta);
        }
    }

    #[inline]
    fn next_header(&mut self, input: &mut &[u8]) -> Result<Option<Header>, SessionError> {
        let decoded = match input.split_first_chunk::<HEADER_BYTES>() {
            Some((header, rest)) if self.partial_len == 0 => {
                *input = rest;
                Header::decode(header)
            }
            _ => {
                let have = usize::from(self.partial_len);
                let (bytes, rest) = input.split_at(input.len().min(HEADER_BYTES - have));
                self.partial[have..have + bytes.len()].copy_from_slice(bytes);
                *input = rest;
                self.partial_len += bytes.len() as u8; // at most 12
                if usize::from(self.partial_len) < HEADER_BYTES {
                    return Ok(None);
                }
                self.partial_len = 0;
                Header::decode(&self.partial)
            }
        };
        decoded.map(Some).map_err(|error| self.end(error.into()))
    }

    #[inline]
    fn on_header(
        &mut self,
        header: Header,
        now: Instant,
        make: &mut impl FnMut() -> T,
    ) -> Result<Option<Event<'static>>, SessionError> {
        self.is_frame_large = header.kind == Kind::Data && header.length >= LARGE_FRAME_BYTES;
        match header.kind {
            Kind::Data | Kind::WindowUpdate => self.on_stream_frame(header, make).map(|()| None),
            Kind::Ping => Ok(self.on_ping(header, now)),
            Kind::GoAway => match Code::from_wire(header.length) {
                Code::Normal => {
                    self.remote_gone = true;
                    self.remote_drained |= header.flags.contains(Flags::DRAINED);
                    Ok(Some(Event::GoAway(Code::Normal)))
                }
                code => Err(self.end(SessionError::GoAway(code))),
            },
        }
    }

    /// Returns true if the input is only a ping, from a peer that has sent nothing since this side's last ping.
    ///
    /// Such a peer may not be receiving anything, because packets can be lost in one direction only. Its keepalive
    /// pings must not keep that broken connection open.
    fn is_ping_of_deaf_peer(&self, input: &[u8]) -> bool {
        self.pings.last().is_some_and(|(_, sent)| self.last_input < *sent)
            && self.body.is_empty()
            && input.len() == HEADER_BYTES
            && input.starts_with(&PING_REQUEST)
    }

    fn on_ping(&mut self, header: Header, now: Instant) -> Option<Event<'static>> {
        if header.flags.contains(Flags::SYN) {
            self.control(Kind::Ping, Flags::ACK | self.extension.of_pong(header.flags), 0, header.length);
            if self.last_input == now {
                self.expect_next_ping(now);
            }
            return None;
        }
        let id = PingId(header.length);
        self.has_pong = true;
        self.extension.on_pong(header.flags);
        self.on_keepalive_pong(id, now);
        let place = self.pings.iter().position(|(asked, _)| *asked == id)?;
        let (_, sent) = self.pings.remove(place);
        Some(Event::Pong { id, rtt: self.measure_round_trip(sent, now) })
    }

    fn on_stream_frame(&mut self, mut header: Header, make: &mut impl FnMut() -> T) -> Result<(), SessionError> {
        if header.flags == Flags::CANCEL {
            header.flags = Flags::RST;
        }
        let is_data = header.kind == Kind::Data;
        self.body = Body { remaining: if is_data { header.length } else { 0 }, stream: None };
        if header.flags.contains(Flags::SYN) && !self.accept(StreamId(header.stream), make)? {
            return Ok(());
        }
        // Frames for an unknown stream are ignored. They may have been in flight when this side reset the stream.
        let Some(&slot) = self.ids.get(&header.stream) else { return Ok(()) };
        let Some(stream) = self.streams.get(slot as usize) else { return Ok(()) };
        let key = StreamKey { slot, generation: stream.generation };
        let could_receive = stream.state.can_receive();
        if header.flags.intersects(STATE_FLAGS) && self.apply_flags(key, header.flags)? == StreamState::Reset {
            return Ok(());
        }
        if !is_data {
            self.on_grant(key, header.length);
        } else if header.length > 0 {
            self.take_window(key, header.length)?;
            self.unread_bytes = self.unread_bytes.saturating_add(header.length);
            // Data after the peer's own FIN counts against the window and is dropped.
            self.body.stream = could_receive.then_some(key);
        }
        Ok(())
    }

    /// Accepts a stream that the peer starts. Returns false if the stream was refused and the session goes on.
    fn accept(&mut self, id: StreamId, make: &mut impl FnMut() -> T) -> Result<bool, SessionError> {
        let is_open = self.ids.contains_key(&id.0);
        if !self.local_gone && is_open {
            return Err(self.end(SessionError::DuplicateStream(id)));
        }
        if self.local_gone || self.streams.len() >= self.config.streams_max as usize {
            self.control(Kind::WindowUpdate, Flags::RST, id.0, 0);
            // HashiCorp's implementation still looks up the ID after its own go-away: the frame goes to an open stream of that
            // ID, and is dropped if there is none.
            return Ok(is_open);
        }
        let key = self.insert(id, StreamState::SynReceived, make());
        self.announce(id, Flags::ACK, self.config.window());
        if let Some(stream) = self.stream_mut(key) {
            stream.state = StreamState::Established;
        }
        self.pending = Pending { stream: Some(key), opened: true, ..Pending::default() };
        Ok(true)
    }

    /// Applies all flags but SYN, and queues their events.
    fn apply_flags(&mut self, key: StreamKey, flags: Flags) -> Result<StreamState, SessionError> {
        let mut pending = if self.pending.stream == Some(key) { self.pending } else { Pending::default() };
        pending.stream = Some(key);
        for flag in [Flag::Ack, Flag::Fin, Flag::Rst] {
            if !flags.contains(flag.bit()) {
                continue;
            }
            match (self.apply(key, flag)?, flag) {
                (_, Flag::Ack) => pending.acked = self.acknowledge(key),
                (_, Flag::Fin) => pending.finished = true,
                (_, Flag::Rst) => (pending.reset, pending.finished) = (true, false),
                (_, Flag::Syn) => {}
            }
        }
        self.pending = pending;
        let state = self.stream(key).map_or(StreamState::Closed, |stream| stream.state);
        if matches!(state, StreamState::Closed | StreamState::Reset) {
            self.unlink(key);
        }
        Ok(state)
    }

    fn apply(&mut self, key: StreamKey, flag: Flag) -> Result<StreamState, SessionError> {
        let Some(stream) = self.stream_mut(key) else { return Ok(StreamState::Closed) };
        match on_flag(stream.state, flag) {
            Ok(next) => {
                stream.state = next;
                Ok(next)
            }
            Err(violation) => {
                let stream = stream.id;
                Err(self.end(flag_error(stream, violation)))
            }
        }
    }

    /// Records the peer's acknowledgement of a stream. Returns false if it is not the first.
    fn acknowledge(&mut self, key: StreamKey) -> bool {
        let first = self.stream_mut(key).is_some_and(|stream| std::mem::take(&mut stream.unacked));
        self.unacked -= u32::from(first);
        self.observe_acknowledgement(key);
        let Self { opens, streams, .. } = self;
        opens.prune(|key| super::waits_for_ack(streams, key));
        first
    }

    /// Adds `delta` bytes to a stream's send window, and sends its backlog as far as that allows.
    fn on_grant(&mut self, key: StreamKey, delta: u32) {
        let defers = self.defers_large_writes;
        let Some(stream) = self.stream_mut(key) else { return };
        let was_blocked = stream.backlog.is_some() || stream.send.available() == 0;
        let had_window = stream.send.available() > 0;
        stream.send.grant(delta);
        if defers && stream.backlog.is_some() {
            // Queue the stream for round-robin sending only if this update reopens its window. A stream with unsent data and an open window
            // is in that queue already.
            if !had_window && delta > 0 {
                self.defer(key);
            }
            return;
        }
        if self.drain_backlog(key, None) {
            if self.pending.is_empty() {
                self.remove(key);
            } else {
                // The peer's FIN came with the same frame, and its event is still pending.
                self.unlink(key);
                self.closed_by_both = Some(key);
            }
            return;
        }
        if was_blocked && self.send_window(key) > 0 {
            self.pending.stream = Some(key);
            self.pending.writable = true;
        }
    }

    fn take_window(&mut self, key: StreamKey, length: u32) -> Result<(), SessionError> {
        let Some(stream) = self.stream_mut(key) else { return Ok(()) };
        let id = stream.id;
        stream.recv.take(length).map_err(|exceeded| {
            self.end(SessionError::WindowExceeded { stream: id, sent: length, granted: exceeded.granted })
        })
    }

    /// Ends the session with `error`, unless it has ended before. Nothing is sent: HashiCorp's implementation queues a go-away,
    /// but closes before it is written.
    pub(super) fn end(&mut self, error: SessionError) -> SessionError {
        *self.over.get_or_insert(error)
    }
}

fn flag_error(stream: StreamId, violation: Violation) -> SessionError {
    SessionError::Flag { stream, violation }
}
