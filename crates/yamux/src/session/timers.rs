//! Timeouts: keepalive, open timeout and close timeout.

use super::{PingId, Session, earliest, rtt, waits_for_ack, waits_for_fin};
use crate::error::SessionError;
use crate::frame::{Flags, Kind};
use std::time::{Duration, Instant};

/// Part of the keepalive interval or of the write timeout, whichever is shorter, by which the peer's next ping may be late.
const PING_GRACE_PART: u32 = 10;

/// State of the keepalive.
#[derive(Clone, Copy, Debug)]
pub(super) struct Keepalive {
    /// Time of the next check.
    at: Instant,
    /// Time when the unanswered ping was sent.
    asked: Option<Instant>,
    /// ID of that ping.
    id: PingId,
    /// `at` includes the grace for the peer's next ping.
    has_grace: bool,
}

impl Keepalive {
    pub(super) fn idle_until(at: Instant) -> Self {
        Self { at, asked: None, id: PingId(0), has_grace: false }
    }
}

impl<T> Session<T> {
    /// Returns the time at which to call [`handle_timeout`](Self::handle_timeout). Input may come earlier, and the call may find
    /// nothing due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        if self.over.is_some() {
            return None;
        }
        let keepalive = self.keepalive.map(|keepalive| keepalive.at);
        earliest(keepalive, earliest(self.opens.next(), self.closes.next()))
    }

    /// Handles the timeouts that are due at `now`: pings a silent peer, and resets streams that have waited for the peer's FIN
    /// for [`crate::Config::stream_close_timeout`]; their `T` is dropped.
    ///
    /// Pass all received bytes to the session first. Otherwise the keepalive misses them and may end the session.
    ///
    /// # Errors
    /// The session is over: no input came for the write timeout and three round trips after a keepalive ping ([`SessionError::KeepaliveTimeout`]), or
    /// the peer did not acknowledge a stream ([`SessionError::OpenTimeout`]).
    pub fn handle_timeout(&mut self, now: Instant) -> Result<(), SessionError> {
        self.clock = now;
        if let Some(error) = self.over {
            return Err(error);
        }
        while let Some(key) = self.opens.pop_due(now) {
            if let Some(stream) = self.stream(key).filter(|_| waits_for_ack(&self.streams, key)) {
                let id = stream.id;
                return Err(self.end(SessionError::OpenTimeout(id)));
            }
        }
        while let Some(key) = self.closes.pop_due(now) {
            if let Some(stream) = self.stream(key).filter(|_| waits_for_fin(&self.streams, key)) {
                let id = stream.id;
                self.control(Kind::WindowUpdate, Flags::RST, id.0, 0);
                self.remove(key);
            }
        }
        self.keep_alive(now)
    }

    /// Sets the session's clock. Close timeouts count from the latest time passed to any method: call this before
    /// [`finish`](Session::finish) if that may have been long ago.
    pub fn advance(&mut self, now: Instant) {
        self.clock = now;
    }

    pub(super) fn measure_round_trip(&mut self, sent: Instant, now: Instant) -> Duration {
        let round_trip = rtt(sent, now);
        self.observe_round_trip(round_trip);
        self.round_trip_ms = round_trip.as_millis().try_into().unwrap_or(u32::MAX);
        round_trip
    }

    pub(super) fn on_keepalive_pong(&mut self, pong: PingId, now: Instant) {
        if let Some(Keepalive { asked: Some(sent), id, .. }) = self.keepalive
            && id == pong
        {
            self.measure_round_trip(sent, now);
        }
    }

    /// Returns the time to wait for a pong or for a write: the write timeout plus three round trips, up to three write timeouts in all.
    pub(crate) fn patience(&self) -> Duration {
        let limit = self.config.write_timeout;
        limit.saturating_add((Duration::from_millis(self.round_trip_ms.into()) * 3).min(limit.saturating_mul(2)))
    }

    /// Reports that a full connection has taken more bytes. The peer reads, and a keepalive ping may still wait behind the rest.
    #[cfg(feature = "tokio")]
    pub(crate) fn output_progressed(&mut self, now: Instant) {
        let patience = self.patience();
        if let Some(Keepalive { at, asked: Some(_), .. }) = &mut self.keepalive {
            *at = now + patience;
        }
    }

    /// Postpones the keepalive after a ping of the peer. A Go peer pings one interval after its last pong, so a ping of this side
    /// would always come a moment earlier, and an idle session would pay for two.
    pub(super) fn expect_next_ping(&mut self, now: Instant) {
        if let Some(interval) = self.config.keepalive_interval {
            self.keepalive =
                Some(Keepalive { has_grace: true, ..Keepalive::idle_until(now + interval + self.ping_grace()) });
        }
    }

    fn ping_grace(&self) -> Duration {
        self.config.keepalive_interval.unwrap_or_default().min(self.config.write_timeout) / PING_GRACE_PART
    }

    fn keep_alive(&mut self, now: Instant) -> Result<(), SessionError> {
        let (Some(keepalive), Some(interval)) = (self.keepalive, self.config.keepalive_interval) else { return Ok(()) };
        if now < keepalive.at {
            return Ok(());
        }
        let next_ping = self.last_input + interval;
        let next = match keepalive.asked {
            // Any input keeps the session alive, the answer to the ping included.
            Some(asked) if self.last_input < asked => return Err(self.end(SessionError::KeepaliveTimeout)),
            _ if now < next_ping => Keepalive::idle_until(next_ping),
            _ => {
                let id = self.send_ping();
                // The grace counts towards the wait for the pong, so that a dead peer is detected no later.
                let used = if keepalive.has_grace { self.ping_grace().min(now - next_ping) } else { Duration::ZERO };
                Keepalive { at: now + (self.patience() - used), asked: Some(now), id, has_grace: false }
            }
        };
        self.keepalive = Some(next);
        Ok(())
    }
}
