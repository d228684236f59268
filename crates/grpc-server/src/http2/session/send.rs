//! Encodes responses as HTTP/2 frames: their headers, their data as far as the client's windows allow, and their
//! trailers or resets.
use bytes::Bytes;
use http::{HeaderMap, StatusCode};

use super::Session;
use crate::http2::{
    frame::{self, ErrorCode, PAYLOAD_BYTES_MAX, flag, kind},
    hpack::{self, FIELD_OVERHEAD_BYTES},
    limits::HEADER_LIST_BYTES_MAX,
};

impl Session {
    /// Returns the client's `SETTINGS_MAX_HEADER_LIST_SIZE` if `fields` exceed both that limit and
    /// [`HEADER_LIST_BYTES_MAX`].
    ///
    /// A client may close the whole connection when it receives so large a list, so it must not be sent. A smaller list
    /// is sent even if it exceeds the client's limit, because that limit is only advisory (RFC 9113, 6.5.2).
    pub(crate) fn exceeded_header_limit(&self, fields: &HeaderMap) -> Option<u32> {
        let bytes: usize =
            fields.iter().map(|(name, value)| name.as_str().len() + value.len() + FIELD_OVERHEAD_BYTES).sum();
        let limit = self.response_header_bytes_max;
        (bytes > limit.max(HEADER_LIST_BYTES_MAX) as usize).then_some(limit)
    }

    /// Sends the head of a response. With `ends_stream` it is the whole response.
    pub fn send_head(&mut self, id: u32, status: StatusCode, headers: &HeaderMap, ends_stream: bool) {
        if self.is_open(id) {
            self.put_block(id, Some(status), headers, ends_stream);
            if ends_stream {
                self.finish(id);
            }
        }
    }

    /// Sends as many of `bytes` as fit into one frame and into the client's windows, and returns their number.
    ///
    /// Nothing is sent while the session is congested. If bytes remain, [`next_sender`](Self::next_sender) returns the
    /// stream when it may send again.
    pub fn send_data(&mut self, id: u32, bytes: &mut Bytes) -> usize {
        let turn_bytes = if self.is_congested() { 0 } else { PAYLOAD_BYTES_MAX };
        let Some(stream) = self.streams.get_mut(&id) else { return std::mem::take(bytes).len() };
        let count = self.send_flow.grant(id, &mut stream.send_window, bytes.len(), turn_bytes);
        if count > 0 {
            self.output.put_data(id, bytes, count);
            self.liveness.sent(count, &mut self.output.frames);
        }
        count
    }

    /// Returns the next stream that has more data and may send it. Streams are served round-robin, one frame at a time.
    pub fn next_sender(&mut self) -> Option<u32> {
        while self.send_flow.has_sender() && !self.is_congested() {
            let id = self.send_flow.senders.pop_front()?;
            if let Some(stream) = self.streams.get_mut(&id) {
                stream.send_window.begin_turn();
                return Some(id);
            }
        }
        None
    }

    /// Ends a response, with trailers or without.
    pub fn send_end(&mut self, id: u32, trailers: Option<&HeaderMap>) {
        if !self.streams.contains_key(&id) {
            return;
        }
        match trailers {
            Some(trailers) => self.put_block(id, None, trailers, true),
            None => {
                frame::put(&mut self.output.frames, kind::DATA, flag::END_STREAM, id, &[]);
                self.liveness.sent(0, &mut self.output.frames);
            }
        }
        self.finish(id);
    }

    /// Aborts a stream.
    pub fn send_reset(&mut self, id: u32, code: ErrorCode) {
        if self.remove(id).is_some() {
            self.put_reset(id, code);
        }
    }

    /// Records the end of a response. With `Rules::reads_after_response`, the stream stays open until the request ends
    /// or [`close_answered`](Self::close_answered) is called. Otherwise it closes now.
    fn finish(&mut self, id: u32) {
        match self.streams.get_mut(&id) {
            Some(stream) if stream.is_receiving && self.settings.rules.reads_after_response => {
                stream.is_answered = true
            }
            _ => self.close_answered(id),
        }
    }

    /// Closes a stream whose response is complete. A client that is still sending is told to stop (RFC 9113, 8.1).
    pub(crate) fn close_answered(&mut self, id: u32) {
        if self.remove(id).is_some_and(|stream| stream.is_receiving) {
            self.put_reset(id, ErrorCode::NoError);
        }
    }

    pub(super) fn put_block(&mut self, id: u32, status: Option<StatusCode>, fields: &HeaderMap, ends_stream: bool) {
        frame::put_block(&mut self.output.frames, id, ends_stream, |block| {
            self.encoder_table.begin_block(block);
            if let Some(status) = status {
                hpack::put_status(block, status);
            }
            hpack::put_fields(block, fields);
        });
        self.liveness.sent(0, &mut self.output.frames);
    }
}
