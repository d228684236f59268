//! Paces `RST_STREAM` frames, so that a server's defence against the rapid reset attack does not close the connection.
//!
//! A server built on the `h2` crate, such as tonic's, closes the connection once 20 streams have been reset before its
//! application accepted them. That happens when the server stalls while its callers time out, and it fails all other
//! calls too.
//!
//! So the client sends only a few resets for streams that the server may not have accepted yet. It holds back the
//! others until the server has accepted their streams, which a response on the same or a later stream proves.
use super::Session;
use crate::frame::{self, ErrorCode, kind};

/// The maximum number of `RST_STREAM` frames that are sent for streams that the server is not known to have accepted.
/// Further resets are delayed.
const EARLY_RESETS_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Resets {
    is_paced: bool,
    /// Highest stream that the server is known to have accepted.
    accepted: u32,
    /// The streams whose `RST_STREAM` has been sent although the server is not known to have accepted them.
    early: Vec<u32>,
    /// The streams whose `RST_STREAM` is delayed until the server is known to have accepted them. They still count
    /// towards the server's limit on streams.
    held: Vec<(u32, ErrorCode)>,
}

impl Resets {
    /// Appends a `RST_STREAM` to `frames`, or delays it to avoid a server's defence against the rapid reset attack.
    ///
    /// It is delayed if `is_paced` is set, the server may not have accepted the stream yet, and too many such streams have been reset.
    pub(super) fn put(&mut self, id: u32, code: ErrorCode, frames: &mut Vec<u8>) {
        if self.is_paced && id > self.accepted {
            if self.early.len() >= EARLY_RESETS_MAX {
                return self.held.push((id, code));
            }
            self.early.push(id);
        }
        frame::put(frames, kind::RST_STREAM, 0, id, &(code as u32).to_be_bytes());
    }

    pub(super) fn held(&self) -> usize {
        self.held.len()
    }
}

impl Session {
    /// Turns on the pacing of `RST_STREAM` frames, which avoids triggering a server's defence against the rapid reset
    /// attack. The connection's task must then check [`unaccepted`](Self::unaccepted).
    pub fn pace_resets(&mut self) {
        self.resets.is_paced = true;
    }

    /// Returns the ID of the latest stream that was sent, if any `RST_STREAM` frames are being delayed until the server accepts their
    /// streams.
    ///
    /// The connection's task must find out when the server has accepted that stream, and then call [`accepted`](Self::accepted).
    pub fn unaccepted(&self) -> Option<u32> {
        (self.resets.held() > 0).then_some(self.last_taken)
    }

    /// Records that the server has accepted all streams up to `id`, and sends the `RST_STREAM` frames that were delayed until their streams
    /// were accepted.
    pub fn accepted(&mut self, id: u32) {
        let resets = &mut self.resets;
        resets.accepted = resets.accepted.max(id);
        if resets.early.is_empty() || self.is_closed {
            return;
        }
        self.work_bytes += resets.held();
        resets.early.retain(|early| *early > resets.accepted);
        for (id, code) in std::mem::take(&mut resets.held) {
            resets.put(id, code, &mut self.output.frames);
        }
    }
}
