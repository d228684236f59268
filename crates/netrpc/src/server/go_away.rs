//! Graceful shutdown of a session: sends yamux's `GoAway`, and waits until the peer has seen it.
use std::time::{Duration, Instant};

use proconsul_yamux::{PingId, Session, internal::AdditionsExt as _};

/// Time that a peer has to respond to the ping that follows a `GoAway`.
pub(crate) const GO_AWAY_ANSWER_MAX: Duration = Duration::from_millis(500);

/// Progress of a session's `GoAway`.
///
/// yamux has no acknowledgement for a `GoAway`, so the server sends a ping right after it. The peer sends its pong only
/// after everything that it sent before it saw the `GoAway`, so the pong marks the peer's last request. Until the pong
/// arrives, all calls are served, including calls on new streams. Otherwise a call that crossed the `GoAway` on the
/// wire would fail.
///
/// A frozen peer must not delay the shutdown, so the wait for the pong is short, and on a high-latency link a request can arrive after that
/// wait. The session's last frame therefore declares that the server has not started any request to which it has not responded. A proconsul
/// client can then safely retry those requests on another server, even writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum GoAway {
    #[default]
    NotSent,
    Sent {
        ping: PingId,
        until: Instant,
    },
    Acknowledged,
    /// The final `GoAway` has been queued for sending, and the server starts no further request.
    Drained,
}

impl GoAway {
    /// Sends the `GoAway` and the ping, or stops waiting for a peer that has not responded in time.
    pub(super) fn advance<T>(&mut self, session: &mut Session<T>, now: Instant) {
        match *self {
            Self::NotSent => {
                session.announce_go_away();
                *self = Self::Sent { ping: session.ping(now), until: now + GO_AWAY_ANSWER_MAX };
            }
            Self::Sent { until, .. } if until <= now => self.acknowledge(session),
            Self::Sent { .. } | Self::Acknowledged | Self::Drained => {}
        }
    }

    pub(super) fn on_pong<T>(&mut self, session: &mut Session<T>, pong: PingId) {
        if matches!(*self, Self::Sent { ping, .. } if ping == pong) {
            self.acknowledge(session);
        }
    }

    fn acknowledge<T>(&mut self, session: &mut Session<T>) {
        session.refuse_streams();
        *self = Self::Acknowledged;
    }

    /// Sends the final `GoAway`, which tells the peer that no unanswered request was started. Call it only when every started request has
    /// its response.
    pub(super) fn finish<T>(&mut self, session: &mut Session<T>) {
        session.announce_drained();
        *self = Self::Drained;
    }

    /// Returns the deadline for the pong.
    pub(super) fn deadline(self) -> Option<Instant> {
        match self {
            Self::Sent { until, .. } => Some(until),
            Self::NotSent | Self::Acknowledged | Self::Drained => None,
        }
    }
}
