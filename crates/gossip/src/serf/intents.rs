//! Serf's join and leave intents. They distinguish a graceful leave from a failure, and their Lamport times order them.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use super::{
    MemberChange, Serf,
    members::Status,
    messages::{Join, Leave, SerfKind},
    state::{INTENTS_MAX, Intent, SerfState},
};
use crate::node::NAME_BYTES_MAX;

/// Time for which a join or leave intent is buffered if it concerns a member that is not known yet.
const INTENT_TIME: Duration = Duration::from_secs(300);

impl SerfState {
    /// Handles a join intent. Returns true if it is new, and should be gossiped further.
    pub(super) fn join_intent(&mut self, name: &str, time: u64, now: Instant) -> bool {
        self.clock.witness(time);
        let Some(known) = self.members.get_mut(name) else { return self.early_intent(name, false, time, now) };
        if time <= known.status_time {
            return false;
        }
        known.status_time = time;
        if known.status == Status::Leaving {
            known.status = Status::Alive; // the leave was older
        }
        true
    }

    /// Handles a leave intent. Returns true if it is new, and should be gossiped further.
    pub(super) fn leave_intent(&mut self, leave: &Leave<'_>, now: Instant) -> bool {
        self.clock.witness(leave.l_time);
        let own = *self.own == *leave.node;
        let Some(known) = self.members.get_mut(&leave.node) else {
            return self.early_intent(&leave.node, true, leave.l_time, now);
        };
        if leave.l_time <= known.status_time {
            return false;
        }
        if own && !self.leaves {
            self.refutes_leave = true;
            return false;
        }
        known.status_time = leave.l_time;
        match known.status {
            Status::Alive => known.status = Status::Leaving,
            Status::Failed => {
                known.status = Status::Left;
                self.tell(MemberChange::Left, &leave.node);
            }
            Status::None | Status::Leaving | Status::Left => {}
        }
        if leave.prune {
            if self.members.get(&leave.node).is_some_and(|row| row.known.status == Status::Leaving) {
                self.pruned.push((&*leave.node).into()); // removed later, once memberlist has seen it leave
            } else {
                self.erase(&leave.node);
            }
        }
        true
    }

    /// Buffers an intent that has arrived before memberlist knows its member. Returns true if the intent is new.
    fn early_intent(&mut self, name: &str, leaves: bool, time: u64, at: Instant) -> bool {
        if name.len() > NAME_BYTES_MAX {
            return false;
        }
        let known = self.early_intents.get(name);
        let is_new = known.map_or(self.early_intents.len() < INTENTS_MAX, |known| time > known.time);
        if is_new {
            self.early_intents.insert(name.to_owned(), Intent { leaves, time, at });
        }
        is_new
    }

    pub(super) fn forget_intents(&mut self, now: Instant) {
        self.early_intents.retain(|_, intent| now.saturating_duration_since(intent.at) <= INTENT_TIME);
    }

    /// Gossips a join intent for this member with the current Lamport time.
    pub(super) fn announce_join(&mut self, now: Instant) {
        let (time, own) = (self.clock.time(), Arc::clone(&self.own));
        self.join_intent(&own, time, now);
        self.gossip_intent(SerfKind::Join, &Join { l_time: time, node: (&*own).into() }, None);
    }
}

impl Serf {
    /// Marks a failed member as having left. With `prune`, it is also removed from the member list at once.
    pub fn force_leave(&mut self, name: &str, prune: bool, now: Instant) {
        let state = &mut self.list.delegate;
        let leave = Leave { l_time: state.clock.tick(), node: name.into(), prune };
        state.leave_intent(&leave, now);
        state.gossip_intent(SerfKind::Leave, &leave, None);
        self.settle(now);
    }
}
