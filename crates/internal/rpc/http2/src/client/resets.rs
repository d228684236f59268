//! Resets of streams, at a pace that the server bears.
//!
//! A server on the `h2` crate, as tonic's is, closes the connection once 20 streams were reset before its application has accepted them.
//! That happens if the server pauses while its callers give up, and it fails all other calls. So only a few resets go to streams that the
//! server may not have accepted yet. The other resets are held until it has, which a response to the same or a later stream proves.
use super::Session;
use crate::frame::{self, ErrorCode, kind};

/// Resets that may be under way for streams that the server is not known to have accepted.
const EARLY_RESETS_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Resets {
    is_paced: bool,
    /// Highest stream that the server is known to have accepted.
    accepted: u32,
    /// Later streams whose resets were sent.
    early: Vec<u32>,
    /// Later streams whose resets wait. They still count towards the server's limit of streams.
    held: Vec<(u32, ErrorCode)>,
}

impl Resets {
    /// Appends a reset to `frames`, or holds it.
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
    /// Holds back resets from now on if there are many. The driver then has to follow [`unaccepted`](Self::unaccepted).
    pub fn pace_resets(&mut self) {
        self.resets.is_paced = true;
    }

    /// Returns the latest stream, if resets are held. The driver finds out when the server has [accepted](Self::accepted) that stream.
    pub fn unaccepted(&self) -> Option<u32> {
        (self.resets.held() > 0).then_some(self.last_taken)
    }

    /// Notes that the server has accepted all streams up to `id`, and sends the resets that have waited for that.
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
