//! Handles each frame that the client sends, and applies it to the state of the connection and its streams.
//!
//! Source: RFC 9113, 3.4, 5 and 6.
use std::{mem::take, time::Instant};

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use proconsul_http2::{Chunks, PeerSettings};
use proconsul_layers::internal::RequestMemory;

use super::{Event, NewRequest, PartialBlock, Pressure, ReceiveWindow, SHUTDOWN_PING, Session, Shutdown, Stream};
use crate::http2::{
    frame::{self, BlockStart, ErrorCode, Frame, PAYLOAD_BYTES_MAX, Violation, flag, kind},
    limits::{
        DECODED_BYTES_PER_RECEIVE, HEADER_BLOCK_BYTES_MAX, LARGE_HEADERS_BYTES_MAX, SMALL_HEADERS_BYTES,
        WASTED_FRAMES_PER_PING,
    },
    request::{HeaderList, Rejection},
};

type Events<'a> = dyn FnMut(Event<'_>) + 'a;

/// A new initial window size makes the server adjust every open stream. Each group of this many streams counts as one
/// frame towards the client's flood limit.
const STREAMS_PER_WASTED_FRAME: usize = 64;

impl Session {
    /// Processes bytes from the client, and returns how many of them it has consumed. The bytes need not end at a frame
    /// boundary.
    ///
    /// It consumes fewer than all only after it has decoded many headers. The caller should then yield, and pass the
    /// rest again.
    ///
    /// # Errors
    /// The client has caused a connection error. The output has a `GOAWAY`, and the session must not be used further.
    pub fn receive(&mut self, bytes: &[u8], now: Instant, events: &mut Events<'_>) -> Result<usize, Violation> {
        self.liveness.received(now);
        self.flood.advance(now);
        self.decoded_bytes = 0;
        // The rapid-reset guard counts streams that are reset before their calls start. If a request from an earlier read still waits, the
        // server is reading faster than it starts calls. That is not the client's fault, so clear the count as if that call had started.
        self.last_earlier_stream = self.last_stream;
        if self.new_requests.iter().rev().any(|id| self.streams.contains_key(id)) {
            self.flood.call_begins();
        }
        let rest = self.frames(bytes, now, events).inspect_err(|error| self.go_away(error.code, error.reason))?;
        Ok(bytes.len() - rest.len())
    }

    /// Sets the buffer that holds the bytes for [`receive`](Self::receive), so that request bodies can refer to it
    /// instead of copying. The caller unsets it afterwards.
    pub(crate) fn share_input(&mut self, buffer: Option<Bytes>) {
        self.shared_input = buffer;
    }

    fn frames<'b>(&mut self, bytes: &'b [u8], now: Instant, events: &mut Events<'_>) -> Result<&'b [u8], Violation> {
        let (start, mut bytes) = bytes.split_at(self.preface.len().min(bytes.len()));
        self.preface = self.preface.strip_prefix(start).ok_or(Violation::protocol("the preface is not HTTP/2's"))?;
        let mut reader = take(&mut self.reader);
        while !bytes.is_empty() && self.decoded_bytes < DECODED_BYTES_PER_RECEIVE {
            reader.next(&mut bytes, PAYLOAD_BYTES_MAX, |frame| self.frame(frame, now, events))?;
        }
        self.reader = reader;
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
            Frame::Reset { stream, .. } => self.reset(stream, events),
            Frame::WindowUpdate { stream: 0, increment } => self.send_flow.update_connection(increment),
            Frame::WindowUpdate { stream, increment } => self.stream_window_update(stream, increment, events),
            Frame::Ping(payload) => self.ping(payload, now),
            // The client acknowledges our ping only after all requests that it sent before it saw the first `GOAWAY`.
            // So its last stream is now known, and the final `GOAWAY` can name it.
            Frame::PingAck(SHUTDOWN_PING) if self.shutdown == Shutdown::Announced => {
                self.go_away(ErrorCode::NoError, "");
                Ok(())
            }
            Frame::GoAway { code: 1.., .. } => Err(Violation::new(ErrorCode::NoError, "the client reported an error")),
            Frame::GoAway { code: 0, .. } => {
                self.client_goes_away = true;
                self.flood.waste(1)
            }
            // `RST_STREAM` must not be sent for an idle stream (RFC 9113, 6.4), so this becomes a connection error.
            Frame::Priority { stream, error: Some(code) } if self.is_idle(stream) => {
                Err(Violation::new(code, "a PRIORITY frame is invalid"))
            }
            Frame::Priority { stream, error: Some(code) } => self.stream_error(stream, code, events),
            Frame::SettingsAck => {
                self.end_handshake(now);
                self.unacknowledged_settings = self.unacknowledged_settings.saturating_sub(1);
                self.release_connection(0);
                self.flood.waste(1)
            }
            Frame::Priority { .. } | Frame::PingAck(_) | Frame::Unknown => self.flood.waste(1),
        }
    }

    fn ping(&mut self, payload: [u8; 8], now: Instant) -> Result<(), Violation> {
        if !self.liveness.has_sent_since_ping() {
            self.flood.waste(WASTED_FRAMES_PER_PING).map_err(|_| Violation::TOO_MANY_PINGS)?;
        }
        self.liveness.ping(
            payload,
            self.settings.client_ping_min(!self.streams.is_empty()),
            now,
            &mut self.output.frames,
        )
    }

    fn continuation(
        &mut self,
        mut block: Box<PartialBlock>,
        frame: Frame<'_>,
        events: &mut Events<'_>,
    ) -> Result<(), Violation> {
        let (fragment, ends_block) = frame.continuing(block.start)?;
        // An incomplete header block can be refused only by closing the connection. So even when the server is out of request memory, the
        // smaller size limit applies only if no stream is open. Otherwise the close would fail calls that are already running.
        let may_refuse = self.pressure == Pressure::Full && self.streams.is_empty();
        let bytes_max = if may_refuse { RequestMemory::CONNECTION_ALLOWANCE_BYTES } else { HEADER_BLOCK_BYTES_MAX };
        if block.bytes.len() + fragment.len() > bytes_max {
            return Err(Violation::BLOCK_TOO_LARGE);
        }
        block.bytes.extend_from_slice(fragment);
        if ends_block {
            return self.block(block.start, &block.bytes, events);
        }
        self.partial_block = Some(block);
        self.flood.waste(usize::from(fragment.is_empty()))
    }

    /// Handles a complete header block. The block is decoded even if its stream is refused or closed, because it
    /// changes HPACK's dynamic table (RFC 9113, 4.3).
    fn block(&mut self, start: BlockStart, block: &[u8], events: &mut Events<'_>) -> Result<(), Violation> {
        let id = start.stream;
        if id.is_multiple_of(2) {
            return Err(Violation::protocol("a client's stream has an even identifier"));
        }
        let mut list = HeaderList::default();
        let cache = self.field_cache.get_or_insert_default();
        self.decoder.decode(block, &mut |name, value| list.push(name, value, cache))?;
        if self.last_stream == 0 {
            // Many connections only ever have one call, such as a subscription, so the header fields of the first
            // request are not cached.
            self.field_cache = None;
        }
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
        let expected_bytes = list.content_length();
        let header_bytes = list.memory_bytes();
        let large_header_bytes = header_bytes.saturating_sub(SMALL_HEADERS_BYTES);
        if self.streams.len() >= self.settings.streams_max() as usize || matches!(self.shutdown, Shutdown::Final { .. })
        {
            return self.stream_error(id, ErrorCode::RefusedStream, events);
        }
        let is_full = self.pressure == Pressure::Full;
        if is_full || self.large_header_bytes + large_header_bytes > LARGE_HEADERS_BYTES_MAX {
            // This refusal does not count towards the client's flood limit. The client cannot know the state of the
            // server's memory, and may retry a refused call (RFC 9113, 8.7). If it does not read the refusals, the
            // limit on unwritten output stops it.
            let count = if is_full { &mut self.refusals.full } else { &mut self.refusals.headers };
            *count = count.saturating_add(1);
            self.put_reset(id, ErrorCode::RefusedStream);
            return Ok(());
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
            request: Some(Box::new(NewRequest {
                stream: id,
                head,
                body: Chunks::default(),
                is_complete: ends_stream,
                header_bytes,
            })),
            send_window: self.send_flow.open(),
            receive_window: ReceiveWindow::new(self.settings.stream_window),
            is_read: false,
            is_receiving: !ends_stream,
            is_answered: false,
            expected_bytes,
            large_header_bytes,
        };
        self.new_header_bytes += header_bytes;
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
            return Err(Violation::IDLE_STREAM);
        }
        // The frame counts for the connection's window even if its stream rejects it.
        self.receive_window.available =
            self.receive_window.available.checked_sub(flow_bytes).ok_or(Violation::WINDOW_EXCEEDED)?;
        self.flood.waste(usize::from(bytes.is_empty() && !is_last))?;
        let is_overrun = self.overruns_closed_window(id, flow_bytes);
        match self.streams.get_mut(&id) {
            Some(_) if is_overrun => self.stream_error(id, ErrorCode::FlowControl, events)?,
            Some(stream) => match stream.accept(bytes.len() as u32, flow_bytes, is_last) {
                Ok(()) => {
                    self.receive_window.unread += bytes.len() as u32;
                    match &mut stream.request {
                        Some(request) => {
                            request.body.push_shared(bytes, self.shared_input.as_ref());
                            request.is_complete = is_last;
                        }
                        None => events(Event::Data { stream: id, bytes, is_last }),
                    }
                    if is_last && stream.is_answered {
                        self.remove(id);
                    } else if is_last {
                        self.finish_growth(id);
                    } else {
                        // Padding uses up the window, but no handler will read it, so the window may have to be
                        // reopened here.
                        self.reopen_stream(id, 0);
                    }
                }
                Err(code) => self.stream_error(id, code, events)?,
            },
            None if self.recent_resets.contains(&id) => {}
            // This does not count towards the client's flood limit. The server may have refused more calls than
            // `recent_resets` holds, and their data may still be in flight.
            None => self.put_reset(id, ErrorCode::StreamClosed),
        }
        self.release_connection(0);
        Ok(())
    }

    fn reset(&mut self, id: u32, events: &mut Events<'_>) -> Result<(), Violation> {
        match self.remove(id) {
            Some(stream) if stream.request.is_none() => events(Event::Reset { stream: id }),
            Some(_) if self.rules().limits_pending_resets && id > self.last_earlier_stream => {
                return self.flood.reset_pending();
            }
            Some(_) => {}
            None if self.is_idle(id) => return Err(Violation::IDLE_STREAM),
            None => {}
        }
        Ok(())
    }

    fn settings(&mut self, settings: &[[u8; 6]]) -> Result<(), Violation> {
        self.has_settings = true;
        self.flood.waste(1)?;
        let settings = PeerSettings::read(settings, &mut self.encoder_table)?;
        self.response_header_bytes_max = settings.header_bytes_max.unwrap_or(self.response_header_bytes_max);
        let windows = self.streams.iter_mut().map(|(id, stream)| (*id, &mut stream.send_window));
        if let Some(bytes) = settings.initial_window
            && self.send_flow.set_initial_window(bytes, windows)?
        {
            self.flood.waste(self.streams.len() / STREAMS_PER_WASTED_FRAME)?;
        }
        frame::put(&mut self.output.frames, kind::SETTINGS, flag::ACK, 0, &[]);
        Ok(())
    }

    fn stream_window_update(&mut self, id: u32, increment: u32, events: &mut Events<'_>) -> Result<(), Violation> {
        let Some(stream) = self.streams.get_mut(&id) else {
            return if self.is_idle(id) { Err(Violation::IDLE_STREAM) } else { Ok(()) };
        };
        self.send_flow
            .update_stream(id, &mut stream.send_window, increment)
            .or_else(|code| self.stream_error(id, code, events))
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
