//! Caches which server is the leader of a user's replicated service, for each method that only the leader accepts. A cache entry is called
//! a "hint".
//!
//! A client learns of such a method when a server refuses one of its calls as "not the leader". From then on it remembers the last server
//! that has accepted the method, much as Kafka's and TiKV's clients cache their leaders. A hint that is out of date costs one more refusal.
//! Each method has its own hint, so the servers of one client may run several Raft groups.
use std::collections::BTreeMap;

use super::{Choice, ServerId};
use crate::picker::Fitness;

/// The maximum number of methods whose leader is cached. A call of any further method still finds the leader, but has to search for it
/// anew.
const METHODS_MAX: usize = 1024;

/// Maps each method that a server has rejected with "not the leader" to the server that is presumed to be its Raft leader. The value is
/// `None` while that leader is not known.
#[derive(Debug, Default)]
pub(crate) struct LeaderHints(BTreeMap<Box<str>, Option<ServerId>>);

impl LeaderHints {
    /// Notes that `server` has refused a call of `method`, because it is not the leader.
    pub(crate) fn refused(&mut self, method: &str, server: ServerId) {
        if let Some(hint) = self.0.get_mut(method) {
            hint.take_if(|leader| *leader == server);
        } else if self.0.len() < METHODS_MAX {
            self.0.insert(method.into(), None);
        }
    }

    /// Caches `server` as the leader for `method`, because its handler has accepted a call. This applies only to a method that some server
    /// has refused as "not the leader".
    pub(crate) fn accepted(&mut self, method: &str, server: ServerId) {
        if let Some(hint) = self.0.get_mut(method) {
            *hint = Some(server);
        }
    }

    /// Fills in what is known about the leader of the call's method.
    pub(super) fn inform<'a>(&self, choice: Choice<'a>) -> Choice<'a> {
        let Some(hint) = self.0.get(choice.method).filter(|_| choice.may_seek_leader()) else { return choice };
        // After a failed attempt, the cached leader may be outdated. So the call ignores it, and looks for the leader among all servers.
        Choice { needs_leader: true, leader: hint.filter(|_| !choice.follows_attempt()), ..choice }
    }
}

impl Choice<'_> {
    /// Returns true if the call may go to whichever server leads. A call with a routing key stays with the server of that key.
    pub(crate) fn may_seek_leader(self) -> bool {
        self.key.is_none()
    }

    /// Adjusts a server's health rank for a call that must go to the leader, so that the cached leader is preferred to the followers.
    ///
    /// Because the preference works through the health rank, the call follows the cached leader into any traffic split or failover
    /// priority, and leaves that server as soon as it is unreachable.
    pub(super) fn with_leadership(self, server: ServerId, fitness: Fitness) -> Fitness {
        if !self.needs_leader {
            fitness
        } else if fitness == Fitness::Suspected {
            // A server that has stopped answering pings may be the old leader, whose process hangs. Rank it below the followers: a write
            // would hang there, although an election is about to replace it.
            Fitness::LeftOut
        } else if self.followers.contains(&server) || self.leader.is_some_and(|leader| leader != server) {
            fitness.max(Fitness::Follower)
        } else {
            fitness
        }
    }
}
