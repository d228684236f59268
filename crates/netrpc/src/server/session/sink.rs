//! Writes each net/rpc response of a yamux session as data frames on the stream that carried its request.
use bytes::Bytes;
use proconsul_yamux::{Session, StreamKey};

use super::{BACKLOG_BYTES_STOP_SERVING, StreamEntry};
use crate::server::{
    large_answers::LARGE_BYTES_PER_TURN, memory::AccountStream, output::OUTPUT_BYTES_STOP_SERVING,
    processor::AnswerSink,
};

/// An already encoded reply of up to this size is copied into the frame of its response header. A larger reply is sent in separate frames.
const COPY_BYTES_MAX: usize = 4 * 1024;

impl AnswerSink for Session<StreamEntry> {
    type Stream = StreamKey;

    fn id(&self, stream: StreamKey) -> Option<u32> {
        self.stream_id(stream).map(|id| id.0)
    }

    fn in_account(stream: StreamKey) -> AccountStream {
        Some(stream)
    }

    fn takes_more(&self, stream: StreamKey) -> bool {
        self.output_len() < OUTPUT_BYTES_STOP_SERVING && self.backlog_bytes(stream) == 0
    }

    fn waiting(&self) -> usize {
        self.output_len() + self.backlog_bytes_total()
    }

    fn takes_large(&self, in_turn: usize) -> bool {
        in_turn < LARGE_BYTES_PER_TURN && self.backlog_bytes_total() < BACKLOG_BYTES_STOP_SERVING
    }

    fn send(&mut self, stream: StreamKey, write: impl FnOnce(&mut Vec<u8>)) {
        let frame = self.begin_data(stream);
        write(self.output_mut());
        self.end_data(frame);
    }

    fn send_shared(&mut self, stream: StreamKey, write: impl FnOnce(&mut Vec<u8>), shared: Bytes) {
        let frame = self.begin_data(stream);
        write(self.output_mut());
        if shared.len() <= COPY_BYTES_MAX {
            self.output_mut().extend_from_slice(&shared);
            self.end_data(frame);
        } else {
            self.end_data(frame);
            self.write_shared(stream, shared);
        }
    }
}
