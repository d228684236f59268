//! Read access to the member list and to statistics.
use std::{net::SocketAddr, sync::Arc, time::Instant};

use super::{Counts, Memberlist, Timer};
use crate::{
    delegate::{Change, Delegate},
    node::{Node, State},
    shared_node::SharedNode,
    table::MemberRecord,
    trouble::{FailedProbe, Refusal, Trouble},
};

impl<D: Delegate> Memberlist<D> {
    /// Members with their states, this one included, each copied out of its compact form.
    pub fn members(&self) -> impl Iterator<Item = (Arc<Node>, State)> {
        self.nodes().map(|(node, state)| (Arc::new(node.into()), state))
    }

    /// Returns all members with their states, including this one. Unlike [`members`](Self::members), it borrows the stored records instead
    /// of copying them.
    pub fn nodes(&self) -> impl Iterator<Item = (&SharedNode, State)> {
        self.table.iter().map(|member| (&member.node, member.state))
    }

    /// A member by name, with its state and the time of its last change.
    pub fn member(&self, name: &str) -> Option<(Arc<Node>, State, Instant)> {
        let member = self.table.get(name)?;
        Some((Arc::new((&member.node).into()), member.state, self.table.epoch.instant(member.since)))
    }

    /// State of a member by name.
    pub fn state(&self, name: &str) -> Option<State> {
        self.table.get(name).map(|member| member.state)
    }

    /// Adds members as alive, as if each had announced itself once, without gossiping about them. A simulation or a
    /// test uses this to set up a large pool instantly.
    pub fn meet(&mut self, members: &[SharedNode], now: Instant) {
        let mut order: Vec<&SharedNode> = members.iter().collect();
        self.random.shuffle(&mut order);
        self.table.reserve(order.len());
        let since = self.table.epoch.moment(now);
        for node in order {
            let Some(agreement) = self.agreement.with(node.versions()) else { continue };
            let member = MemberRecord { node: node.clone(), since, incarnation: 1, state: State::Alive };
            if self.table.len() < self.config.members_max && self.table.push(member) {
                self.agreement = agreement;
                self.delegate.changed_shared(Change::Joined, node, now);
            }
        }
        // Reschedule the first push/pull exchange with the longer interval of the enlarged pool.
        if let Some(timer) = self.next_push_pull.take() {
            self.timers.cancel(timer);
            let at = now + self.push_pull_interval().mul_f64(self.random.f64());
            self.next_push_pull = Some(self.timers.set(at, Timer::PushPull));
        }
    }

    /// Number of members that neither failed nor left, this one included.
    pub fn alive_count(&self) -> usize {
        self.table.iter().filter(|member| !member.state.is_gone()).count()
    }

    /// Returns true if any other member is alive or suspected.
    pub fn has_others(&self) -> bool {
        self.table.iter().any(|member| !member.state.is_gone() && !self.is_own(member.node.name()))
    }

    /// This member's health score (Lifeguard). It is 0 when the member is healthy, and higher values slow its probes.
    pub fn health_score(&self) -> u32 {
        self.awareness.score()
    }

    /// Counts of the messages that have changed the member list.
    pub fn counts(&self) -> Counts {
        self.counts
    }

    /// Number of alive, suspect and dead messages that wait to be gossiped.
    pub fn queued(&self) -> usize {
        self.broadcasts.len()
    }

    /// Last failed probe of a member.
    pub fn failed_probe(&self, name: &str) -> Option<&FailedProbe> {
        self.failed_probes.get(name)
    }

    /// Returns the packets, streams and members that this member has recently refused, with the reason and a count for each.
    pub fn troubles(&self, now: Instant) -> impl Iterator<Item = &Trouble> {
        self.troubles.recent(now)
    }

    /// Returns the packets, streams and members that were refused since the last call, each with its count, for logging.
    pub fn report_troubles(&mut self) -> Vec<(Trouble, u64)> {
        self.troubles.report()
    }

    /// Records that input from `from` was refused, for example a stream that ended before its message was complete.
    pub fn refuse(&mut self, from: SocketAddr, refusal: Refusal, now: Instant) {
        self.troubles.note(from.ip(), None, refusal, now);
    }
}
