//! Members without I/O, and what must hold for each member after any input.
use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    iter,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use proconsul_gossip::{
    Assembler, Config, Identity, KeyStore, Keyring, Memberlist, Refusal, Serf, SerfConfig, Snapshot, State, Status,
    StreamId, StreamReply, TRANSMITS_MAX, TROUBLES_MAX, Tags, Transmit,
};

use super::seal::KEY;

/// Name of the member under test, as in the seeds.
pub(super) const OWN: &str = "a";

/// Members that it keeps: few, so that a short input reaches the bound.
const MEMBERS_MAX: usize = 16;

/// Queued messages that it always keeps, likewise.
const QUEUE_DEPTH: usize = 32;

/// Time in which all members that do not exist have failed and are forgotten.
const FORGOTTEN: Duration = Duration::from_secs(600);

/// Address of a member by its number.
pub(super) fn address(number: u8) -> SocketAddr {
    SocketAddr::new(IpAddr::from([10, 0, 0, number]), 7946)
}

/// Keys of the pool. They may change, since every member of a pool may change them.
#[derive(Clone, Default)]
pub(super) struct Keys(Arc<Mutex<Keyring>>);

impl Keys {
    pub(super) fn new(has_key: bool) -> Self {
        let keyring = Keyring::new(has_key.then_some(KEY)).expect("it is a key");
        Self(Arc::new(Mutex::new(keyring)))
    }

    fn present(&self) -> Keyring {
        self.0.lock().expect("no holder panics").clone()
    }
}

impl KeyStore for Keys {
    fn save(&self, keyring: &Keyring) -> Result<(), String> {
        *self.0.lock().expect("no holder panics") = keyring.clone();
        Ok(())
    }
}

/// A memberlist alone, or with serf above it.
pub(super) trait Machine: Sized {
    fn create(name: &str, address: SocketAddr, config: Config, keys: &Keys, now: Instant) -> Self;
    fn join(&mut self, to: SocketAddr, now: Instant) -> Option<StreamId>;
    fn receive_packet(&mut self, from: SocketAddr, packet: &[u8], now: Instant);
    fn receive_stream(&mut self, from: SocketAddr, message: Vec<u8>, now: Instant) -> StreamReply;
    fn stream_ended(&mut self, id: StreamId, result: Result<Vec<u8>, String>, now: Instant) -> Result<(), String>;
    fn next_timeout(&self) -> Option<Instant>;
    fn handle_timeout(&mut self, now: Instant);
    fn poll_transmit(&mut self) -> Option<Transmit>;
    fn refusals(&self, now: Instant) -> Vec<Refusal>;
    fn is_alive(&self, name: &str) -> bool;
    /// Members that are kept, whatever their state.
    fn kept(&self) -> usize;
    /// Length of the longest queue of messages to gossip.
    fn longest_queue(&self) -> usize;
    /// Follows the events of the member in its snapshot. Returns the lines to append to the file.
    fn follow(&mut self, snapshot: &mut Snapshot) -> String;
}

/// Methods that both have under the same names.
macro_rules! same_methods {
    () => {
        fn receive_packet(&mut self, from: SocketAddr, packet: &[u8], now: Instant) {
            Self::receive_packet(self, from, packet, now);
        }
        fn receive_stream(&mut self, from: SocketAddr, message: Vec<u8>, now: Instant) -> StreamReply {
            Self::receive_stream(self, from, message, now)
        }
        fn stream_ended(&mut self, id: StreamId, result: Result<Vec<u8>, String>, now: Instant) -> Result<(), String> {
            Self::stream_ended(self, id, result, now)
        }
        fn next_timeout(&self) -> Option<Instant> {
            Self::next_timeout(self)
        }
        fn handle_timeout(&mut self, now: Instant) {
            Self::handle_timeout(self, now);
        }
        fn poll_transmit(&mut self) -> Option<Transmit> {
            Self::poll_transmit(self)
        }
        fn refusals(&self, now: Instant) -> Vec<Refusal> {
            self.troubles(now).map(|trouble| trouble.refusal.clone()).collect()
        }
    };
}

impl Machine for Memberlist<()> {
    same_methods!();
    fn create(name: &str, address: SocketAddr, config: Config, _keys: &Keys, now: Instant) -> Self {
        let identity = Identity { name: name.into(), address, protocol: 2, delegate_versions: [2, 5, 4] };
        Self::new(identity, config, (), 1, now)
    }
    fn join(&mut self, to: SocketAddr, now: Instant) -> Option<StreamId> {
        Self::join(self, to, None, now)
    }
    fn is_alive(&self, name: &str) -> bool {
        self.member(name).is_some_and(|(_, state, _)| state == State::Alive)
    }
    fn kept(&self) -> usize {
        self.members().count()
    }
    fn longest_queue(&self) -> usize {
        self.queued()
    }
    fn follow(&mut self, _snapshot: &mut Snapshot) -> String {
        String::new()
    }
}

impl Machine for Serf {
    same_methods!();
    fn create(name: &str, address: SocketAddr, config: Config, keys: &Keys, now: Instant) -> Self {
        let config = SerfConfig::new(name, Tags::from([("role".into(), "node".into())]), config);
        let config = SerfConfig { queue_depth_min: QUEUE_DEPTH, key_store: Some(Arc::new(keys.clone())), ..config };
        Self::new(config, address, 1, now).expect("the tags are short")
    }
    fn join(&mut self, to: SocketAddr, now: Instant) -> Option<StreamId> {
        Self::join(self, to, None, false, now)
    }
    fn is_alive(&self, name: &str) -> bool {
        self.member(name).is_some_and(|member| member.status == Status::Alive)
    }
    fn kept(&self) -> usize {
        self.stats().members
    }
    fn longest_queue(&self) -> usize {
        self.stats().queued.into_iter().max().unwrap_or_default()
    }
    fn follow(&mut self, snapshot: &mut Snapshot) -> String {
        let events = iter::from_fn(|| self.poll_event());
        let mut lines: String = events.map(|event| snapshot.follow(Some(&event), [0; 3])).collect();
        lines.push_str(&snapshot.follow(None, self.times()));
        lines
    }
}

/// The member under test, with a clock and a snapshot file.
pub(super) struct Subject<M> {
    pub(super) member: M,
    now: Instant,
    keys: Keys,
    snapshot: Snapshot,
    file: String,
}

impl<M: Machine> Subject<M> {
    pub(super) fn new(has_key: bool) -> Self {
        let (now, keys) = (Instant::now(), Keys::new(has_key));
        let config = Config { members_max: MEMBERS_MAX, keyring: keys.present(), ..Config::lan() };
        let member = M::create(OWN, address(1), config, &keys, now);
        Self { member, now, keys, snapshot: Snapshot::default(), file: String::new() }
    }

    /// Calls the member, and checks its bounds.
    pub(super) fn with<T>(&mut self, call: impl FnOnce(&mut M, Instant) -> T) -> T {
        let result = call(&mut self.member, self.now);
        self.settle();
        result
    }

    /// Lets time pass. Nobody answers the member.
    pub(super) fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(at) = self.member.next_timeout().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            self.with(M::handle_timeout);
        }
        self.now = end;
    }

    fn settle(&mut self) {
        let sent: Vec<Transmit> = iter::from_fn(|| self.member.poll_transmit()).collect();
        assert!(sent.len() <= TRANSMITS_MAX, "{} packets and streams at once", sent.len());
        for transmit in sent {
            if let Transmit::Stream { id, .. } = transmit {
                let _failed_join = self.member.stream_ended(id, Err("nobody is there".into()), self.now);
            }
        }
        self.file.push_str(&self.member.follow(&mut self.snapshot));
        assert!(self.member.is_alive(OWN), "it holds itself for gone");
        assert!(self.member.kept() <= MEMBERS_MAX, "{} members", self.member.kept());
        let queued = self.member.longest_queue();
        assert!(queued <= QUEUE_DEPTH.max(2 * MEMBERS_MAX), "{queued} queued messages");
        assert!(self.member.refusals(self.now).len() <= TROUBLES_MAX);
    }

    /// Checks the snapshot file, and lets a member join whose name no input can know.
    pub(super) fn check(mut self, input: &[u8]) {
        assert_eq!(Snapshot::read(&self.file, false), self.snapshot, "the file tells something else: {:?}", self.file);
        let name = format!("newcomer-{:016x}", BuildHasherDefault::<DefaultHasher>::default().hash_one(input));
        let joined = self.joined_by(&name);
        if self.member.refusals(self.now).iter().any(|refusal| matches!(refusal, Refusal::Full(_))) && !joined {
            self.pass(FORGOTTEN);
            assert!(self.joined_by(&name), "the pool stays full");
        } else {
            assert!(joined, "{:?}", self.member.refusals(self.now));
        }
    }

    fn joined_by(&mut self, name: &str) -> bool {
        let config = Config { keyring: self.keys.present(), ..Config::lan() };
        let mut newcomer = M::create(name, address(99), config, &self.keys, self.now);
        let id = newcomer.join(address(1), self.now).expect("it has not left");
        let sent = iter::from_fn(|| newcomer.poll_transmit()).find_map(|transmit| match transmit {
            Transmit::Stream { bytes, .. } => Some(bytes),
            Transmit::Packet { .. } => None,
        });
        let message = whole(&sent.expect("a join opens a stream"));
        let reply = self.with(|member, now| member.receive_stream(address(99), message, now));
        let ended = newcomer.stream_ended(id, Ok(whole(&reply.bytes)), self.now);
        assert_eq!(ended, Ok(()), "the newcomer refuses the pool");
        assert!(newcomer.is_alive(OWN), "{:?}", newcomer.refusals(self.now));
        self.member.is_alive(name)
    }
}

/// Message of a stream that a member sent.
pub(super) fn whole(bytes: &[u8]) -> Vec<u8> {
    let mut assembler = Assembler::default();
    assert_eq!(assembler.feed(bytes), Ok(true), "a member sends whole messages");
    assembler.into_message()
}
