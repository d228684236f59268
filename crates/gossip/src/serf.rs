//! A pool with tags, events, queries and an orderly leave, as hashicorp/serf makes it on memberlist: a state machine without socket or
//! clock.
mod clock; // Lamport clocks
mod config; // configuration
mod events; // user events
pub(crate) mod facts; // what this member knows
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
mod tests; // messages that no member sends

use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
pub use proconsul_members::MemberChange;

pub(crate) use self::members::member_of;
#[cfg(feature = "tokio")]
pub(crate) use self::roster::Unread;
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
    /// A member asks; answer with [`Serf::respond`].
    Query(Query),
    /// A member answered a query of this one; without a payload it only acknowledged it.
    Answer {
        /// The query.
        query: QueryId,
        /// Name of the member.
        from: String,
        /// Its answer.
        payload: Option<Bytes>,
    },
    /// A query of this member is over.
    QueryOver(QueryId),
    /// The members have answered a change or list of keys, or their time is over.
    Keys(QueryId, KeySummary),
    /// This member has left, and others know it.
    Left,
}

#[derive(Debug)]
enum SerfTimer {
    Reap,
    Reconnect,
    CheckQueues,
    QueryOver(QueryId),
    /// A member that leaves is forgotten.
    Prune(Arc<str>),
    /// The next step of this member's leave is due, whatever was gossiped.
    LeaveStep,
}

/// Interval at which queues are checked for their bounds.
const QUEUES_INTERVAL: Duration = Duration::from_secs(30);

/// A member of a pool with tags, events and queries.
///
/// Drive it as a [`Memberlist`], and take what [`poll_event`](Self::poll_event) returns after each call.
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

    /// Takes a packet.
    pub fn receive_packet(&mut self, from: SocketAddr, packet: &[u8], now: Instant) {
        self.list.receive_packet(from, packet, now);
        self.settle(now);
    }

    /// Takes the message of a stream that `from` opened.
    pub fn receive_stream(&mut self, from: SocketAddr, message: Vec<u8>, now: Instant) -> StreamReply {
        let reply = self.list.receive_stream(from, message, now);
        self.settle(now);
        reply
    }

    /// Takes members of the pool as known, see [`Memberlist::meet`].
    pub fn meet(&mut self, members: &[SharedNode], now: Instant) {
        self.list.meet(members, now);
        self.settle(now);
    }

    /// Joins the pool of the member at `to`. The result comes from [`stream_ended`](Self::stream_ended). `ignore_old`: user events
    /// from before the join do not matter.
    pub fn join(&mut self, to: SocketAddr, name: Option<Arc<str>>, ignore_old: bool, now: Instant) -> Option<StreamId> {
        if self.leaving != Leaving::No {
            return None;
        }
        self.list.delegate.ignore_old_events = ignore_old;
        self.list.join(to, name, now)
    }

    /// Takes the message that came on a stream of this member, or the error that ended it.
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

    /// Time of the next call of [`handle_timeout`](Self::handle_timeout).
    pub fn next_timeout(&self) -> Option<Instant> {
        [self.list.next_timeout(), self.timers.next()].into_iter().flatten().min()
    }

    /// Does what is due at `now`.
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

    /// Tries to reach a failed member again. Each is tried about once an interval by the whole pool.
    fn reconnect(&mut self, now: Instant) {
        if self.leaving != Leaving::No {
            return;
        }
        if let Some((to, name)) = self.list.delegate.pick_failed() {
            self.list.join(to, Some(name), now);
        }
    }

    /// Does what the delegate asked for during a call.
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

    /// Recent refusals.
    pub fn troubles(&self, now: Instant) -> impl Iterator<Item = &Trouble> {
        self.list.troubles(now)
    }

    /// Refusals since the last call, each with its number, for a log.
    pub fn report_troubles(&mut self) -> Vec<(Trouble, u64)> {
        self.list.report_troubles()
    }

    /// Counts a refusal, for example of a stream that ended before it had a message.
    pub fn refuse(&mut self, from: SocketAddr, refusal: Refusal, now: Instant) {
        self.list.refuse(from, refusal, now);
    }
}

/// Tags that are longer than [`TAGS_BYTES_MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Encoded length of tags exceeds limit of {TAGS_BYTES_MAX} bytes")]
pub struct TagsTooLong;
