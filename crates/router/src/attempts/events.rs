//! The methods by which an attempt in progress reports events to its call's retry loop, the `Driver`. They are the only way in which other
//! modules can change a call's retry state.
use std::time::Instant;

use super::{Driver, FailedAttempt, GiveUpReason};
use crate::{Cause, ServerId};

impl Driver<'_> {
    /// Sets whether hedged requests must avoid this server, because an attempt of the call is stuck there.
    pub(crate) fn set_busy(&self, server: ServerId, is_busy: bool) {
        self.attempts_mut().servers.set_busy(server, is_busy);
    }

    /// Records that an attempt has abandoned this server before sending its request. The call then prefers any other server to it.
    pub(crate) fn leaves(&self, server: ServerId) {
        self.attempts_mut().servers.tried.push(server);
    }

    /// Records that this server's reply is older than a reply that the caller has already seen. `has_waited` says that the call is a
    /// blocking query and has already blocked at that server.
    pub(crate) fn lags(&self, server: ServerId, has_waited: bool) {
        self.attempts_mut().lags(server, has_waited);
    }

    /// Records the time at which the call began to wait for a connected server.
    pub(crate) fn waits_for_server(&self, now: Instant) {
        self.attempts_mut().servers.waits_since.get_or_insert(now);
    }

    /// Records the error of a failed dial while the call waits for a connection. If the call times out before its request is sent, this
    /// error is reported as the reason.
    pub(crate) fn waits_after(&self, dial_error: Cause) {
        self.attempts_mut().last_cause = Some(dial_error);
    }

    /// Returns until when a call keeps waiting for a connection after the dials of all its servers have failed. `None` means no limit.
    ///
    /// # Errors
    /// The time for which the call is retried (its hold time) is over, so `failure` ends the call.
    pub(crate) fn hold(&self, failure: FailedAttempt, now: Instant) -> Result<Option<Instant>, FailedAttempt> {
        let hold_left = self.attempts_mut().hold_left(self.plan(), failure.class(self.plan()), now);
        if hold_left.is_zero() { Err(failure.ending(GiveUpReason::HoldOver)) } else { Ok(now.checked_add(hold_left)) }
    }
}
