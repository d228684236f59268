//! Tells a session's peer to start no more calls, and waits until it knows.
use std::time::{Duration, Instant};

use proconsul_yamux::{PingId, Session};

/// Time that a peer has to answer the ping behind a go-away.
pub const GO_AWAY_ANSWER_MAX: Duration = Duration::from_millis(500);

/// State of a session's go-away. The answer to the ping behind it comes after all that the peer has sent before it knew. Until then
/// its calls are answered, those on new streams included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum GoAway {
    #[default]
    NotSent,
    Sent {
        ping: PingId,
        until: Instant,
    },
    Acknowledged,
}

impl GoAway {
    /// Sends the go-away, or ends the wait for a peer that does not answer.
    pub(super) fn advance<T>(&mut self, session: &mut Session<T>, now: Instant) {
        match *self {
            Self::NotSent => {
                session.announce_go_away();
                *self = Self::Sent { ping: session.ping(now), until: now + GO_AWAY_ANSWER_MAX };
            }
            Self::Sent { until, .. } if until <= now => self.acknowledge(session),
            Self::Sent { .. } | Self::Acknowledged => {}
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

    /// Returns when the wait for the answer ends.
    pub(super) fn deadline(self) -> Option<Instant> {
        match self {
            Self::Sent { until, .. } => Some(until),
            Self::NotSent | Self::Acknowledged => None,
        }
    }
}
