//! What a picker reports about a call between the ends of its attempts. No other module can change the state of the attempts.
use std::time::Instant;

use super::{Driver, End, FailedAttempt};
use crate::{Cause, ServerId};

impl Driver<'_> {
    /// Notes whether an attempt in flight keeps hedged requests away from its server.
    pub(crate) fn set_busy(&self, server: ServerId, is_busy: bool) {
        self.attempts_mut().servers.set_busy(server, is_busy);
    }

    /// Notes that an unsent attempt leaves this server, so that the call asks it last.
    pub(crate) fn leaves(&self, server: ServerId) {
        self.attempts_mut().servers.tried.push(server);
    }

    /// Notes that this server's reply is older than what the caller has seen. `has_waited`: a blocking query has spent its wait there.
    pub(crate) fn lags(&self, server: ServerId, has_waited: bool) {
        self.attempts_mut().lags(server, has_waited);
    }

    /// Notes that the call waits for a ready server.
    pub(crate) fn waits_for_server(&self, now: Instant) {
        self.attempts_mut().servers.waits_since.get_or_insert(now);
    }

    /// Notes the error of the dial for which the call waits. It explains a timeout before the request is sent.
    pub(crate) fn waits_after(&self, dial_error: Cause) {
        self.attempts_mut().last_cause = Some(dial_error);
    }

    /// Returns the end of the hold time of a call whose servers have all failed their dials. `None`: it has no end.
    ///
    /// # Errors
    /// The hold time is over, so this failure ends the call.
    pub(crate) fn hold(&self, failure: FailedAttempt, now: Instant) -> Result<Option<Instant>, FailedAttempt> {
        let hold_left = self.attempts_mut().hold_left(self.plan(), failure.class(self.plan()), now);
        if hold_left.is_zero() { Err(failure.ending(End::HoldOver)) } else { Ok(now.checked_add(hold_left)) }
    }
}
