//! State that serf keeps about its pool.
use std::{
    collections::{BTreeMap, VecDeque},
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use fastrand::Rng;
use foldhash::{HashMap, HashMapExt};
use serde::Serialize;

use super::{
    Event, MemberChange,
    clock::Clock,
    config::SerfConfig,
    keys::KeyChanges,
    members::Status,
    messages::{EventsAtTime, SerfKind},
    queries::{OpenQuery, Query, QueryId},
    roster::{Roster, Row},
};
use crate::{
    broadcasts::{Broadcasts, Ticket, retransmit_limit},
    coordinate::{Coordinate, Vivaldi},
    memberlist::TRANSMITS_MAX,
    message::append,
};

/// Number of recent Lamport times whose user events and queries are remembered, to drop duplicates.
pub(super) const TIMES_KEPT: usize = 512;

/// The maximum number of user events, and of queries, that are accepted with the same Lamport time. Further ones are dropped.
pub const EVENTS_PER_TIME_MAX: usize = 256;

/// The maximum number of join and leave intents that are buffered for members that are not known yet.
pub(crate) const INTENTS_MAX: usize = 65_536;

/// A join or leave of a member that is not known yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Intent {
    pub(super) leaves: bool,
    pub(super) time: u64,
    pub(super) at: Instant,
}

/// A message that is sent directly to one member, and not gossiped.
#[derive(Debug)]
pub(super) struct Direct {
    pub(super) to: SocketAddr,
    pub(super) name: Option<Arc<str>>,
    pub(super) message: Vec<u8>,
}

/// Serf's state, which is memberlist's delegate. It cannot call the memberlist that owns it, so it queues such actions
/// for [`Serf`](super::Serf).
#[derive(Debug)]
pub(crate) struct SerfState {
    pub(super) config: SerfConfig,
    pub(super) own: Arc<str>,
    /// Encoded tags.
    pub(super) meta: Bytes,
    pub(super) random: Rng,
    pub(super) events: VecDeque<Event>,
    pub(super) members: Roster,
    pub(super) clock: Clock,
    pub(super) event_clock: Clock,
    pub(super) query_clock: Clock,
    pub(super) early_intents: HashMap<String, Intent>,
    /// Joins and leaves to gossip.
    pub(super) intents: Broadcasts,
    pub(super) event_queue: Broadcasts,
    pub(super) query_queue: Broadcasts,
    /// Longest message that fits a gossip packet. A longer one would never leave its queue.
    pub(super) broadcast_bytes_max: usize,
    /// Recent user events by their time modulo [`TIMES_KEPT`].
    pub(super) recent_events: BTreeMap<u16, EventsAtTime>,
    /// The Lamport time and the ids of recent queries, by that time modulo [`TIMES_KEPT`].
    pub(super) recent_queries: BTreeMap<u16, (u64, Vec<u32>)>,
    pub(super) key_changes: KeyChanges,
    /// User events with a lower Lamport time are dropped.
    pub(super) event_time_min: u64,
    pub(super) query_time_min: u64,
    /// If true, the next push/pull exchange of a join raises `event_time_min`, so that user events from before the join are dropped.
    pub(super) ignore_old_events: bool,
    /// This member's queries that are still collecting responses.
    pub(super) open_queries: HashMap<QueryId, OpenQuery>,
    pub(super) vivaldi: Vivaldi,
    /// Number of member changes of each kind since the start, in the order of the variants of [`MemberChange`].
    pub(super) changes: [u64; 5],
    pub(super) events_taken: u64,
    pub(super) events_dropped: u64,
    pub(super) queries_taken: u64,
    /// Distance by which the last probe has moved this member's network coordinate, until it is collected as a sample for the metrics.
    pub(super) adjustment: Option<Duration>,
    /// Messages to send.
    pub(super) direct: Vec<Direct>,
    /// Queries that serf itself answers.
    pub(super) internal_queries: Vec<Query>,
    /// This member leaves, or has left.
    pub(super) leaves: bool,
    /// Another member has announced a leave for this member, which must refute it with a join intent.
    pub(super) refutes_leave: bool,
    /// Leaving members that are to be removed from the list once they have had time to leave.
    pub(super) pruned: Vec<Arc<str>>,
}

impl SerfState {
    pub(super) fn new(config: SerfConfig, own: Arc<str>, meta: Bytes, seed: u64, now: Instant) -> Self {
        Self {
            config,
            own,
            meta,
            random: Rng::with_seed(seed),
            events: VecDeque::new(),
            members: Roster::new(now),
            clock: Clock::new(),
            event_clock: Clock::new(),
            query_clock: Clock::new(),
            early_intents: HashMap::new(),
            intents: Broadcasts::new(),
            event_queue: Broadcasts::new(),
            query_queue: Broadcasts::new(),
            broadcast_bytes_max: 0,
            recent_events: BTreeMap::new(),
            recent_queries: BTreeMap::new(),
            key_changes: KeyChanges::default(),
            event_time_min: 0,
            query_time_min: 0,
            ignore_old_events: false,
            open_queries: HashMap::new(),
            vivaldi: Vivaldi::new(),
            changes: [0; 5],
            events_taken: 0,
            events_dropped: 0,
            queries_taken: 0,
            adjustment: None,
            direct: Vec::new(),
            internal_queries: Vec::new(),
            leaves: false,
            refutes_leave: false,
            pruned: Vec::new(),
        }
    }

    pub(super) fn coordinate(&self, name: &str) -> Option<Coordinate> {
        if *self.own == *name {
            return Some(self.vivaldi.own().clone());
        }
        self.members.get(name)?.known.measured.as_ref().map(|measured| measured.coordinate())
    }

    /// Emits an event for a change of a known member.
    pub(super) fn tell(&mut self, change: MemberChange, name: &str) {
        let Some(member) = self.members.get(name).map(|row| row.member()) else { return };
        self.changes[change as usize] += 1;
        self.events.push_back(Event::Member(change, member));
    }

    /// Forgets a member.
    pub(super) fn erase(&mut self, name: &str) {
        self.tell(MemberChange::Reaped, name);
        self.members.remove(name);
    }

    /// Forgets members that failed or left long ago.
    pub(super) fn reap(&mut self, now: Instant) {
        let config = &self.config;
        let is_over = |row: &Row<'_>| {
            let default = match row.known.status {
                Status::Failed => config.reconnect_timeout,
                Status::Left => config.tombstone_timeout,
                Status::None | Status::Alive | Status::Leaving => return false,
            };
            let time = config.rules.reconnect_timeout(&row.member(), default);
            now.saturating_duration_since(row.since()) > time
        };
        let over: Vec<String> = self.members.iter().filter(is_over).map(|row| row.node.name().to_owned()).collect();
        for name in over {
            self.erase(&name);
        }
        self.forget_intents(now);
    }

    /// Removes the older half of the failed and left members, to make room for new ones.
    pub(super) fn make_room(&mut self) {
        let is_gone = |row: &Row<'_>| matches!(row.known.status, Status::Failed | Status::Left);
        let gone = self.members.iter().filter(is_gone).map(|row| (row.known.since, row.node.name().to_owned()));
        let mut gone: Vec<_> = gone.collect();
        gone.sort_unstable();
        gone.truncate(gone.len().div_ceil(2));
        for (_, name) in gone {
            self.erase(&name);
        }
    }

    /// Picks a failed member to reconnect to. It does so with a probability of failed members per live member, so that
    /// the whole pool tries each failed member about once.
    pub(super) fn pick_failed(&mut self) -> Option<(SocketAddr, Arc<str>)> {
        let failed = self.with_status(Status::Failed).count();
        let alive = self.with_status(Status::Alive).count().max(1);
        let place = self.random.usize(..failed.max(1));
        let is_tried = self.random.f64() <= failed as f64 / alive as f64;
        let picked = self.with_status(Status::Failed).nth(place).filter(|_| is_tried)?;
        Some((picked.node.socket(), picked.node.name().into()))
    }

    pub(super) fn with_status(&self, status: Status) -> impl Iterator<Item = Row<'_>> {
        self.members.iter().filter(move |row| row.known.status == status)
    }

    /// Number of times that each message is sent.
    pub(super) fn retransmit_limit(&self) -> u32 {
        retransmit_limit(self.config.memberlist.retransmit_mult, self.members.len())
    }

    /// Trims the broadcast queues to their capacity.
    pub(super) fn bound_queues(&mut self) {
        let keep = self.queue_max();
        for queue in [&mut self.intents, &mut self.event_queue, &mut self.query_queue] {
            queue.prune(keep);
        }
    }

    fn queue_max(&self) -> usize {
        (2 * self.members.len()).max(self.config.queue_depth_min)
    }

    /// Queues another member's message to be gossiped further. A message that fits no packet is dropped, because it
    /// would never leave the queue.
    pub(super) fn gossip_on(&mut self, queue: fn(&mut Self) -> &mut Broadcasts, message: &[u8]) {
        if message.len() <= self.broadcast_bytes_max {
            queue(self).push(None, Bytes::copy_from_slice(message), None);
            let keep = self.queue_max();
            queue(self).prune(keep);
        }
    }

    /// Queues a message for one member. It is dropped if [`TRANSMITS_MAX`] messages are queued already.
    pub(super) fn send(&mut self, message: Direct) {
        if self.direct.len() < TRANSMITS_MAX {
            self.direct.push(message);
        }
    }

    pub(super) fn gossip_intent(&mut self, kind: SerfKind, message: &impl Serialize, ticket: Option<Ticket>) {
        self.intents.push(None, encode(kind, message).into(), ticket);
        let keep = self.queue_max();
        self.intents.prune(keep);
    }
}

/// Encodes a message with its type byte.
pub(super) fn encode(kind: SerfKind, message: &impl Serialize) -> Vec<u8> {
    let mut bytes = vec![kind as u8];
    append(&mut bytes, message);
    bytes
}
