//! Delays the start of a request while its cancellation may already be waiting in the socket.
//!
//! When a server resumes after a pause, its socket may contain a write request, followed by the stream reset or the disconnect with which
//! the client cancelled that request. The client may have sent a newer write to another server since, which the stale write would
//! overwrite. So the session first reads everything that has arrived, and buffers the requests meanwhile. Buffering costs a copy, so the
//! session reads ahead only in these cases:
//!
//! | a read that | delays |
//! |---|---|
//! | contains a stream reset, or fills the read buffer | every request |
//! | follows a period without input, which may have been a pause | all but queries and pings, which should not wait for more reads |
use std::time::Duration;

use proconsul_types::{Category, MethodRow};

/// A gap this long between reads may mean that the server process was suspended, so that clients have timed out and cancelled requests that
/// are still in the socket.
const SILENCE_MIN: Duration = Duration::from_millis(100);

/// Limit on how far a connection reads ahead, looking for cancellations, before it starts the requests that it has already received.
///
/// Each read counts with the size of its buffer, however many bytes it returned. The limit is larger than a socket's receive buffer.
const WANTED_BYTES_MAX: u32 = 8 * 1024 * 1024;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum HeldBack {
    #[default]
    Nothing,
    Effects,
    Everything,
}

#[derive(Debug, Default)]
pub(super) struct Lookahead {
    held: HeldBack,
    wanted_bytes: u32,
}

impl Lookahead {
    /// Records a socket read into a buffer of `wanted_bytes`, and decides which requests must wait because their cancellation may still be
    /// unread. Call it before serving the bytes that were read.
    ///
    /// `may_cancel` is true if those bytes contain a stream reset, or if the socket may have more bytes. `silence` is the time since the
    /// previous input.
    #[inline]
    pub(super) fn on_read(&mut self, wanted_bytes: usize, may_cancel: bool, silence: Duration) {
        let wanted = match may_cancel {
            true => HeldBack::Everything,
            false if silence >= SILENCE_MIN => HeldBack::Effects,
            false => HeldBack::Nothing,
        };
        self.held = self.held.max(wanted);
        if self.is_on() {
            self.wanted_bytes += wanted_bytes.min(WANTED_BYTES_MAX as usize) as u32;
        }
    }

    /// Stops delaying requests to look for their cancellations, once reads of [`WANTED_BYTES_MAX`] in total have not drained the socket.
    /// Call it after serving the bytes of a read.
    #[inline]
    pub(super) fn end_if_spent(&mut self) {
        if self.wanted_bytes >= WANTED_BYTES_MAX {
            self.end();
        }
    }

    /// Ends the phase in which received requests wait while the socket is read for their cancellations, usually because the socket is
    /// drained. Returns true if that phase was active.
    #[inline]
    pub(super) fn end(&mut self) -> bool {
        std::mem::take(self).is_on()
    }

    #[inline]
    pub(super) fn is_on(&self) -> bool {
        self.held != HeldBack::Nothing
    }

    /// Returns true if a call of this method must wait until the connection has drained its socket, which may contain the call's
    /// cancellation.
    #[inline]
    pub(super) fn holds(&self, method: &MethodRow) -> bool {
        match self.held {
            HeldBack::Nothing => false,
            HeldBack::Effects => !method.blocking && method.category != Category::Status,
            HeldBack::Everything => true,
        }
    }
}
