//! Frames of the client, and what each does to the connection.
//!
//! Source: RFC 9113, 3.4, 5 and 6.
use std::{mem::take, time::Instant};

use http::{HeaderMap, StatusCode};

use super::{
    Event, NewRequest, PartialBlock, ReceiveWindow, SHUTDOWN_PING, Sender, ServerTable, Session, Shutdown, Stream,
    flow::first_window,
};
use crate::http2::{
    frame::{self, BlockStart, ErrorCode, Frame, PAYLOAD_BYTES_MAX, U31_MAX, Violation, flag, kind, setting},
    hpack,
    limits::{
        DECODED_BYTES_PER_RECEIVE, HEADER_BLOCK_BYTES_MAX, LARGE_HEADERS_BYTES_MAX, SMALL_HEADERS_BYTES,
        WASTED_FRAMES_PER_PING,
    },
    request::{BLOCK_TOO_LARGE, HeaderList, Rejection},
};

type Events<'a> = dyn FnMut(Event<'_>) + 'a;

const WINDOW_OVERFLOW: Violation = Violation::new(ErrorCode::FlowControl, "a window exceeds its maximum");
const IDLE_STREAM: Violation = Violation::protocol("a frame names a stream that was never opened");

/// Streams whose windows are adjusted for the cost of one wasted frame.
const STREAMS_PER_WASTED_FRAME: usize = 64;

impl Session {
    /// Handles bytes of the client, which may end anywhere, and returns how many it has taken. That is fewer than all only after much
    /// work; the caller lets others run, and passes the rest again.
    ///
    /// # Errors
    /// The client has caused a connection error. The output has a `GOAWAY`, and the session must not be used further.
    pub fn receive(&mut self, bytes: &[u8], now: Instant, events: &mut Events<'_>) -> Result<usize, Violation> {
        self.liveness.received(now);
        self.flood.advance(now);
        self.decoded_bytes = 0;
        let rest = self.frames(bytes, now, events).inspect_err(|error| self.go_away(error.code, error.reason))?;
        Ok(bytes.len() - rest.len())
    }

    fn frames<'b>(&mut self, bytes: &'b [u8], now: Instant, events: &mut Events<'_>) -> Result<&'b [u8], Violation> {
        let (start, mut bytes) = bytes.split_at(self.preface.len().min(bytes.len()));
        self.preface = self.preface.strip_prefix(start).ok_or(Violation::protocol("the preface is not HTTP/2's"))?;
        while !bytes.is_empty() && self.decoded_bytes < DECODED_BYTES_PER_RECEIVE {
            if self.partial_frame.is_empty()
                && let Some((frame, rest)) = frame::decode(bytes)?
            {
                self.frame(frame, now, events)?;
                bytes = rest;
                continue;
            }
            let mut partial = take(&mut self.partial_frame);
            let (part, rest) = bytes.split_at((frame::length(&partial) - partial.len()).min(bytes.len()));
            partial.extend_from_slice(part);
            bytes = rest;
            match frame::decode(&partial)? {
                Some((frame, _)) => self.frame(frame, now, events)?,
                None => self.partial_frame = partial,
            }
        }
        Ok(bytes)
    }

    fn frame(&mut self, frame: Frame<'_>, now: Instant, events: &mut Events<'_>) -> Result<(), Violation> {
        if let Some(block) = self.partial_block.take() {
            return self.continuation(block, frame, events);
        }
        match frame {
            Frame::Settings(settings) => self.settings(settings),
            _ if !self.has_settings => Err(Violation::protocol("the first frame is not SETTINGS")),
            Frame::Headers { start, fragment, ends_block: true } => self.block(start, fragment, events),
            Frame::Headers { start, fragment, ends_block: false } => {
                self.partial_block = Some(Box::new(PartialBlock { start, bytes: fragment.to_vec() }));
                Ok(())
            }
            Frame::Continuation { .. } => Err(Violation::protocol("CONTINUATION follows no HEADERS")),
            Frame::Data { stream, bytes, flow_bytes, ends_stream } => {
                self.data(stream, bytes, flow_bytes, ends_stream, events)
            }
            Frame::Reset { stream } => self.reset(stream, events),
            Frame::WindowUpdate { stream: 0, increment } => self.connection_window_update(increment),
            Frame::WindowUpdate { stream, increment } => self.stream_window_update(stream, increment, events),
            Frame::Ping(payload) => self.ping(payload, now),
            // The client acknowledges the ping after every request that it sent before it saw the first `GOAWAY`.
            Frame::PingAck(SHUTDOWN_PING) if self.shutdown == Shutdown::Announced => {
                self.go_away(ErrorCode::NoError, "");
                Ok(())
            }
            Frame::GoAway { is_error: true } => Err(Violation::new(ErrorCode::NoError, "the client reported an error")),
            Frame::GoAway { is_error: false } => {
                self.client_goes_away = true;
                self.flood.waste(1)
            }
            // An idle stream must not be reset, so its error closes the connection.
            Frame::Priority { stream, error: Some(code) } if self.is_idle(stream) => {
                Err(Violation::new(code, "a PRIORITY frame is invalid"))
            }
            Frame::Priority { stream, error: Some(code) } => self.stream_error(stream, code, events),
            Frame::Priority { .. } | Frame::PingAck(_) | Frame::SettingsAck | Frame::Unknown => self.flood.waste(1),
        }
    }

    fn ping(&mut self, payload: [u8; 8], now: Instant) -> Result<(), Violation> {
        if !self.liveness.has_sent_since_ping() {
            self.flood.waste(WASTED_FRAMES_PER_PING).map_err(|_| Violation::TOO_MANY_PINGS)?;
        }
        self.liveness.ping(payload, self.settings.client_ping_min(!self.streams.is_empty()), now, &mut self.output)
    }

    fn continuation(
        &mut self,
        mut block: Box<PartialBlock>,
        frame: Frame<'_>,
        events: &mut Events<'_>,
    ) -> Result<(), Violation> {
        let (fragment, ends_block) = match frame {
            Frame::Continuation { stream, fragment, ends_block } if stream == block.start.stream => {
                (fragment, ends_block)
            }
            _ => return Err(Violation::protocol("another frame interrupts a header block")),
        };
        if block.bytes.len() + fragment.len() > HEADER_BLOCK_BYTES_MAX {
            return Err(BLOCK_TOO_LARGE);
        }
        block.bytes.extend_from_slice(fragment);
        if ends_block {
            return self.block(block.start, &block.bytes, events);
        }
        self.partial_block = Some(block);
        self.flood.waste(usize::from(fragment.is_empty()))
    }

    /// Handles a whole header block. It is decoded whatever becomes of its stream, because it changes the dynamic table.
    fn block(&mut self, start: BlockStart, block: &[u8], events: &mut Events<'_>) -> Result<(), Violation> {
        let id = start.stream;
        if id.is_multiple_of(2) {
            return Err(Violation::protocol("a client's stream has an even identifier"));
        }
        let mut list = HeaderList::default();
        self.decoder.decode(block, &mut |name, value| list.push(name, value))?;
        self.decoded_bytes += list.bytes();
        if id > self.last_stream {
            self.last_stream = id;
            return self.open(start, list, events);
        }
        match self.streams.get(&id) {
            Some(stream) if !stream.is_receiving => self.stream_error(id, ErrorCode::StreamClosed, events),
            // gRPC has no request trailers, so their fields are dropped.
            Some(_) if start.ends_stream && !start.depends_on_itself && list.is_valid_as_trailers() => {
                self.data(id, &[], 0, true, events)
            }
            Some(_) => self.stream_error(id, ErrorCode::Protocol, events),
            None if self.recent_resets.contains(&id) => self.flood.waste(1),
            None if id == self.last_stream => {
                Err(Violation::new(ErrorCode::StreamClosed, "HEADERS on a closed stream"))
            }
            None => Err(Violation::protocol("stream identifiers do not increase")),
        }
    }

    fn open(&mut self, start: BlockStart, list: HeaderList, events: &mut Events<'_>) -> Result<(), Violation> {
        let BlockStart { stream: id, ends_stream, depends_on_itself } = start;
        let (expected_bytes, large_header_bytes) =
            (list.content_length(), list.bytes().saturating_sub(SMALL_HEADERS_BYTES));
        if self.streams.len() >= self.settings.streams_max() as usize
            || self.large_header_bytes + large_header_bytes > LARGE_HEADERS_BYTES_MAX
            || matches!(self.shutdown, Shutdown::Final { .. })
        {
            return self.stream_error(id, ErrorCode::RefusedStream, events);
        }
        let lacks_body = ends_stream && expected_bytes.is_some_and(|bytes| bytes > 0);
        let fits = list.bytes() <= self.settings.header_bytes_max as usize;
        let head = match list.into_head().and_then(|head| fits.then_some(head).ok_or(Rejection::TooLarge)) {
            Ok(head) if !depends_on_itself && !lacks_body => head,
            Ok(_) | Err(Rejection::Malformed) => return self.stream_error(id, ErrorCode::Protocol, events),
            Err(Rejection::TooLarge) => {
                self.put_block(id, Some(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE), &HeaderMap::new(), true);
                return if ends_stream {
                    self.flood.waste(1)
                } else {
                    self.stream_error(id, ErrorCode::NoError, events)
                };
            }
        };
        let stream = Stream {
            request: Some(Box::new(NewRequest { stream: id, head, body: Vec::new(), is_complete: ends_stream })),
            send_window: self.initial_send_window.into(),
            sender: Sender::Idle,
            receive_window: ReceiveWindow::new(first_window(&self.settings)),
            last_read: 0,
            is_receiving: !ends_stream,
            expected_bytes,
            large_header_bytes,
        };
        self.large_header_bytes += large_header_bytes;
        self.streams.insert(id, stream);
        self.new_requests.push_back(id);
        Ok(())
    }

    fn data(
        &mut self,
        id: u32,
        bytes: &[u8],
        flow_bytes: u32,
        is_last: bool,
        events: &mut Events<'_>,
    ) -> Result<(), Violation> {
        if self.is_idle(id) {
            return Err(IDLE_STREAM);
        }
        // The frame counts for the connection's window even if its stream rejects it.
        let exceeded = Violation::new(ErrorCode::FlowControl, "data exceeds the connection's window");
        self.receive_window.available = self.receive_window.available.checked_sub(flow_bytes).ok_or(exceeded)?;
        self.flood.waste(usize::from(bytes.is_empty() && !is_last))?;
        match self.streams.get_mut(&id) {
            Some(stream) => match stream.accept(bytes.len() as u32, flow_bytes, is_last) {
                Ok(()) => {
                    self.receive_window.unread += bytes.len() as u32;
                    if !is_last {
                        // Padding uses up the window, and no reader releases it.
                        let size = first_window(&self.settings);
                        stream.receive_window.reopen(id, size, size, &mut self.output);
                    }
                    match &mut stream.request {
                        Some(request) => {
                            request.body.extend_from_slice(bytes);
                            request.is_complete = is_last;
                        }
                        None => events(Event::Data { stream: id, bytes, is_last }),
                    }
                }
                Err(code) => self.stream_error(id, code, events)?,
            },
            None if self.recent_resets.contains(&id) => {}
            // This is no flood: the server may have refused more calls with data under way than it remembers.
            None => self.put_reset(id, ErrorCode::StreamClosed),
        }
        for id in self.streams_to_shed() {
            self.stream_error(id, ErrorCode::EnhanceYourCalm, events)?;
        }
        self.release_connection(0);
        Ok(())
    }

    fn reset(&mut self, id: u32, events: &mut Events<'_>) -> Result<(), Violation> {
        match self.remove(id) {
            Some(stream) if stream.request.is_some() => return self.flood.reset_pending(),
            Some(_) => events(Event::Reset { stream: id }),
            None if self.is_idle(id) => return Err(IDLE_STREAM),
            None => {}
        }
        Ok(())
    }

    fn settings(&mut self, settings: &[[u8; 6]]) -> Result<(), Violation> {
        self.has_settings = true;
        self.flood.waste(1)?;
        let mut initial_window = self.initial_send_window;
        for &[high, low, value @ ..] in settings {
            match (u16::from_be_bytes([high, low]), u32::from_be_bytes(value)) {
                (setting::HEADER_TABLE_SIZE, bytes)
                    if (bytes as usize) < hpack::TABLE_BYTES && self.server_table == ServerTable::Initial =>
                {
                    self.server_table = ServerTable::MustShrink;
                }
                (setting::ENABLE_PUSH, 2..) => return Err(Violation::protocol("SETTINGS_ENABLE_PUSH is invalid")),
                (setting::INITIAL_WINDOW_SIZE, bytes) if bytes > U31_MAX => return Err(WINDOW_OVERFLOW),
                (setting::INITIAL_WINDOW_SIZE, bytes) => initial_window = bytes,
                (setting::MAX_FRAME_SIZE, bytes) if !(PAYLOAD_BYTES_MAX..1 << 24).contains(&(bytes as usize)) => {
                    return Err(Violation::protocol("SETTINGS_MAX_FRAME_SIZE is invalid"));
                }
                _ => {}
            }
        }
        self.set_initial_send_window(initial_window)?;
        frame::put(&mut self.output, kind::SETTINGS, flag::ACK, 0, &[]);
        Ok(())
    }

    /// Changes the windows of all open streams by the difference to the previous initial size.
    fn set_initial_send_window(&mut self, bytes: u32) -> Result<(), Violation> {
        let change = i64::from(bytes) - i64::from(self.initial_send_window);
        if change == 0 {
            return Ok(());
        }
        self.initial_send_window = bytes;
        self.flood.waste(self.streams.len() / STREAMS_PER_WASTED_FRAME)?;
        let queued = self.senders.len();
        for (id, stream) in &mut self.streams {
            stream.send_window += change;
            if stream.send_window > U31_MAX.into() {
                return Err(WINDOW_OVERFLOW);
            }
            stream.unblock(*id, &mut self.senders);
        }
        // The map's order is random, and older streams go first.
        self.senders.make_contiguous()[queued..].sort_unstable();
        Ok(())
    }

    fn connection_window_update(&mut self, increment: u32) -> Result<(), Violation> {
        if increment == 0 {
            return Err(Violation::protocol("a window update is zero"));
        }
        self.send_window = Some(self.send_window + increment).filter(|sum| *sum <= U31_MAX).ok_or(WINDOW_OVERFLOW)?;
        Ok(())
    }

    fn stream_window_update(&mut self, id: u32, increment: u32, events: &mut Events<'_>) -> Result<(), Violation> {
        let Some(stream) = self.streams.get_mut(&id) else {
            return if self.is_idle(id) { Err(IDLE_STREAM) } else { Ok(()) };
        };
        stream.send_window += i64::from(increment);
        if increment == 0 {
            self.stream_error(id, ErrorCode::Protocol, events)
        } else if stream.send_window > U31_MAX.into() {
            self.stream_error(id, ErrorCode::FlowControl, events)
        } else {
            stream.unblock(id, &mut self.senders);
            Ok(())
        }
    }

    /// Resets a stream because of a frame of the client.
    fn stream_error(&mut self, id: u32, code: ErrorCode, events: &mut Events<'_>) -> Result<(), Violation> {
        if self.remove(id).is_some_and(|stream| stream.request.is_none()) {
            events(Event::Reset { stream: id });
        }
        self.put_reset(id, code);
        self.flood.waste(1)
    }

    /// Returns true for a stream that nobody has opened. The server opens none, so that includes all even identifiers.
    fn is_idle(&self, id: u32) -> bool {
        id > self.last_stream || id.is_multiple_of(2)
    }
}

impl Stream {
    /// Accounts for a `DATA` frame. The error is the code of the stream error that the frame causes.
    fn accept(&mut self, data_bytes: u32, flow_bytes: u32, is_last: bool) -> Result<(), ErrorCode> {
        if !self.is_receiving {
            return Err(ErrorCode::StreamClosed);
        }
        let window = &mut self.receive_window;
        window.available = window.available.checked_sub(flow_bytes).ok_or(ErrorCode::FlowControl)?;
        if let Some(expected) = &mut self.expected_bytes {
            let rest = expected.checked_sub(data_bytes.into());
            *expected = rest.filter(|rest| !is_last || *rest == 0).ok_or(ErrorCode::Protocol)?;
        }
        window.unread += data_bytes;
        self.is_receiving = !is_last;
        Ok(())
    }
}
