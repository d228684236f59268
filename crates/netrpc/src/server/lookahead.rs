//! Keeps a request from beginning while its cancellation may have arrived behind it.
//!
//! A server that has paused finds in its socket a write and, further on, the reset with which the client gave that write up, or the end of
//! the connection. The client may have made a newer write at another server since. So the session first reads what has arrived, and keeps
//! the requests in their streams meanwhile. That costs a copy, so it happens only if there is a reason:
//!
//! | a read | holds back |
//! |---|---|
//! | has a reset, or fills the buffer | every request |
//! | follows a silence, which may have been a pause | all but queries and pings, whose responses should not wait for a second read |
use std::time::Duration;

use proconsul_types::{Category, MethodRow};

/// Time without input after which the server may have paused for as long as a client waits.
const SILENCE_MIN: Duration = Duration::from_millis(100);

/// Bytes that reads may ask for, after which the requests begin although the input goes on. That exceeds what a socket buffers.
const WANTED_BYTES_MAX: u32 = 8 * 1024 * 1024;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Held {
    #[default]
    Nothing,
    Effects,
    Everything,
}

#[derive(Debug, Default)]
pub(super) struct Lookahead {
    held: Held,
    wanted_bytes: u32,
}

impl Lookahead {
    /// Notes a read of up to `wanted_bytes`, before its bytes are served. `may_cancel`: it has a reset, or more bytes may wait behind it.
    #[inline]
    pub(super) fn on_read(&mut self, wanted_bytes: usize, may_cancel: bool, silence: Duration) {
        let wanted = match may_cancel {
            true => Held::Everything,
            false if silence >= SILENCE_MIN => Held::Effects,
            false => Held::Nothing,
        };
        self.held = self.held.max(wanted);
        if self.is_on() {
            self.wanted_bytes += wanted_bytes.min(WANTED_BYTES_MAX as usize) as u32;
        }
    }

    /// Ends the lookahead if it has had all its reads. Call it after a read's bytes are served.
    #[inline]
    pub(super) fn end_if_spent(&mut self) {
        if self.wanted_bytes >= WANTED_BYTES_MAX {
            self.end();
        }
    }

    /// Ends the lookahead, because the socket has no more bytes. Returns true if it was on.
    #[inline]
    pub(super) fn end(&mut self) -> bool {
        std::mem::take(self).is_on()
    }

    #[inline]
    pub(super) fn is_on(&self) -> bool {
        self.held != Held::Nothing
    }

    /// Returns true if a call of this method has to wait.
    #[inline]
    pub(super) fn holds(&self, method: &MethodRow) -> bool {
        match self.held {
            Held::Nothing => false,
            Held::Effects => !method.blocking && method.category != Category::Status,
            Held::Everything => true,
        }
    }
}
