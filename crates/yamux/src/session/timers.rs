//! The session's timers. They ping a silent peer, end the session if it stays silent, and reset streams that wait too
//! long for the peer's ACK or FIN.

use super::{PingId, Session, StreamKey, earliest, rtt, waits_for_ack, waits_for_fin};
use crate::error::SessionError;
use crate::frame::{Flags, Kind};
use std::time::{Duration, Instant};

/// Divisor for the grace period by which the peer's next ping may be late. The period is this fraction of the keepalive
/// interval or of the peer's timeout, whichever is shorter.
const PING_GRACE_PART: u32 = 10;

/// State of the keepalive.
#[derive(Clone, Copy, Debug)]
pub(super) struct Keepalive {
    /// The time at which the keepalive next checks whether to send a ping, or whether its ping has timed out.
    at: Instant,
    phase: Phase,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Idle {
        /// True if the next keepalive check has been postponed by a grace period, so that the peer's own ping can
        /// arrive first.
        has_grace: bool,
    },
    Pinged {
        sent: Instant,
        id: PingId,
        /// The number of output bytes that must still be written to the socket until the keepalive ping is out. It is `u32::MAX` until the
        /// first write after the ping reports the real number.
        ahead: u32,
    },
}

impl Keepalive {
    pub(super) fn idle_until(at: Instant) -> Self {
        Self { at, phase: Phase::Idle { has_grace: false } }
    }
}

impl<T> Session<T> {
    /// Returns the time at which to call [`handle_timeout`](Self::handle_timeout). Input may come earlier, and the call may find
    /// nothing due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        if self.over.is_some() {
            return None;
        }
        earliest(self.next_keepalive_check(), earliest(self.opens.next(), self.closes.next()))
    }

    /// Returns the time of the next keepalive check. After an answered ping, that is at most one interval later, even
    /// if the ping's timeout is longer than the interval.
    #[inline]
    fn next_keepalive_check(&self) -> Option<Instant> {
        match self.keepalive? {
            Keepalive { at, phase: Phase::Pinged { sent, .. } } if self.last_input >= sent => {
                Some(at.min(sent + self.config.keepalive_interval?))
            }
            Keepalive { at, .. } => Some(at),
        }
    }

    /// Handles the timeouts that are due at `now`: pings a silent peer, and resets the streams that have waited too long
    /// for the peer's ACK or FIN; their `T` is dropped.
    ///
    /// Pass all received bytes to the session first. Otherwise the keepalive misses them and may end the session.
    ///
    /// # Errors
    /// The session is over, because the peer is silent: [`SessionError::KeepaliveTimeout`] or, without a keepalive,
    /// [`SessionError::OpenTimeout`].
    pub fn handle_timeout(&mut self, now: Instant) -> Result<(), SessionError> {
        self.clock = now;
        if let Some(error) = self.over {
            return Err(error);
        }
        self.keep_alive(now)?;
        while let Some(key) = self.opens.pop_due(now) {
            let Some(id) = self.stream_id(key).filter(|_| waits_for_ack(&self.streams, key)) else { continue };
            if self.keepalive.is_none() && Some(now - self.last_input) >= self.config.stream_open_timeout {
                return Err(self.end(SessionError::OpenTimeout(id)));
            }
            self.reset(key);
        }
        while let Some(key) = self.closes.pop_due(now) {
            if waits_for_fin(&self.streams, key) {
                self.reset(key);
            }
        }
        Ok(())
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
        if let Some(Keepalive { phase: Phase::Pinged { sent, id, .. }, .. }) = self.keepalive
            && id == pong
        {
            self.measure_round_trip(sent, now);
        }
    }

    /// Returns the time to wait for a pong: the write timeout plus three round trips, up to three write timeouts in all.
    pub(crate) fn patience(&self) -> Duration {
        let limit = self.config.write_timeout;
        limit.saturating_add((Duration::from_millis(self.round_trip_ms.into()) * 3).min(limit.saturating_mul(2)))
    }

    /// Returns how long the peer may be silent before the keepalive closes the session.
    pub(super) fn keepalive_time(&self) -> Option<Duration> {
        self.config.keepalive_interval.map(|interval| interval.saturating_add(self.patience()))
    }

    /// Extends the deadline of a keepalive ping that is queued behind other output.
    ///
    /// A peer cannot respond to a ping that has not been sent. While the ping is queued, the session therefore times
    /// out only if the peer accepts no bytes for the whole keepalive time. The wait for the pong starts when the ping
    /// is written, and later writes do not extend it.
    #[inline]
    pub(super) fn follow_ping(&mut self, written: usize, unwritten: usize, has_progressed: bool) {
        let Some(Keepalive { at, phase: Phase::Pinged { sent, id, ahead: ahead @ 1.. } }) = self.keepalive else {
            return;
        };
        if self.last_input >= sent {
            return;
        }
        // Update the number of unwritten bytes up to the end of the ping. It can only shrink, so the cast back to `u32` cannot truncate.
        let ahead = (ahead as usize).saturating_sub(written).min(unwritten) as u32;
        let at = if ahead > 0 {
            at.max(self.last_sign_of_life() + self.keepalive_time().unwrap_or_default())
        } else if has_progressed {
            self.last_sign_of_life() + self.patience()
        } else {
            at
        };
        self.keepalive = Some(Keepalive { at, phase: Phase::Pinged { sent, id, ahead } });
    }

    /// Sends a sign of life while a frame is still arriving, if this side has sent nothing for a long time.
    ///
    /// On a slow link, the sender's keepalive ping is queued behind its data in buffers that it cannot see, and no
    /// window update may be due for minutes. The sender would time out. The sign of life is a window update of zero
    /// bytes. A ping would not do, because a peer that receives nothing sends pings too.
    pub(super) fn confirm_reading(&mut self, stream: StreamKey) {
        // Respond within half of the time that the peer waits for a pong, because the peer may have queued its ping just after it began the
        // data frame that is still arriving.
        let (now, silence_max) = (self.clock, self.config.peer_timeout() / 2);
        if now.saturating_duration_since(self.transfers().last_output) >= silence_max
            && let Some(id) = self.stream_id(stream)
        {
            self.transfers().last_output = now;
            self.control(Kind::WindowUpdate, Flags::NONE, id.0, 0);
        }
    }

    /// Returns true if this process was paused past its keepalive timer, for so long that the peer may have closed the
    /// session.
    ///
    /// The peer began to count the silence a little earlier than this side, so only half of its timeout is allowed for.
    #[cfg(feature = "tokio")]
    #[inline]
    pub(crate) fn has_missed_keepalive(&self, now: Instant) -> bool {
        let (Some(keepalive), Some(interval)) = (&self.keepalive, self.config.keepalive_interval) else { return false };
        // This side may wait longer for a pong than the peer does. During that excess, the peer may already have timed
        // out.
        let excess = || self.config.write_timeout - self.config.peer_timeout();
        (keepalive.at <= now || matches!(keepalive.phase, Phase::Pinged { .. }) && keepalive.at - now <= excess())
            && now - self.last_sign_of_life() >= interval.saturating_add(self.config.peer_timeout() / 2)
    }

    /// Postpones this side's keepalive after a ping from the peer. A Go peer pings one interval after its last pong.
    /// Without the grace period, this side would always ping a moment earlier, and an idle session would carry two
    /// pings in each interval.
    pub(super) fn expect_next_ping(&mut self, now: Instant) {
        if let Some(interval) = self.config.keepalive_interval {
            let at = now + interval + self.ping_grace();
            self.keepalive = Some(Keepalive { at, phase: Phase::Idle { has_grace: true } });
        }
    }

    fn ping_grace(&self) -> Duration {
        self.config.keepalive_interval.unwrap_or_default().min(self.config.peer_timeout()) / PING_GRACE_PART
    }

    fn keep_alive(&mut self, now: Instant) -> Result<(), SessionError> {
        let (Some(keepalive), Some(interval)) = (self.keepalive, self.config.keepalive_interval) else { return Ok(()) };
        if self.next_keepalive_check() > Some(now) {
            return Ok(());
        }
        let next_ping = self.last_input + interval;
        let next = match keepalive.phase {
            // Any input keeps the session alive, the answer to the ping included.
            Phase::Pinged { sent, .. } if self.last_input < sent => {
                return Err(self.end(SessionError::KeepaliveTimeout));
            }
            _ if now < next_ping => Keepalive::idle_until(next_ping),
            phase => {
                // This side's keepalive ping may have been delayed to let the peer ping first. Subtract that delay from the wait for the
                // pong, so that a dead peer is detected no later.
                let used = match phase {
                    Phase::Idle { has_grace: true } => self.ping_grace().min(now - next_ping),
                    _ => Duration::ZERO,
                };
                let phase = Phase::Pinged { sent: now, id: self.send_ping(), ahead: u32::MAX };
                Keepalive { at: now + (self.patience() - used), phase }
            }
        };
        self.keepalive = Some(next);
        Ok(())
    }
}
