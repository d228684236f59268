//! Read access to the members and to statistics.
use std::time::Duration;

use super::{
    Serf,
    members::{Member, Status},
};
use crate::{coordinate::Coordinate, memberlist::Counts, shared_node::SharedNode};

impl Serf {
    /// Returns all members, including this one, sorted by name.
    pub fn members(&self) -> impl Iterator<Item = Member> {
        self.list.delegate.members.iter().map(|row| row.member())
    }

    /// Returns members with their tags still encoded, so that the costly decoding can happen outside the lock. Unless
    /// `tag_value` is empty, it skips most members that have no tag with this value.
    #[cfg(feature = "tokio")]
    pub(crate) fn unread_members(&self, tag_value: &str) -> Vec<super::UndecodedMember> {
        let rows = self.list.delegate.members.iter();
        rows.filter(|row| super::members::may_have_value(row.node.meta(), tag_value)).map(|row| row.unread()).collect()
    }

    /// A number that rises whenever a member may have changed.
    #[cfg(feature = "tokio")]
    pub(crate) fn members_revision(&self) -> u64 {
        self.list.delegate.members.revision
    }

    /// A member by name.
    pub fn member(&self, name: &str) -> Option<Member> {
        self.list.delegate.members.get(name).map(|row| row.member())
    }

    /// Returns the compact record of each member, sorted by name.
    pub fn nodes(&self) -> impl Iterator<Item = &SharedNode> {
        self.list.delegate.members.iter().map(|row| row.node)
    }

    pub(crate) fn is_own(&self, name: &str) -> bool {
        *self.list.identity().name == *name
    }

    /// This member.
    pub fn own(&self) -> Option<Member> {
        self.member(&self.list.identity().name)
    }

    /// Returns a member's network coordinate, or `None` if none is known.
    pub fn coordinate(&self, name: &str) -> Option<Coordinate> {
        self.list.delegate.coordinate(name)
    }

    /// Number of members, whatever their state.
    pub fn member_count(&self) -> usize {
        self.list.delegate.members.len()
    }

    /// Takes the measurements since the last call. This type has no clock, so the caller passes in `turn`, the time that its last loop
    /// iteration took.
    ///
    /// If a round of gossip ran in that iteration, this is reported as the round's duration.
    #[cfg_attr(not(feature = "tokio"), allow(dead_code, reason = "only the driver takes samples"))]
    pub(crate) fn take_samples(&mut self, turn: Duration) -> impl Iterator<Item = (Measurement, Duration)> + use<> {
        let samples = [
            (Measurement::Gossip, std::mem::take(&mut self.list.has_gossiped).then_some(turn)),
            (Measurement::Probe, self.list.probe_time.take()),
            (Measurement::Adjustment, self.list.delegate.adjustment.take()),
        ];
        samples.into_iter().filter_map(|(measurement, value)| Some((measurement, value?)))
    }

    /// Returns statistics for logs and metrics.
    pub fn stats(&self) -> Stats {
        let state = &self.list.delegate;
        Stats {
            members: state.members.len(),
            failed: state.with_status(Status::Failed).count(),
            left: state.with_status(Status::Left).count(),
            health_score: self.list.health_score(),
            member_time: state.clock.time(),
            event_time: state.event_clock.time(),
            query_time: state.query_clock.time(),
            queued: [state.intents.len(), state.event_queue.len(), state.query_queue.len(), self.list.queued()],
            encrypted: !self.list.config().keyring.is_empty(),
            coordinate_resets: state.vivaldi.resets(),
            messages: self.list.counts(),
            changes: state.changes,
            events: state.events_taken,
            events_dropped: state.events_dropped,
            queries: state.queries_taken,
        }
    }
}

/// What a sample for a histogram measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measurement {
    /// The time to compose and send a round of gossip.
    Gossip,
    /// The time from the start of a probe to its ack or its failure.
    Probe,
    /// How far one probe has changed this member's Vivaldi network coordinate, measured as a round-trip time.
    Adjustment,
}

/// Statistics of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stats {
    /// Members, whatever their state.
    pub members: usize,
    /// Failed members.
    pub failed: usize,
    /// Members that left.
    pub left: usize,
    /// This member's health score, which is 0 when it is healthy.
    pub health_score: u32,
    /// Lamport time of joins and leaves.
    pub member_time: u64,
    /// Lamport time of user events.
    pub event_time: u64,
    /// Lamport time of queries.
    pub query_time: u64,
    /// Lengths of the broadcast queues: join and leave intents, user events, queries, and memberlist's messages.
    pub queued: [usize; 4],
    /// True if the pool has keys.
    pub encrypted: bool,
    /// Number of times that this member's coordinate became invalid and was reset.
    pub coordinate_resets: u64,
    /// Counts of memberlist's messages that have changed the member list since the start.
    pub messages: Counts,
    /// Number of member changes of each kind since the start, in the order of the variants of [`MemberChange`](crate::MemberChange).
    pub changes: [u64; 5],
    /// User events accepted since the start.
    pub events: u64,
    /// User events dropped since the start, because they came too late or too many had the same Lamport time. An event counts each time
    /// that it arrives, and a late one may be a duplicate of an event that was delivered.
    pub events_dropped: u64,
    /// Queries accepted since the start.
    pub queries: u64,
}
