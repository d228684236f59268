//! Handles each frame that the server sends, and applies it to the state of the connection and its streams.
//!
//! Frames of a closed stream are ignored, because they may have been under way when its call was cancelled.
//! Source: RFC 9113, 5, 6 and 8.1.
use std::{mem::take, sync::Arc};

use bytes::Bytes;
use http::{HeaderMap, StatusCode};

use super::{
    Failure, GoAway, HEADER_EXCESS_BYTES_MAX, PartialBlock, REPLY_BYTES_MAX, Receiving, Session, State,
    WORK_BYTES_PER_RECEIVE,
};
use crate::{
    PeerSettings, fields,
    frame::{self, BlockStart, ErrorCode, Frame, HEADER_BYTES, Violation, flag, kind},
    hpack::FIELD_OVERHEAD_BYTES,
};

/// The maximum number of bytes of a `GOAWAY`'s debug data that are quoted in an error message.
const DEBUG_BYTES_MAX: usize = 256;
/// The cost of visiting one stream, counted as decoded header bytes, for a frame such as `GOAWAY` that affects all streams.
///
/// It counts towards [`WORK_BYTES_PER_RECEIVE`], after which `receive` returns so that its task can yield.
const WORK_BYTES_PER_STREAM: usize = 16;

impl Session {
    /// Processes bytes from the server, and returns how many of them it has consumed. The bytes need not end at a frame
    /// boundary.
    ///
    /// It consumes fewer than all only after [`WORK_BYTES_PER_RECEIVE`] of work. The caller should then yield, and pass
    /// the rest again. A connection error [closes](Self::is_closed) the session.
    pub fn receive(&mut self, bytes: &[u8]) -> usize {
        self.receive_from(bytes, None)
    }

    /// Like [`receive`](Self::receive), but responses may refer to `buffer`, which holds `bytes`, instead of copying
    /// from it.
    pub fn receive_from(&mut self, bytes: &[u8], buffer: Option<&Bytes>) -> usize {
        let mut reader = take(&mut self.reader);
        let mut rest = bytes;
        self.work_bytes = 0;
        while !rest.is_empty() && !self.is_closed && self.work_bytes < WORK_BYTES_PER_RECEIVE {
            let handled =
                reader.next(&mut rest, self.config.frame_bytes_max as usize, |frame| self.metered(frame, buffer));
            if let Err(Violation { code, reason }) = handled {
                self.abort(&Failure::Violation(reason));
                frame::put_go_away(&mut self.output.frames, 0, code, reason);
            }
        }
        self.reader = reader;
        if self.is_closed { bytes.len() } else { bytes.len() - rest.len() }
    }

    /// Handles a frame, and counts the bytes of the acknowledgements and window updates that it causes towards
    /// [`REPLY_BYTES_MAX`].
    fn metered(&mut self, frame: Frame<'_>, buffer: Option<&Bytes>) -> Result<(), Violation> {
        let before = self.output.frames.len();
        self.frame(frame, buffer)?;
        self.reply_bytes += self.output.frames.len() - before;
        if self.reply_bytes > REPLY_BYTES_MAX {
            return Err(Violation::new(ErrorCode::EnhanceYourCalm, "too many acknowledgements are unread"));
        }
        Ok(())
    }

    fn frame(&mut self, frame: Frame<'_>, buffer: Option<&Bytes>) -> Result<(), Violation> {
        if let Some(block) = self.partial_block.take() {
            return self.continuation(block, frame);
        }
        match frame {
            Frame::Settings(settings) => self.settings(settings)?,
            _ if !self.has_settings => return Err(Violation::protocol("the first frame is not SETTINGS")),
            Frame::WindowUpdate { stream: 0, increment } => self.send_flow.update_connection(increment)?,
            Frame::Headers { start: BlockStart { stream, .. }, .. }
            | Frame::Data { stream, .. }
            | Frame::Reset { stream, .. }
            | Frame::WindowUpdate { stream, .. }
                if stream > self.last_taken || stream.is_multiple_of(2) =>
            {
                return Err(Violation::IDLE_STREAM);
            }
            Frame::Headers { start, fragment, ends_block: true } => self.block(start, fragment)?,
            Frame::Headers { start, fragment, ends_block: false } => {
                self.partial_block = Some(Box::new(PartialBlock { start, bytes: fragment.to_vec(), frames: 1 }));
            }
            Frame::Continuation { .. } => return Err(Violation::protocol("CONTINUATION follows no HEADERS")),
            Frame::Data { stream, bytes, flow_bytes, ends_stream } => {
                // The frame counts against the connection's window even if its stream is closed (RFC 9113, 6.9).
                let available = self.receive_window.available.checked_sub(flow_bytes);
                self.receive_window.available = available.ok_or(Violation::WINDOW_EXCEEDED)?;
                self.data(stream, bytes, buffer, flow_bytes, ends_stream);
                self.reopen_connection();
            }
            Frame::Reset { stream, code } => {
                self.fail(stream, Failure::Reset(code), code == ErrorCode::RefusedStream as u32);
            }
            Frame::WindowUpdate { stream: id, increment } => {
                if let Some(stream) = self.streams.get_mut(&id).filter(|stream| stream.state == State::Open) {
                    stream.is_being_read = true;
                    if let Err(code) = self.send_flow.update_stream(id, &mut stream.send_window, increment) {
                        self.reset(id, code, Failure::Malformed("a window update is zero or too large"));
                    }
                }
            }
            Frame::Ping(payload) => frame::put(&mut self.output.frames, kind::PING, flag::ACK, 0, &payload),
            Frame::SettingsAck => {
                self.unacknowledged_settings = self.unacknowledged_settings.saturating_sub(1);
                self.windows.end_handshake();
            }
            Frame::GoAway { last_stream, code, debug } => self.go_away(last_stream, code, debug),
            Frame::Priority { .. } | Frame::PingAck(_) | Frame::Unknown => {}
        }
        Ok(())
    }

    fn settings(&mut self, settings: &[[u8; 6]]) -> Result<(), Violation> {
        let PeerSettings { initial_window, streams_max, header_bytes_max, marks_refusals } =
            PeerSettings::read(settings, &mut self.encoder_table)?;
        self.has_settings = true;
        self.marks_refusals |= marks_refusals;
        self.request_header_bytes_max = header_bytes_max.unwrap_or(self.request_header_bytes_max);
        self.streams_max = streams_max.unwrap_or(self.streams_max);
        if let Some(bytes) = initial_window {
            self.work_bytes += self.streams.len() * WORK_BYTES_PER_STREAM;
            let live = self.streams.iter_mut().filter(|(_, stream)| stream.state != State::Closed);
            self.send_flow.set_initial_window(bytes, live.map(|(id, stream)| (*id, &mut stream.send_window)))?;
        }
        frame::put(&mut self.output.frames, kind::SETTINGS, flag::ACK, 0, &[]);
        Ok(())
    }

    fn go_away(&mut self, last_stream: u32, code: u32, debug: &[u8]) {
        self.work_bytes += self.streams.len() * WORK_BYTES_PER_STREAM;
        let debug = debug[..debug.len().min(DEBUG_BYTES_MAX)].escape_ascii().to_string();
        let failure = Failure::GoAway(Arc::clone(self.go_away.insert(Arc::new(GoAway { code, debug }))));
        self.refuse_streams(&failure);
        // Streams above `last_stream` are safe to retry only for these two codes. `INTERNAL_ERROR` is included because
        // gRPC's C core closes an idle connection with it.
        //
        // The other codes blame this client's frames. The server may then have lost track of which streams it
        // processed, and resending the same request may close the next connection too.
        let is_unprocessed = code == ErrorCode::NoError as u32 || code == ErrorCode::Internal as u32;
        self.fail_streams_after(last_stream, &failure, is_unprocessed);
    }

    fn block_bytes_max(&self) -> usize {
        (self.config.header_bytes_max as usize).saturating_add(HEADER_EXCESS_BYTES_MAX)
    }

    fn continuation(&mut self, mut block: Box<PartialBlock>, frame: Frame<'_>) -> Result<(), Violation> {
        let (fragment, ends_block) = frame.continuing(block.start)?;
        // Count the frame headers too, so that a flood of empty `CONTINUATION` frames reaches the limit.
        block.frames += 1;
        if block.bytes.len() + fragment.len() + block.frames * HEADER_BYTES > self.block_bytes_max() {
            return Err(Violation::BLOCK_TOO_LARGE);
        }
        block.bytes.extend_from_slice(fragment);
        if ends_block {
            return self.block(block.start, &block.bytes);
        }
        self.partial_block = Some(block);
        Ok(())
    }

    /// Handles a complete header block. The block is decoded even if its stream is closed, because it changes HPACK's
    /// dynamic table (RFC 9113, 4.3).
    fn block(&mut self, start: BlockStart, block: &[u8]) -> Result<(), Violation> {
        let block_bytes_max = self.block_bytes_max();
        let list_bytes_max = self.config.header_bytes_max;
        let mut list = HeaderList::default();
        let mut list_bytes = 0;
        self.decoder.decode(block, &mut |name, value| {
            list_bytes += name.len() + value.len() + FIELD_OVERHEAD_BYTES;
            if list_bytes <= list_bytes_max as usize && list.push(name, value).is_none() {
                list.is_malformed = true;
            }
            if list_bytes > block_bytes_max { Err(Violation::BLOCK_TOO_LARGE) } else { Ok(()) }
        })?;
        self.work_bytes += list_bytes;
        self.accepted(start.stream);
        if list_bytes > list_bytes_max as usize {
            self.reset(start.stream, ErrorCode::Cancel, Failure::HeadersTooLarge(list_bytes_max));
        } else if let Err(reason) = self.header_list(start, list) {
            self.reset(start.stream, ErrorCode::Protocol, Failure::Malformed(reason));
        }
        Ok(())
    }

    /// Delivers a response's head or trailers to their stream. An error is the reason for resetting that stream.
    fn header_list(&mut self, start: BlockStart, mut list: HeaderList) -> Result<(), &'static str> {
        fields::remove_malformed_details(&mut list.fields);
        let Some(stream) = self.streams.get_mut(&start.stream).filter(|stream| stream.state == State::Open) else {
            return Ok(());
        };
        match (&stream.response, list.status) {
            _ if list.is_malformed => return Err("a header field is malformed, or there are too many"),
            (Receiving::Head, Some(status)) if !status.is_informational() => {
                stream.head = Some((status, list.fields));
                stream.response = Receiving::Body;
            }
            // An informational (1xx) response is skipped, and the final head follows (RFC 9113, 8.1).
            (Receiving::Head, Some(_)) if !start.ends_stream => return Ok(()),
            (Receiving::Head, _) => return Err("the response has no status"),
            (Receiving::Body, None) if start.ends_stream => stream.trailers = Some(list.fields),
            _ => return Err("the response has a second head"),
        }
        if start.ends_stream {
            stream.response = Receiving::Complete;
            stream.close_if_complete(&mut self.open_streams);
        }
        self.woken.extend(stream.reader.take());
        Ok(())
    }

    fn data(&mut self, id: u32, bytes: &[u8], buffer: Option<&Bytes>, flow_bytes: u32, ends_stream: bool) {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| stream.state == State::Open) else { return };
        if !matches!(stream.response, Receiving::Body) {
            return self.reset(id, ErrorCode::Protocol, Failure::Malformed("data is outside of a response's body"));
        }
        let Some(available) = self.windows.accept(&stream.receive_window, flow_bytes) else {
            return self.reset(id, ErrorCode::FlowControl, Failure::Malformed("data exceeds the stream's window"));
        };
        stream.receive_window.available = available;
        if stream.has_reader {
            stream.data.push_shared(bytes, buffer);
            stream.receive_window.unread += bytes.len() as u32;
            self.windows.unread += bytes.len();
            self.receive_window.unread += self.config.shared_part(bytes.len());
        }
        if ends_stream {
            stream.response = Receiving::Complete;
            stream.close_if_complete(&mut self.open_streams);
        } else {
            // Padding and discarded data use up the window, but no reader will read them, so the window may have to be
            // reopened here.
            self.windows.reopen(id, &mut stream.receive_window, &mut self.output.frames);
        }
        self.woken.extend(stream.reader.take());
    }
}

/// Collects the fields of a head or of trailers.
#[derive(Default)]
struct HeaderList {
    status: Option<StatusCode>,
    fields: HeaderMap,
    is_malformed: bool,
}

impl HeaderList {
    /// Adds a field. Returns `None` if the field is invalid or out of place.
    fn push(&mut self, name: &[u8], value: &[u8]) -> Option<()> {
        if name == b":status" && self.status.is_none() && self.fields.is_empty() {
            self.status = Some(StatusCode::from_bytes(value).ok()?);
            return Some(());
        }
        let (name, value) = fields::parse(name, value)?;
        fields::append(&mut self.fields, name, value)
    }
}
