//! Membership and failure detection as in hashicorp/memberlist, as a state machine without sockets or a clock.
//!
//! The protocol is SWIM (Das, Gupta and Motivala, 2002) with the Lifeguard extensions (Dadgar, Phillips and Currey,
//! 2018). Each member probes the others in turn, suspects a member that does not respond, and declares it dead unless
//! it refutes the suspicion in time. These changes spread by gossip, and periodic push/pull exchanges of the whole
//! state repair what gossip has missed.
mod exchange; // streams: joins, push/pull exchanges and TCP probes
mod facts; // read access to the member list
mod merge; // merging the state from a push/pull exchange
mod probe; // probes, direct and indirect
mod receive; // packets
mod rumours; // messages about members: alive, suspect, dead
mod send; // packets and gossip
#[cfg(test)]
mod tests; // malformed and unusual messages

use std::{
    collections::{BTreeMap, VecDeque},
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use fastrand::Rng;
use foldhash::{HashMap, HashMapExt};

use self::{
    exchange::StreamPurpose,
    probe::{ActiveProbe, Relay},
};
use crate::{
    broadcasts::{Broadcasts, Ticket},
    config::Config,
    delegate::Delegate,
    keyring::{Keyring, SealVersion},
    node::{Agreement, Versions},
    release::release,
    shared_node::SharedNode,
    suspicion::{Awareness, Suspicion},
    table::{MemberRecord, Table},
    timers::{TimerId, Timers},
    trouble::{FailedProbe, Troubles},
};

pub use self::{
    exchange::{StreamId, StreamReply},
    probe::RELAYS_MAX,
    send::TRANSMITS_MAX,
};

/// A packet or stream that the caller must send on behalf of the memberlist, which does no I/O itself.
#[derive(Debug)]
pub enum Transmit {
    /// A packet.
    Packet {
        /// Its destination.
        to: SocketAddr,
        /// Name of the member at the destination address, if it is known.
        name: Option<Arc<str>>,
        /// Content.
        bytes: Vec<u8>,
    },
    /// A stream to open: send `bytes`, read one message, and give it to [`Memberlist::stream_ended`].
    Stream {
        /// Identifies the stream.
        id: StreamId,
        /// Its destination.
        to: SocketAddr,
        /// Name of the member at the destination address, if it is known.
        name: Option<Arc<str>>,
        /// The request to write to the TCP stream once it is open.
        bytes: Vec<u8>,
        /// Time by which the answer must have come.
        deadline: Instant,
    },
}

/// Identity of this member.
#[derive(Clone, Debug)]
pub struct Identity {
    /// Name, unique in the pool.
    pub name: Arc<str>,
    /// Address that others reach it at.
    pub address: SocketAddr,
    /// Version of memberlist's protocol that it speaks: 1 to 5. Consul's members speak 2.
    pub protocol: u8,
    /// Protocol versions of the delegate: the lowest and the highest that it understands, and the one that it speaks.
    pub delegate_versions: [u8; 3],
}

#[derive(Debug)]
enum Timer {
    Probe,
    Gossip,
    PushPull,
    /// The direct probe with this sequence number has timed out, so indirect probes begin.
    ProbeLate(u32),
    /// The probe with this sequence number has reached its final deadline, which includes the indirect probes.
    ProbeOver(u32),
    /// An indirect probe on behalf of another member has timed out.
    RelayOver(u32),
    /// A suspected member did not refute in time.
    Suspicion(Arc<str>),
}

/// A member of a pool.
///
/// Pass it the packets and streams that arrive, and call [`handle_timeout`](Self::handle_timeout) at the time that
/// [`next_timeout`](Self::next_timeout) returns. After each call, send everything that
/// [`poll_transmit`](Self::poll_transmit) returns.
#[derive(Debug)]
pub struct Memberlist<D> {
    /// The layer above this memberlist, such as Serf.
    pub delegate: D,
    config: Config,
    identity: Identity,
    random: Rng,
    table: Table,
    /// Protocol versions of the members in `table`.
    agreement: Agreement,
    broadcasts: Broadcasts,
    timers: Timers<Timer>,
    awareness: Awareness,
    troubles: Troubles,
    /// The suspicion of each suspected member, by name.
    suspicions: BTreeMap<Arc<str>, Suspicion>,
    /// Last failed probe of members that are alive or suspected.
    failed_probes: BTreeMap<Arc<str>, FailedProbe>,
    transmits: VecDeque<Transmit>,
    incarnation: u32,
    sequence: u32,
    next_probe: usize,
    next_push_pull: Option<TimerId>,
    /// Time of the last round of gossip, while the gossip timer is stopped because there is nothing to send. An idle
    /// member thus does not wake up for gossip.
    gossip_rests_since: Option<Instant>,
    probe: Option<ActiveProbe>,
    /// The probe timer fired while the previous probe was still running.
    probe_is_due: bool,
    relays: HashMap<u32, Relay>,
    streams: HashMap<StreamId, StreamPurpose>,
    next_stream: u64,
    has_left: bool,
    counts: Counts,
    /// Duration of the last probe, until it is collected as a sample for the metrics.
    pub(crate) probe_time: Option<Duration>,
    /// True if a round of gossip has run since the samples for the metrics were last collected.
    pub(crate) has_gossiped: bool,
}

/// Counts of the alive, suspect and dead messages that have changed the member list since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Alive messages.
    pub alive: u64,
    /// The number of messages that have marked a member as suspected of having failed.
    pub suspect: u64,
    /// The number of messages that have marked a member as failed, or as having left the pool.
    pub dead: u64,
}

impl<D: Delegate> Memberlist<D> {
    /// Creates a pool of one member. `seed` decides all random choices.
    pub fn new(identity: Identity, config: Config, delegate: D, seed: u64, now: Instant) -> Self {
        let mut random = Rng::with_seed(seed);
        let mut timers = Timers::default();
        // Stagger the timers randomly, so that members that start together do not send at the same moments.
        let mut begin =
            |every: Duration, timer| (!every.is_zero()).then(|| timers.set(now + every.mul_f64(random.f64()), timer));
        begin(config.probe_interval, Timer::Probe);
        begin(config.gossip_interval, Timer::Gossip);
        let next_push_pull = begin(config.push_pull_interval, Timer::PushPull);
        let mut list = Self {
            delegate,
            awareness: Awareness::new(config.awareness_max),
            config,
            identity,
            random,
            table: Table::new(now),
            agreement: Agreement::default(),
            broadcasts: Broadcasts::new(),
            timers,
            troubles: Troubles::default(),
            suspicions: BTreeMap::new(),
            failed_probes: BTreeMap::new(),
            transmits: VecDeque::new(),
            incarnation: 0,
            sequence: 0,
            next_probe: 0,
            next_push_pull,
            gossip_rests_since: None,
            probe: None,
            probe_is_due: false,
            relays: HashMap::new(),
            streams: HashMap::new(),
            next_stream: 0,
            has_left: false,
            counts: Counts::default(),
            probe_time: None,
            has_gossiped: false,
        };
        list.announce(None, now);
        list
    }

    /// Gossips an alive message with this member's current metadata. `ticket` is an optional ID of the caller's choice, which
    /// [`finished`](Self::finished) reports once the message has been gossiped.
    pub fn announce(&mut self, ticket: Option<Ticket>, now: Instant) {
        self.incarnation = self.incarnation.saturating_add(1);
        let Identity { name, address, protocol, delegate_versions: [delegate_min, delegate_max, delegate_current] } =
            &self.identity;
        let versions = Versions {
            min: Versions::MIN,
            max: Versions::MAX,
            current: *protocol,
            delegate_min: *delegate_min,
            delegate_max: *delegate_max,
            delegate_current: *delegate_current,
        };
        let node = SharedNode::new(name, address.ip(), address.port(), &self.delegate.meta(), versions);
        self.set_alive(node, self.incarnation, ticket, now);
    }

    /// Gossips that this member leaves. [`finished`](Self::finished) returns `ticket` once the message has been
    /// gossiped.
    pub fn leave(&mut self, ticket: Ticket, now: Instant) {
        if std::mem::replace(&mut self.has_left, true) {
            return;
        }
        let name = Arc::clone(&self.identity.name);
        self.dead(&name, &name, self.incarnation, Some(ticket), now);
    }

    /// Returns the time at which to call [`handle_timeout`](Self::handle_timeout) next. It may be in the past.
    pub fn next_timeout(&self) -> Option<Instant> {
        self.gossip_rests_since.filter(|_| self.has_gossip()).or_else(|| self.timers.next())
    }

    /// Returns true if a broadcast is queued, and the pool has another member to send it to.
    fn has_gossip(&self) -> bool {
        self.table.len() > 1 && (self.broadcasts.len() > 0 || self.delegate.may_have_broadcasts())
    }

    /// Sets the gossip timer again if a broadcast is queued. The next round is due at the same time as if the timer had kept running, so
    /// updates spread at memberlist's pace.
    fn resume_gossip(&mut self, now: Instant) {
        let Some(since) = self.gossip_rests_since.filter(|_| self.has_gossip()) else { return };
        let interval = self.config.gossip_interval;
        let into_round = now.saturating_duration_since(since).as_nanos().checked_rem(interval.as_nanos());
        let into_round = Duration::from_nanos(into_round.and_then(|nanos| nanos.try_into().ok()).unwrap_or(0));
        self.timers.set(now + (interval - into_round), Timer::Gossip);
        self.gossip_rests_since = None;
    }

    /// Runs the timers that have expired by `now`.
    pub fn handle_timeout(&mut self, now: Instant) {
        while let Some(timer) = self.timers.fire(now) {
            match timer {
                Timer::Probe => {
                    self.timers.set(now + self.config.probe_interval, Timer::Probe);
                    self.probe_next(now);
                }
                Timer::Gossip => {
                    self.gossip(now);
                    self.has_gossiped = true;
                    self.gossip_rests_since = Some(now);
                }
                Timer::PushPull => {
                    self.next_push_pull = Some(self.timers.set(now + self.push_pull_interval(), Timer::PushPull));
                    self.compare_states(now);
                }
                Timer::ProbeLate(number) => self.probe_indirectly(number, now),
                Timer::ProbeOver(number) => self.probe_over(number, now),
                Timer::RelayOver(number) => self.relay_over(number),
                Timer::Suspicion(name) => self.suspicion_over(&name, now),
            }
        }
        self.resume_gossip(now);
    }

    /// Next packet or stream to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        let next = self.transmits.pop_front();
        if next.is_none() {
            release(&mut self.transmits);
        }
        next
    }

    /// Returns the tickets (ids chosen by the caller) of this member's alive and leave announcements whose gossip has finished since the
    /// last call.
    pub fn finished(&mut self) -> std::vec::Drain<'_, Ticket> {
        self.broadcasts.finished()
    }

    /// This member's identity.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Configuration.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Keys of the pool, to be changed at run time.
    pub fn keyring_mut(&mut self) -> &mut Keyring {
        &mut self.config.keyring
    }

    fn is_own(&self, name: &str) -> bool {
        *self.identity.name == *name
    }

    /// Returns the keys for outgoing messages, or `None` if they are not encrypted.
    fn sealing(&self) -> Option<(&Keyring, SealVersion)> {
        let seals = self.config.verify_outgoing && !self.config.keyring.is_empty();
        seals.then_some((&self.config.keyring, self.seal_version()))
    }

    fn seal_version(&self) -> SealVersion {
        if self.identity.protocol == 1 { SealVersion::Padded } else { SealVersion::Plain }
    }

    /// Time between two push/pull exchanges. Each exchange carries all members, so the interval grows with the
    /// logarithm of the pool's size, as in memberlist's `pushPullScale`.
    fn push_pull_interval(&self) -> Duration {
        const SMALL_POOL: f64 = 32.0;
        let doublings = (self.table.len() as f64 / SMALL_POOL).log2().ceil().max(0.0);
        self.config.push_pull_interval * (doublings as u32 + 1)
    }

    fn next_sequence(&mut self) -> u32 {
        self.sequence = self.sequence.wrapping_add(1);
        self.sequence
    }

    /// Queues a message about a member for gossip. It replaces any older queued message about the same member.
    fn broadcast(&mut self, about: &str, message: Vec<u8>, ticket: Option<Ticket>) {
        self.broadcasts.push(Some(about.into()), Bytes::from(message), ticket);
        // The gossip queue needs a separate limit, because it may also hold messages about members that have left the member list.
        self.broadcasts.prune(self.config.members_max);
    }
}
