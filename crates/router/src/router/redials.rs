//! Pauses between the dials of a server that cannot be connected to, which all calls of both RPC systems share.
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use crate::{Backoff, Cause, ServerId};

/// The pauses stay short, because held calls wait for them.
const REDIAL_PAUSES: Backoff = Backoff { first: Duration::from_millis(50), most: Duration::from_secs(1) };

/// Time after its last pause at which a server's failures are forgotten.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct Redials(Mutex<BTreeMap<ServerId, Redial>>);

struct Redial {
    failures: u32,
    until: Instant,
    cause: Cause,
}

impl Redials {
    /// Starts the next pause. The calls that have shared one dial count as one failure.
    pub(super) fn failed(&self, server: ServerId, cause: &Cause, now: Instant, random: u64) {
        let mut redials = self.0.lock();
        let failures = match redials.get(&server) {
            Some(redial) if now < redial.until => return,
            Some(redial) => redial.failures.saturating_add(1),
            None => 1,
        };
        redials.insert(
            server,
            Redial { failures, until: now + REDIAL_PAUSES.pause(failures, random), cause: cause.clone() },
        );
    }

    /// Returns the end of the server's current pause, and the error of its last dial.
    pub(super) fn pause_of(&self, server: ServerId, now: Instant) -> Option<(Instant, Cause)> {
        self.0
            .lock()
            .get(&server)
            .filter(|redial| now < redial.until)
            .map(|redial| (redial.until, redial.cause.clone()))
    }

    pub(super) fn forget(&self, server: ServerId) {
        self.0.lock().remove(&server);
    }

    pub(super) fn prune(&self, now: Instant) {
        self.0.lock().retain(|_, redial| now < redial.until + FORGOTTEN_AFTER);
    }
}
