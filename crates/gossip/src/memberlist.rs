//! Membership and failure detection of a pool, as hashicorp/memberlist does it: a state machine without socket or clock.
mod exchange; // streams: joins, comparison of states, probes over TCP
mod facts; // what this member knows
mod merge; // checks of other members' states and versions
mod probe; // probes, direct and indirect
mod receive; // packets
mod rumours; // messages about members: alive, suspect, dead
mod send; // packets and gossip
#[cfg(test)]
mod tests; // messages that no member sends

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

/// Something for a driver to send.
#[derive(Debug)]
pub enum Transmit {
    /// A packet.
    Packet {
        /// Its destination.
        to: SocketAddr,
        /// Name of the member there, if it is known.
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
        /// Name of the member there, if it is known.
        name: Option<Arc<str>>,
        /// Bytes to send on it.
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
    /// Version of memberlist that it speaks: 1 to 5. Consul's members speak 2.
    pub protocol: u8,
    /// Versions above memberlist: lowest, highest, spoken.
    pub delegate_versions: [u8; 3],
}

#[derive(Debug)]
enum Timer {
    Probe,
    Gossip,
    PushPull,
    /// The direct probe with this number has no answer yet.
    ProbeLate(u32),
    /// The probe with this number is over.
    ProbeOver(u32),
    /// A probe that was made for another member is over.
    RelayOver(u32),
    /// A suspected member did not refute in time.
    Suspicion(Arc<str>),
}

/// A member of a pool.
///
/// Call [`handle_timeout`](Self::handle_timeout) when [`next_timeout`](Self::next_timeout) says so, give it what arrives, and send what
/// [`poll_transmit`](Self::poll_transmit) returns after each call.
#[derive(Debug)]
pub struct Memberlist<D> {
    /// The user, which stands above this memberlist.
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
    /// Suspicions of the members that are suspected.
    suspicions: BTreeMap<Arc<str>, Suspicion>,
    /// Last failed probe of members that are alive or suspected.
    failed_probes: BTreeMap<Arc<str>, FailedProbe>,
    transmits: VecDeque<Transmit>,
    incarnation: u32,
    sequence: u32,
    next_probe: usize,
    next_push_pull: Option<TimerId>,
    /// Time of the last round of gossip, while there is nothing to send. No timer is set for the next round then.
    gossip_rests_since: Option<Instant>,
    probe: Option<ActiveProbe>,
    /// A probe was due while another was not over.
    probe_is_due: bool,
    relays: HashMap<u32, Relay>,
    streams: HashMap<StreamId, StreamPurpose>,
    next_stream: u64,
    has_left: bool,
    counts: Counts,
    /// Duration of the last probe, until the driver takes it.
    pub(crate) probe_time: Option<Duration>,
    /// A round of gossip has run since the driver last cleared this.
    pub(crate) has_gossiped: bool,
}

/// Messages about members that changed something, since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Announcements.
    pub alive: u64,
    /// Suspicions.
    pub suspect: u64,
    /// Failures and leaves.
    pub dead: u64,
}

impl<D: Delegate> Memberlist<D> {
    /// Creates a pool of one member. `seed` decides all random choices.
    pub fn new(identity: Identity, config: Config, delegate: D, seed: u64, now: Instant) -> Self {
        let mut random = Rng::with_seed(seed);
        let mut timers = Timers::default();
        // A random start keeps members apart that start together.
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

    /// Announces this member with its present metadata. `ticket` is returned by [`finished`](Self::finished) once others were told.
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

    /// Says that this member leaves. `ticket` is returned by [`finished`](Self::finished) once others were told.
    pub fn leave(&mut self, ticket: Ticket, now: Instant) {
        if std::mem::replace(&mut self.has_left, true) {
            return;
        }
        let name = Arc::clone(&self.identity.name);
        self.dead(&name, &name, self.incarnation, Some(ticket), now);
    }

    /// Time of the next call of [`handle_timeout`](Self::handle_timeout). It may have passed.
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

    /// Does what is due at `now`.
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

    /// Tickets of announcements that were gossiped since the last call.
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

    /// Keys for what is sent; `None`: it is sent in clear.
    fn sealing(&self) -> Option<(&Keyring, SealVersion)> {
        let seals = self.config.verify_outgoing && !self.config.keyring.is_empty();
        seals.then_some((&self.config.keyring, self.seal_version()))
    }

    fn seal_version(&self) -> SealVersion {
        if self.identity.protocol == 1 { SealVersion::Padded } else { SealVersion::Plain }
    }

    /// Time between two exchanges of states. It grows with the pool, so that their traffic grows less.
    fn push_pull_interval(&self) -> Duration {
        const SMALL_POOL: f64 = 32.0;
        let doublings = (self.table.len() as f64 / SMALL_POOL).log2().ceil().max(0.0);
        self.config.push_pull_interval * (doublings as u32 + 1)
    }

    fn next_sequence(&mut self) -> u32 {
        self.sequence = self.sequence.wrapping_add(1);
        self.sequence
    }

    /// Queues a message about a member, in place of an older one.
    fn broadcast(&mut self, about: &str, message: Vec<u8>, ticket: Option<Ticket>) {
        self.broadcasts.push(Some(about.into()), Bytes::from(message), ticket);
        // There may be messages about members that are forgotten.
        self.broadcasts.prune(self.config.members_max);
    }
}
