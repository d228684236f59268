//! The pause after a failed dial, which all calls and streams to a server share.
use std::time::{Duration, Instant};

use crate::{Backoff, Cause};

/// Time after its end at which a pause no longer lengthens the next pause.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(15);

#[derive(Clone, Debug)]
pub(crate) struct DialPause {
    pub(crate) since: Instant,
    pub(crate) until: Instant,
    /// Error of the dial, or of the call that the new connection has lost.
    pub(crate) cause: Cause,
    failures: u32,
}

impl DialPause {
    /// Returns the pause that follows `last` after a failure. The calls that have shared one dial count as one failure.
    pub(crate) fn after(last: Option<Self>, cause: &Cause, pauses: Backoff, now: Instant, random: u64) -> Self {
        let failures = match last {
            Some(last) if now < last.until => return last,
            last => last.map_or(1, |last| last.failures.saturating_add(1)),
        };
        Self { since: now, until: now + pauses.pause(failures, random), cause: cause.clone(), failures }
    }

    /// Forgets the failures of a pause that ended long ago. Its cause stays, as the error of the server's latest dial.
    pub(crate) fn age(&mut self, now: Instant) {
        if self.until + FORGOTTEN_AFTER <= now {
            self.failures = 0;
        }
    }
}
