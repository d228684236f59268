//! Kinds of values that Rust services send, with the types that their authors would write: no field has an adapter.
use std::{
    collections::{BTreeMap, HashMap},
    net::{IpAddr, Ipv6Addr, SocketAddr},
    time::{Duration, SystemTime},
};

use chrono::{DateTime, Utc};
use fastrand::Rng;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Declares each kind with its row's label, its type and its sample.
macro_rules! kinds {
    ($($kind:ident $label:literal $type:ty = $sample:expr;)*) => {
        #[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
        pub enum Kind {
            $($kind),*
        }

        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        pub enum Value {
            $($kind($type)),*
        }

        impl Kind {
            pub fn label(self) -> &'static str {
                match self {
                    $(Self::$kind => $label),*
                }
            }

            /// Returns the same value in every call.
            pub fn sample(self) -> Value {
                let random = &mut Rng::with_seed(1);
                match self {
                    $(Self::$kind => Value::$kind(($sample as fn(&mut Rng) -> $type)(random))),*
                }
            }
        }
    };
}

kinds! {
    Vectors "8 vectors of 1,536 `f32`" Vec<Vec<f32>> = |it| many(it, 8, |it| many(it, 1536, Rng::f32));
    Blob "a `Vec<u8>` of 64 KiB" Vec<u8> = |it| bytes(it, 65_536);
    Peers "100 records with a `SocketAddr`" Vec<Peer> = |it| many(it, 100, peer);
    Log "100 log entries, each with two `Vec<u8>`" Vec<LogEntry> = |it| many(it, 100, log_entry);
    Hashes "500 hashes as `[u8; 32]`" Vec<[u8; 32]> = |it| many(it, 500, |it| [(); 32].map(|()| it.u8(..)));
    Events "1,000 values of an enum with four kinds of variant" Vec<Event> = |it| many(it, 1000, event);
    Names "1,000 strings beside one `IpAddr`" (IpAddr, Vec<String>) = |it| (address(it), many(it, 1000, word));
    Login "a small record with an `IpAddr` and a UUID" Login = |it| Login { session: id(it), user: word(it), from: address(it) };
    Numbers "5,000 random `u64`" Vec<u64> = |it| many(it, 5000, |it| it.u64(..));
    Scores "a map of 1,000 `u64` to `f64`" HashMap<u64, f64> = |it| many(it, 1000, |it| (it.u64(..), it.f64()));
    Payments "100 records with UUIDs and a `SystemTime`" Vec<Payment<SystemTime>> = |it| many(it, 100, payment);
    Receipts "100 records with UUIDs and chrono's `DateTime`" Vec<Payment<DateTime<Utc>>> = |it| many(it, 100, payment);
    Tree "a tree of 364 nodes" Node = |it| node(it, 5);
    Strings "1,000 strings" Vec<String> = |it| many(it, 1000, word);
    Points "2,000 points as `[f32; 3]`" Vec<[f32; 3]> = |it| many(it, 2000, |it| [(); 3].map(|()| it.f32()));
    Vertices "2,000 structs of three `f32`" Vec<Vertex> = |it| many(it, 2000, |it| Vertex { x: it.f32(), y: it.f32(), z: it.f32() });
    Hosts "200 IPv6 addresses" Vec<IpAddr> = |it| many(it, 200, |it| Ipv6Addr::from_bits(0x2001_0db8 << 96 | it.u128(..1 << 64)).into());
    Labels "a map of 1,000 strings" BTreeMap<String, String> = |it| many(it, 1000, |it| (word(it), word(it)));
    Levels "5,000 unit variants" Vec<Level> = |it| many(it, 5000, level);
    Tasks "200 records with options, an enum and a `Duration`" Vec<Task> = |it| many(it, 200, task);
    Balances "a map of 500 UUIDs to `u64`" HashMap<Uuid, u64> = |it| many(it, 500, |it| (id(it), it.u64(..100_000)));
    Samples "2,000 pairs of an `i64` and an `f64`" Vec<(i64, f64)> = |it| many(it, 2000, |it| (it.i64(1 << 40..1 << 41), it.f64()));
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Peer {
    name: String,
    address: SocketAddr,
    weight: u32,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct LogEntry {
    index: u64,
    term: u64,
    key: Vec<u8>,
    value: Vec<u8>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Event {
    Tick,
    Key(u32),
    Move(i32, i32),
    Rename { id: u64, name: String },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Login {
    session: Uuid,
    user: String,
    from: IpAddr,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Payment<Time> {
    id: Uuid,
    account: Uuid,
    at: Time,
    cents: u64,
    note: String,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Vertex {
    x: f32,
    y: f32,
    z: f32,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Node {
    name: String,
    children: Vec<Self>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Level {
    Trace,
    Debug,
    Info,
    Warning,
    Error,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Task {
    id: u64,
    owner: Option<String>,
    parent: Option<u64>,
    state: TaskState,
    timeout: Duration,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum TaskState {
    Queued,
    Running { worker: u32 },
    Failed(String),
}

fn many<T, All: FromIterator<T>>(random: &mut Rng, count: usize, one: impl Fn(&mut Rng) -> T) -> All {
    (0..count).map(|_| one(random)).collect()
}

fn bytes(random: &mut Rng, count: usize) -> Vec<u8> {
    many(random, count, |it| it.u8(..))
}

fn word(random: &mut Rng) -> String {
    let letters = random.usize(8..24);
    many(random, letters, Rng::lowercase)
}

fn id(random: &mut Rng) -> Uuid {
    Uuid::from_u128(random.u128(..))
}

fn address(random: &mut Rng) -> IpAddr {
    [10, random.u8(..), random.u8(..), random.u8(..)].into()
}

fn peer(random: &mut Rng) -> Peer {
    Peer { name: word(random), address: (address(random), random.u16(1024..)).into(), weight: random.u32(..100) }
}

fn log_entry(random: &mut Rng) -> LogEntry {
    LogEntry { index: random.u64(..1 << 24), term: 7, key: bytes(random, 16), value: bytes(random, 100) }
}

fn event(random: &mut Rng) -> Event {
    match random.u8(..4) {
        0 => Event::Tick,
        1 => Event::Key(random.u32(..1000)),
        2 => Event::Move(random.i32(-1000..1000), random.i32(-1000..1000)),
        _ => Event::Rename { id: random.u64(..1 << 24), name: word(random) },
    }
}

fn level(random: &mut Rng) -> Level {
    [Level::Trace, Level::Debug, Level::Info, Level::Warning, Level::Error][random.usize(..5)]
}

fn task(random: &mut Rng) -> Task {
    Task {
        id: random.u64(..1 << 24),
        owner: random.bool().then(|| word(random)),
        parent: random.bool().then(|| random.u64(..1 << 24)),
        state: match random.u8(..3) {
            0 => TaskState::Queued,
            1 => TaskState::Running { worker: random.u32(..1000) },
            _ => TaskState::Failed(word(random)),
        },
        timeout: Duration::from_millis(random.u64(..600_000)),
    }
}

fn payment<Time: From<SystemTime>>(random: &mut Rng) -> Payment<Time> {
    let at = (SystemTime::UNIX_EPOCH + Duration::from_nanos(random.u64(1 << 60..1 << 61))).into();
    Payment { id: id(random), account: id(random), at, cents: random.u64(..100_000), note: word(random) }
}

fn node(random: &mut Rng, depth: u8) -> Node {
    Node { name: word(random), children: many(random, if depth > 0 { 3 } else { 0 }, |it| node(it, depth - 1)) }
}
