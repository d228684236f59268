//! Where the calls go that only the leader of a user's replicated service accepts.
//!
//! A client learns of such a method when a server refuses one of its calls as "not the leader". From then on it remembers the last server
//! that has accepted the method, much as Kafka's and TiKV's clients cache their leaders. A hint that is out of date costs one more refusal.
//! Each method has its own hint, so the servers of one client may run several Raft groups.
use std::collections::BTreeMap;

use super::{Choice, ServerId};
use crate::picker::Fitness;

/// Most methods that have a hint. The calls of further methods still find their leader, but each of them searches anew.
const METHODS_MAX: usize = 1024;

/// The presumed leader for each method that some server has refused. `None`: the leader is not known.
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

    /// Notes that a handler of `server` has accepted a call of `method`. A method that no server has refused gets no hint.
    pub(crate) fn accepted(&mut self, method: &str, server: ServerId) {
        if let Some(hint) = self.0.get_mut(method) {
            *hint = Some(server);
        }
    }

    pub(super) fn get(&self, method: &str) -> Option<ServerId> {
        *self.0.get(method)?
    }
}

impl Choice<'_> {
    /// Returns true if the call follows a hint, or has been refused by a follower.
    pub(super) fn needs_leader(self) -> bool {
        self.leader.is_some() || !self.followers.is_empty()
    }

    /// Adjusts a server's fitness for a call that needs the leader. Because the hint works through the fitness, the call follows it into
    /// any split or priority, and leaves it as soon as the hinted server is unreachable.
    pub(super) fn with_leadership(self, server: ServerId, fitness: Fitness) -> Fitness {
        if !self.needs_leader() {
            fitness
        } else if fitness == Fitness::Suspected {
            // This may be the old leader, frozen. A write would hang there, although an election is about to replace it.
            Fitness::LeftOut
        } else if self.followers.contains(&server) || self.leader.is_some_and(|leader| leader != server) {
            fitness.max(Fitness::Follower)
        } else {
            fitness
        }
    }
}
