//! Responses: headers, data within the client's windows, and the end of a stream.
use std::collections::VecDeque;

use http::{HeaderMap, StatusCode};

use super::{Sender, ServerTable, Session, Stream};
use crate::http2::{
    frame::{self, ErrorCode, PAYLOAD_BYTES_MAX, flag, kind},
    hpack,
};

impl Session {
    /// Sends the head of a response. With `ends_stream` it is the whole response.
    pub fn send_head(&mut self, id: u32, status: StatusCode, headers: &HeaderMap, ends_stream: bool) {
        if self.streams.contains_key(&id) {
            self.put_block(id, Some(status), headers, ends_stream);
            if ends_stream {
                self.finish(id);
            }
        }
    }

    /// Sends as many of `bytes` as fit into one frame and into the client's windows, and returns their number, which is zero while the
    /// session is congested. If that is not all, [`next_sender`](Self::next_sender) returns the stream when it is its turn again.
    pub fn send_data(&mut self, id: u32, bytes: &[u8]) -> usize {
        let room = self.room();
        let Some(stream) = self.streams.get_mut(&id) else { return bytes.len() };
        let window = stream.send_window.clamp(0, room.into()) as usize;
        let count = bytes.len().min(window).min(PAYLOAD_BYTES_MAX);
        if count > 0 {
            stream.send_window -= count as i64;
            self.send_window -= count as u32;
            frame::put(&mut self.output, kind::DATA, 0, id, &bytes[..count]);
            self.liveness.sent(count, &mut self.output);
        }
        if count < bytes.len() && stream.sender != Sender::Queued {
            stream.sender = Sender::Blocked;
            stream.unblock(id, &mut self.senders);
        }
        count
    }

    /// Returns the next stream that had more to send and may go on. Streams take turns, one frame each.
    pub fn next_sender(&mut self) -> Option<u32> {
        while self.room() > 0 {
            let id = self.senders.pop_front()?;
            if let Some(stream) = self.streams.get_mut(&id) {
                stream.sender = Sender::Idle;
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
                frame::put(&mut self.output, kind::DATA, flag::END_STREAM, id, &[]);
                self.liveness.sent(0, &mut self.output);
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

    /// Returns the data bytes that the connection can send now.
    fn room(&self) -> u32 {
        if self.is_congested() { 0 } else { self.send_window }
    }

    /// Closes a stream whose response is complete. A client that is still sending is told to stop (RFC 9113, 8.1).
    fn finish(&mut self, id: u32) {
        if self.remove(id).is_some_and(|stream| stream.is_receiving) {
            self.put_reset(id, ErrorCode::NoError);
        }
    }

    pub(super) fn put_block(&mut self, id: u32, status: Option<StatusCode>, fields: &HeaderMap, ends_stream: bool) {
        frame::put_block(&mut self.output, id, ends_stream, |block| {
            if self.server_table == ServerTable::MustShrink {
                self.server_table = ServerTable::Zero;
                block.push(hpack::EMPTY_TABLE);
            }
            if let Some(status) = status {
                hpack::put_status(block, status);
            }
            hpack::put_fields(block, fields);
        });
        self.liveness.sent(0, &mut self.output);
    }
}

impl Stream {
    /// Queues a blocked stream if its own window has room.
    pub(super) fn unblock(&mut self, id: u32, senders: &mut VecDeque<u32>) {
        if self.sender == Sender::Blocked && self.send_window > 0 {
            self.sender = Sender::Queued;
            senders.push_back(id);
        }
    }
}
