//! Corpora of the targets: what three members send each other while they join, ask, suspect each other and leave. Chance is seeded, so they
//! are the same each time.
use std::{
    collections::BTreeSet,
    net::SocketAddr,
    time::{Duration, Instant},
};

use proconsul_gossip::{
    Config, Event, KeyOperation, Keyring, LEAVE_LINE, QueryOptions, Serf, SerfConfig, Snapshot, Tags, Transmit,
    consul::{RECONNECT_TIMEOUT_TAG, ServerTags},
    encode_tags,
};

use proconsul_msgpack::{Value, to_vec};

use super::{
    machine::{address, whole},
    packets, seal,
};

/// Interval at which the members are called.
const STEP: Duration = Duration::from_millis(20);

/// Input of a target.
pub struct Seed {
    /// Name of the target.
    pub target: &'static str,
    /// File name.
    pub name: String,
    /// Content.
    pub input: Vec<u8>,
}

/// Seeds of all targets of gossip.
pub fn gossip_seeds() -> Vec<Seed> {
    let mut pool = Pool::new();
    pool.play();
    let mut seeds = Vec::new();
    let mut add = |target, name: String, input| seeds.push(Seed { target, name, input });
    let announcement = pool.packets.first().cloned().unwrap_or_default();
    for (number, (name, packet)) in distinct(&pool.packets, kind).into_iter().enumerate() {
        // In clear, encrypted, and with the other layers.
        let facts = [0, 0b0001, 0b1100, 0b1101][number % 4];
        let pause = [0, 1, 0, 2, 0][number % 5];
        let input = packets::input(facts, &[(announcement.clone(), 0), (packet, pause)]);
        add("gossip_packets", name, input);
    }
    let mut streams = distinct(&pool.streams, kind_and_length);
    let users = distinct(&pool.packets, kind).into_iter().filter(|(_, packet)| packet.first() == Some(&USER));
    streams.extend(users.map(|(name, packet)| (name, on_stream(&packet))));
    for (number, (name, message)) in streams.into_iter().enumerate() {
        let facts = [0, 0b0101][number % 2];
        add("gossip_stream", name, [&[facts, number as u8], &message[..]].concat());
    }
    pool.files.push([pool.files.last().map_or("", String::as_str), LEAVE_LINE].concat());
    pool.files.push(pool.snapshot.write());
    for (number, file) in pool.files.iter().enumerate() {
        let facts = (number % 2) as u8;
        add("gossip_snapshot", format!("file-{number:02}"), [&[facts], file.as_bytes()].concat());
    }
    for (name, facts, meta) in metadata() {
        add("gossip_tags", name.into(), [&[facts], &meta[..]].concat());
    }
    seeds
}

/// Messages that differ in their names.
fn distinct(messages: &[Vec<u8>], name: fn(&[u8]) -> String) -> Vec<(String, Vec<u8>)> {
    let mut seen = BTreeSet::new();
    let named = messages.iter().map(|message| (name(message), message.clone()));
    named.filter(|(name, _)| seen.insert(name.clone())).collect()
}

/// Names of memberlist's messages by their type bytes, and of serf's.
const KINDS: [&str; 14] = [
    "ping",
    "indirect-ping",
    "ack",
    "suspect",
    "alive",
    "dead",
    "states",
    "compound",
    "user",
    "compressed",
    "encrypted",
    "nack",
    "checksummed",
    "error",
];
/// Type byte of a user's message, which is serf's.
const USER: u8 = 8;
const USER_KINDS: [&str; 10] =
    ["leave", "join", "states", "event", "query", "answer", "conflict", "key-request", "key-response", "relay"];

/// Kind of a message; of a compound one the distinct kinds of its parts.
fn kind(message: &[u8]) -> String {
    match message {
        [7, count, rest @ ..] => {
            let (lengths, mut parts) = rest.split_at(usize::from(*count) * 2);
            let kinds = lengths.as_chunks().0.iter().map(|length| {
                let (part, behind) = parts.split_at(u16::from_be_bytes(*length).into());
                parts = behind;
                kind(part)
            });
            kinds.collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join("-")
        }
        [USER, kind, ..] => USER_KINDS[usize::from(*kind)].into(),
        [kind, ..] => KINDS[usize::from(*kind)].into(),
        [] => "empty".into(),
    }
}

/// Kind of a message on a stream, and its length in hundreds of bytes, as states grow.
fn kind_and_length(message: &[u8]) -> String {
    format!("{}-{}", kind(message), message.len() / 100)
}

/// Makes a message of a stream of a user's message in a packet, as memberlist sends it: with its length before it.
fn on_stream(packet: &[u8]) -> Vec<u8> {
    let header = Value::Map(vec![("UserMsgLen".into(), Value::Int(packet.len() as i64 - 1))]);
    [&packet[..1], &to_vec(&header).expect("it is short"), &packet[1..]].concat()
}

/// Members on a network without loss, on which single ones can be cut off. What reaches the first one is recorded.
struct Pool {
    members: Vec<Serf>,
    now: Instant,
    /// Member that no packet reaches, and from which none comes.
    cut_off: Option<usize>,
    /// No stream reaches a member that is cut off, either.
    no_streams: bool,
    /// Packets to the first member.
    packets: Vec<Vec<u8>>,
    /// Messages on streams to it, and answers that it gets.
    streams: Vec<Vec<u8>>,
    /// Snapshot of the first member, and the text of its file in several states.
    snapshot: Snapshot,
    files: Vec<String>,
}

impl Pool {
    fn new() -> Self {
        let now = Instant::now();
        let member = |number: u8| {
            let tags = Tags::from([("role".into(), "node".into()), ("dc".into(), "dc1".into())]);
            let name = char::from(b'a' + number).to_string();
            let config = SerfConfig::new(name, tags, Config::lan());
            Serf::new(config, address(number + 1), number.into(), now).expect("the tags are short")
        };
        let members = (0..3).map(member).collect();
        let (packets, streams) = (Vec::new(), Vec::new());
        let files = vec![String::new()];
        Self { members, now, cut_off: None, no_streams: false, packets, streams, snapshot: Snapshot::default(), files }
    }

    fn play(&mut self) {
        let [a, b, c] = [0, 1, 2];
        for member in [b, c] {
            self.with(member, |serf, now| serf.join(address(1), None, false, now));
            self.run(2);
        }
        self.with(b, |serf, now| serf.fire_event("deploy", b"v7", true, now).expect("it is short"));
        self.run(1);
        let options = QueryOptions {
            nodes: vec!["a".into(), "c".into()],
            tags: Tags::from([("role".into(), "^no".into())]),
            ack: true,
            relay_factor: 1,
            timeout: None,
        };
        for member in [a, b] {
            self.with(member, |serf, now| serf.ask("load", b"?", &options, now).expect("it is short"));
            self.run(4);
        }
        for operation in [KeyOperation::List, KeyOperation::Install] {
            self.with(b, |serf, now| serf.change_keys(operation, &seal::KEY, 0, now).expect("it is short"));
            self.run(4);
        }
        let tags = Tags::from([("role".into(), "db".into())]);
        self.with(b, |serf, now| serf.set_tags(tags, now).expect("they are short"));
        for (member, no_streams) in [(a, false), (c, false), (a, true), (c, true)] {
            (self.cut_off, self.no_streams) = (Some(member), no_streams);
            self.run(8);
            self.cut_off = None;
            self.run(40);
        }
        self.refuse();
        self.with(c, |serf, now| serf.leave(now));
        self.run(10);
        self.with(b, |serf, now| serf.force_leave("c", true, now));
        self.run(10);
    }

    /// Has the first member try to join a pool with a key.
    fn refuse(&mut self) {
        let keyring = Keyring::new([seal::KEY]).expect("it is a key");
        let config = SerfConfig::new("x", Tags::new(), Config { keyring, verify_outgoing: false, ..Config::lan() });
        let mut stranger = Serf::new(config, address(50), 1, self.now).expect("the tags are short");
        let states = self.streams.first().cloned().unwrap_or_default();
        self.streams.push(seal::open(&stranger.receive_stream(address(1), states, self.now).bytes));
    }

    fn with<T>(&mut self, place: usize, call: impl FnOnce(&mut Serf, Instant) -> T) {
        call(&mut self.members[place], self.now);
    }

    fn run(&mut self, seconds: u32) {
        let end = self.now + Duration::from_secs(seconds.into());
        let mut lines = String::new();
        while self.now < end {
            self.now += STEP;
            for place in 0..self.members.len() {
                self.members[place].handle_timeout(self.now);
                self.deliver(place);
                lines.push_str(&self.react(place));
            }
        }
        let file = self.files.last().cloned().unwrap_or_default();
        if !lines.is_empty() {
            self.files.push(file + &lines);
        }
    }

    /// Answers queries. Returns what the events of the first member add to its file.
    fn react(&mut self, place: usize) -> String {
        let (member, mut lines) = (&mut self.members[place], String::new());
        while let Some(event) = member.poll_event() {
            if let Event::Query(query) = &event {
                member.respond(query, b"low", self.now).expect("it is in time, and short");
            }
            if place == 0 {
                lines.push_str(&self.snapshot.follow(Some(&event), member.times()));
            }
        }
        lines
    }

    /// Delivers what a member sends, and what the others send in response.
    fn deliver(&mut self, from: usize) {
        while let Some(transmit) = self.members[from].poll_transmit() {
            match transmit {
                Transmit::Packet { to, bytes, .. } => {
                    let to = self.place(to);
                    if self.cut_off.is_some_and(|cut_off| [from, to].contains(&cut_off)) {
                        continue;
                    }
                    if to == 0 {
                        self.packets.push(seal::open(&bytes));
                    }
                    self.members[to].receive_packet(address(from as u8 + 1), &bytes, self.now);
                    self.deliver(to);
                }
                Transmit::Stream { id, to, bytes, .. } => {
                    let to = self.place(to);
                    if self.no_streams && self.cut_off.is_some_and(|cut_off| [from, to].contains(&cut_off)) {
                        let _failed_join = self.members[from].stream_ended(id, Err("cut off".into()), self.now);
                        continue;
                    }
                    let reply = self.members[to].receive_stream(address(from as u8 + 1), whole(&bytes), self.now).bytes;
                    self.streams.push(seal::open(if to == 0 { &bytes } else { &reply }));
                    self.members[from].stream_ended(id, Ok(whole(&reply)), self.now).expect("they fit");
                }
            }
        }
    }

    fn place(&self, to: SocketAddr) -> usize {
        (0..self.members.len()).find(|place| address(*place as u8 + 1) == to).expect("they know no others")
    }
}

/// Metadata of members, each with its name and the pool that it is for.
fn metadata() -> Vec<(&'static str, u8, Vec<u8>)> {
    let server = ServerTags {
        datacenter: "dc1".into(),
        node_id: "5e5bc1bd-8a3c-4d0d-8b2a-7f8e0a6c2b11".into(),
        build: "1.21.4:4dbd7ec2".into(),
        port: 8300,
        grpc_port: Some(8502),
        grpc_tls_port: Some(8503),
        wan_join_port: Some(8302),
        bootstrap_expect: 3,
        read_replica: true,
        use_tls: true,
        acls: true,
        ..ServerTags::default()
    };
    let client = [("role", "node"), ("dc", "dc1"), ("id", "7"), ("vsn", "2"), ("build", "1.21.4:4dbd7ec2")];
    let with = |tags: &[(&str, &str)], name: &str, value: &str| {
        let tags = tags.iter().copied().chain([(name, value)]);
        encode_tags(&tags.map(|(name, value)| (name.into(), value.into())).collect())
    };
    let mut founder = ServerTags { bootstrap: true, bootstrap_expect: 0, ..server.clone() }.tags();
    founder.insert(RECONNECT_TIMEOUT_TAG.into(), "72h0m0.5s".into());
    vec![
        ("server", 0, encode_tags(&server.tags())),
        ("server-wan", 1, encode_tags(&server.tags())),
        ("founder", 1, encode_tags(&founder)),
        ("client", 0, with(&client, "acls", "0")),
        ("client-wan", 1, with(&client, "acls", "0")),
        ("client-remembered", 0, with(&client, RECONNECT_TIMEOUT_TAG, "15m0s")),
        ("client-segment", 0, with(&client, "segment", "alpha")),
        ("client-partition", 0, with(&client, "ap", "web")),
        ("client-elsewhere", 0, with(&client[2..], "dc", "dc2")),
        ("client-own-id", 0, with(&client[..2], "id", "own-id")),
        ("role-alone", 0, b"web".to_vec()),
        ("no-tags", 0, encode_tags(&Tags::new())),
        ("nothing", 0, Vec::new()),
    ]
}
