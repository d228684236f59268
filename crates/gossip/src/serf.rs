//! hashicorp/serf's layer on memberlist: tags, user events, queries and a graceful leave. It is a state machine without
//! sockets or a clock.
mod clock; // Lamport clocks
mod config; // configuration
mod events; // user events
pub(crate) mod facts; // read access to members and statistics
mod hooks; // the delegate of memberlist
mod intents; // joins and leaves that members announce
mod internal; // queries that serf answers itself
mod keys; // key rotation
mod leave; // steps of a leave
mod members; // members and their tags
pub(crate) mod messages; // messages
mod queries; // queries and their answers
mod roster; // members in a compact form
mod snapshot; // members to rejoin after a restart
mod state; // state behind the delegate
#[cfg(test)]
mod tests; // malformed and unusual messages

use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
pub use proconsul_members::MemberChange;

pub(crate) use self::members::member_of;
#[cfg(feature = "tokio")]
pub(crate) use self::roster::UndecodedMember;
#[cfg(feature = "tokio")]
pub(crate) use self::snapshot::SNAPSHOT_BYTES_MIN;
pub use self::{
    config::{AllowAll, KeyStore, Rules, SerfConfig},
    events::{EVENT_BYTES_PER_TIME_MAX, EventError},
    facts::Stats,
    keys::{KeyOperation, KeySummary},
    members::{Member, Status, TAGS_BYTES_MAX, Tags, encode_tags},
    queries::{QUERIES_OPEN_MAX, Query, QueryError, QueryId, QueryOptions},
    snapshot::{LEAVE_LINE, Snapshot},
    state::EVENTS_PER_TIME_MAX,
};
use self::{leave::Leaving, state::SerfState};
use crate::{
    memberlist::{Identity, Memberlist, StreamId, StreamReply, Transmit},
    release::release,
    shared_node::SharedNode,
    timers::Timers,
    trouble::{FailedProbe, Refusal, Trouble},
};

/// Something that happened in the pool.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event {
    /// A member's state changed.
    Member(MemberChange, Member),
    /// A member sent a user event.
    User {
        /// Lamport time of the event.
        time: u64,
        /// Name.
        name: String,
        /// Payload.
        payload: Bytes,
    },
    /// A member has sent a query. Respond with [`Serf::respond`].
    Query(Query),
    /// A member has responded to one of this member's queries. Without a payload, it is only an acknowledgement.
    Answer {
        /// The query.
        query: QueryId,
        /// Name of the member.
        from: String,
        /// The member's response to the query, or `None` if it only acknowledges receipt.
        payload: Option<Bytes>,
    },
    /// One of this member's queries has reached its timeout, and gets no more responses.
    QueryOver(QueryId),
    /// A query that lists, installs, activates or removes gossip encryption keys has ended, because all members have responded or it has
    /// timed out.
    Keys(QueryId, KeySummary),
    /// This member's leave is complete.
    Left,
}

#[derive(Debug)]
enum SerfTimer {
    Reap,
    Reconnect,
    CheckQueues,
    QueryOver(QueryId),
    /// Remove this leaving member from the list, as a forced leave with `prune` has asked.
    Prune(Arc<str>),
    /// Go on to the next step of this member's leave, even if the current step's message has not been gossiped yet.
    LeaveStep,
}

/// Interval at which the broadcast queues are trimmed to their limits.
const QUEUES_INTERVAL: Duration = Duration::from_secs(30);

/// A member of a pool with tags, events and queries.
///
/// Drive it like a [`Memberlist`]. After each call, also drain [`poll_event`](Self::poll_event).
#[derive(Debug)]
pub struct Serf {
    list: Memberlist<SerfState>,
    timers: Timers<SerfTimer>,
    leaving: Leaving,
}

impl Serf {
    /// Creates a pool of one member at `address`. `seed` decides all random choices.
    ///
    /// # Errors
    /// The tags take more than [`TAGS_BYTES_MAX`] bytes.
    pub fn new(config: SerfConfig, address: SocketAddr, seed: u64, now: Instant) -> Result<Self, TagsTooLong> {
        let meta = encode_tags(&config.tags);
        if meta.len() > TAGS_BYTES_MAX {
            return Err(TagsTooLong);
        }
        let identity = Identity {
            name: config.name.as_str().into(),
            address,
            protocol: config.memberlist_protocol,
            delegate_versions: [SerfConfig::PROTOCOL_MIN, SerfConfig::PROTOCOL_MAX, config.protocol],
        };
        let mut timers = Timers::default();
        timers.set(now + config.reap_interval, SerfTimer::Reap);
        timers.set(now + config.reconnect_interval, SerfTimer::Reconnect);
        timers.set(now + QUEUES_INTERVAL, SerfTimer::CheckQueues);
        let list_config = config.memberlist.clone();
        let state = SerfState::new(config, Arc::clone(&identity.name), meta.into(), seed, now);
        let mut list = Memberlist::new(identity, list_config, state, seed.rotate_left(17), now);
        list.delegate.broadcast_bytes_max = list.delegate_broadcast_bytes_max();
        Ok(Self { list, timers, leaving: Leaving::No })
    }

    /// Handles a packet from `from`.
    pub fn receive_packet(&mut self, from: SocketAddr, packet: &[u8], now: Instant) {
        self.list.receive_packet(from, packet, now);
        self.settle(now);
    }

    /// Handles the request on an inbound stream from `from`.
    pub fn receive_stream(&mut self, from: SocketAddr, message: Vec<u8>, now: Instant) -> StreamReply {
        let reply = self.list.receive_stream(from, message, now);
        self.settle(now);
        reply
    }

    /// Adds members as alive without gossiping about them; see [`Memberlist::meet`].
    pub fn meet(&mut self, members: &[SharedNode], now: Instant) {
        self.list.meet(members, now);
        self.settle(now);
    }

    /// Joins the pool of the member at `to`. The result comes from [`stream_ended`](Self::stream_ended). With
    /// `ignore_old`, user events from before the join are not delivered.
    pub fn join(&mut self, to: SocketAddr, name: Option<Arc<str>>, ignore_old: bool, now: Instant) -> Option<StreamId> {
        if self.leaving != Leaving::No {
            return None;
        }
        self.list.delegate.ignore_old_events = ignore_old;
        self.list.join(to, name, now)
    }

    /// Handles the response on an outbound stream, or the error that ended the stream.
    ///
    /// # Errors
    /// The reason why a join failed.
    pub fn stream_ended(&mut self, id: StreamId, result: Result<Vec<u8>, String>, now: Instant) -> Result<(), String> {
        let joins = self.list.is_join(id);
        let ended = self.list.stream_ended(id, result, now);
        if joins && ended.is_ok() {
            self.list.delegate.announce_join(now);
        }
        self.settle(now);
        ended
    }

    /// Returns the time at which to call [`handle_timeout`](Self::handle_timeout) next.
    pub fn next_timeout(&self) -> Option<Instant> {
        [self.list.next_timeout(), self.timers.next()].into_iter().flatten().min()
    }

    /// Runs the timers that have expired by `now`.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.list.handle_timeout(now);
        while let Some(timer) = self.timers.fire(now) {
            match timer {
                SerfTimer::Reap => {
                    self.timers.set(now + self.list.delegate.config.reap_interval, SerfTimer::Reap);
                    self.list.delegate.reap(now);
                }
                SerfTimer::Reconnect => {
                    self.timers.set(now + self.list.delegate.config.reconnect_interval, SerfTimer::Reconnect);
                    self.reconnect(now);
                }
                SerfTimer::CheckQueues => {
                    self.timers.set(now + QUEUES_INTERVAL, SerfTimer::CheckQueues);
                    self.list.delegate.bound_queues();
                }
                SerfTimer::QueryOver(id) => self.list.delegate.query_over(id),
                SerfTimer::Prune(name) => self.list.delegate.erase(&name),
                SerfTimer::LeaveStep => self.next_leave_step(now),
            }
        }
        self.settle(now);
    }

    /// Next packet or stream to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.list.poll_transmit()
    }

    /// Next event.
    pub fn poll_event(&mut self) -> Option<Event> {
        let events = &mut self.list.delegate.events;
        let next = events.pop_front();
        if next.is_none() {
            release(events);
        }
        next
    }

    /// Tries to rejoin a random failed member, which heals partitions. Across the pool, each failed member is tried
    /// about once in each interval.
    fn reconnect(&mut self, now: Instant) {
        if self.leaving != Leaving::No {
            return;
        }
        if let Some((to, name)) = self.list.delegate.pick_failed() {
            self.list.join(to, Some(name), now);
        }
    }

    /// Carries out the actions that the delegate has queued. The delegate is owned by the memberlist, so it cannot call
    /// the memberlist itself.
    fn settle(&mut self, now: Instant) {
        let leaves = self.leaving != Leaving::No;
        if std::mem::take(&mut self.list.delegate.refutes_leave) && !leaves {
            self.list.delegate.announce_join(now);
        }
        for name in std::mem::take(&mut self.list.delegate.pruned) {
            let config = &self.list.delegate.config;
            let at = now + config.broadcast_timeout + config.leave_propagate_delay;
            self.timers.set(at, SerfTimer::Prune(name));
        }
        for query in std::mem::take(&mut self.list.delegate.internal_queries) {
            self.answer_internal(&query, now);
        }
        for direct in std::mem::take(&mut self.list.delegate.direct) {
            self.list.send_user(direct.to, direct.name, &direct.message);
        }
        self.check_leave(now);
    }

    /// Changes the tags of this member.
    ///
    /// # Errors
    /// They take more than [`TAGS_BYTES_MAX`] bytes. Nothing changes then.
    pub fn set_tags(&mut self, tags: Tags, now: Instant) -> Result<(), TagsTooLong> {
        let meta = encode_tags(&tags);
        if meta.len() > TAGS_BYTES_MAX {
            return Err(TagsTooLong);
        }
        self.list.delegate.config.tags = tags;
        self.list.delegate.meta = meta.into();
        self.list.announce(None, now);
        self.settle(now);
        Ok(())
    }

    /// Last failed probe of a member.
    pub fn failed_probe(&self, name: &str) -> Option<&FailedProbe> {
        self.list.failed_probe(name)
    }

    /// Returns the packets, streams and members that this member has recently refused, with the reason and a count for each.
    pub fn troubles(&self, now: Instant) -> impl Iterator<Item = &Trouble> {
        self.list.troubles(now)
    }

    /// Returns the packets, streams and members that were refused since the last call, each with its count, for logging.
    pub fn report_troubles(&mut self) -> Vec<(Trouble, u64)> {
        self.list.report_troubles()
    }

    /// Records that input from `from` was refused, for example a stream that ended before its message was complete.
    pub fn refuse(&mut self, from: SocketAddr, refusal: Refusal, now: Instant) {
        self.list.refuse(from, refusal, now);
    }
}

/// Tags that are longer than [`TAGS_BYTES_MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Encoded length of tags exceeds limit of {TAGS_BYTES_MAX} bytes")]
pub struct TagsTooLong;
