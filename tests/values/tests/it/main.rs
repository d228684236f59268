//! A value that round-trips through bincode or through `serde_json` round-trips here, also with the types of other crates.
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv6Addr, SocketAddrV6},
};

use bytes::Bytes;
use bytesize::ByteSize;
use fastrand::Rng;
use indexmap::IndexMap;
use proconsul_compact::{Budget, decode, decode_verified, digest, encode_into, encode_verified};
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use time::{Date, Duration, OffsetDateTime, Time, UtcOffset};
use uuid::Uuid;

const SEEDS: u64 = 3000;
const BUDGET: Budget = Budget::of_request(64 << 20);

bitflags::bitflags! {
    #[derive(Debug, Serialize, Deserialize)]
    struct Access: u32 {
        const READ = 1;
        const WRITE = 2;
    }
}

#[derive(Debug, Serialize, Deserialize)]
enum Node {
    Size(Size),
    Access(Access),
    Price(Decimal),
    Moment(OffsetDateTime),
    Parts(Date, Time, UtcOffset, Duration),
    Rfc3339(#[serde(with = "time::serde::rfc3339")] OffsetDateTime),
    Addresses(IpAddr, SocketAddrV6),
    Data(Uuid, Bytes),
    Wide(u128, f32),
    Numbers(Vec<u8>, Vec<i64>, Vec<f32>, [u16; 20], Vec<(i32, i32)>),
    Nulls(Option<Option<u8>>, Option<()>),
    Ordered(IndexMap<String, Node>),
    ByDate(IndexMap<Date, Node>),
    List(Vec<Node>),
    Optional(Option<Box<Node>>),
    Tagged(Box<Tagged>),
    Untagged(Box<Untagged>),
    Flat(Box<Flat>),
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Has { node: Node },
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Id(Uuid),
    Data(Bytes),
    Has { node: Node },
}

#[derive(Debug, Serialize, Deserialize)]
struct Flat {
    own: Node,
    #[serde(flatten)]
    rest: BTreeMap<String, Node>,
}

/// A size whose `Debug` text has every digit.
#[derive(Serialize, Deserialize)]
struct Size(ByteSize);

impl std::fmt::Debug for Size {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.as_u64().fmt(f)
    }
}

fn one_of<T, const N: usize>(random: &mut Rng, values: [T; N]) -> T {
    random.choice(values).unwrap()
}

fn moment(random: &mut Rng) -> OffsetDateTime {
    let offset = UtcOffset::from_whole_seconds(one_of(random, [0, 3600, -12_600, 1234])).unwrap();
    let nanos = random.i128(-100_000_000_000_000_000_000..100_000_000_000_000_000_000);
    OffsetDateTime::from_unix_timestamp_nanos(one_of(random, [0, nanos])).unwrap().to_offset(offset)
}

fn node(random: &mut Rng, depth: u8) -> Node {
    let inner = |random: &mut Rng| node(random, depth - 1);
    let any = random.u64(..) >> random.u8(..64);
    match if depth == 0 { random.u8(..12) } else { random.u8(7..19) } {
        0 | 9 => Node::Size(Size(ByteSize(one_of(random, [0, 1024, 1025, 5_400_000_000, u64::MAX, any])))),
        1 => Node::Access(Access::from_bits_retain(random.u32(..16))),
        2 => Node::Price(Decimal::new(any.cast_signed(), random.u32(..29))),
        3 => Node::Moment(moment(random)),
        4 => {
            let moment = moment(random);
            let duration = one_of(random, [Duration::MIN, Duration::nanoseconds(-1), Duration::milliseconds(1500)]);
            Node::Parts(moment.date(), moment.time(), moment.offset(), duration)
        }
        5 => Node::Rfc3339(moment(random)),
        6 => Node::Addresses([10, 0, 0, 1].into(), SocketAddrV6::new(Ipv6Addr::LOCALHOST, 80, 0, random.u32(..2))),
        7 => Node::Data(Uuid::from_u128(any.into()), Bytes::from(vec![random.u8(..); 16])),
        8 => Node::Wide(u128::from(any) << 32, one_of(random, [0.1, f32::INFINITY])),
        10 => {
            let (count, shift) = (random.usize(..100), random.u8(..64));
            let bytes = (0..count).map(|_| random.u8(..)).collect();
            let integers = (0..count).map(|_| random.i64(..) >> shift).collect();
            let rows = (0..count).map(|_| (random.i32(..) >> (shift / 2), 1)).collect();
            Node::Numbers(bytes, integers, (0..count).map(|_| random.f32()).collect(), [any as u16; 20], rows)
        }
        11 => Node::Nulls(one_of(random, [None, Some(None), Some(Some(1))]), random.bool().then_some(())),
        17 => Node::Ordered((0..random.u8(..4)).map(|_| (random.u8(..).to_string(), inner(random))).collect()),
        16 => Node::ByDate((0..random.u8(..3)).map(|_| (moment(random).date(), inner(random))).collect()),
        12 => Node::List((0..random.u8(..4)).map(|_| inner(random)).collect()),
        13 => Node::Optional(random.bool().then(|| inner(random).into())),
        14 => Node::Tagged(Tagged::Has { node: inner(random) }.into()),
        15 => Node::Untagged(Box::new(match random.u8(..4) {
            0 => Untagged::Id(Uuid::from_u128(any.into())),
            1 => Untagged::Data(vec![random.u8(..); 16].into()),
            _ => Untagged::Has { node: inner(random) },
        })),
        _ => Node::Flat(Flat { own: inner(random), rest: [("more".into(), inner(random))].into() }.into()),
    }
}

#[test]
fn whatever_round_trips_through_bincode_or_serde_json_round_trips_here() {
    // The numbers of values that only JSON, only bincode, and both bring back.
    let mut judged = [0; 3];
    for seed in 0..SEEDS {
        let node = node(&mut Rng::with_seed(seed), (seed % 4) as u8);
        let text = |node: &Node| format!("{node:?}");
        let by_json = serde_json::to_string(&node).and_then(|json| serde_json::from_str(&json)).ok();
        let by_bincode = bincode::serialize(&node).and_then(|bytes| bincode::deserialize(&bytes)).ok();
        match [by_json, by_bincode].map(|back| back.is_some_and(|back| text(&back) == text(&node))) {
            [false, false] => continue,
            [true, false] => judged[0] += 1,
            [false, true] => judged[1] += 1,
            [true, true] => judged[2] += 1,
        }
        let (mut verified, mut unchecked) = (Vec::new(), Vec::new());
        encode_verified::<Node>(&mut verified, None, &node).unwrap();
        encode_into(&mut unchecked, &node).unwrap();
        let ways = [
            ("between typed peers", decode_verified(&verified, BUDGET)),
            ("as the argument of a call by name", decode_verified(&unchecked, BUDGET)),
            ("as the reply of a call by name", decode(&verified, BUDGET)),
        ];
        for (way, arrived) in ways {
            assert_eq!(
                arrived.as_ref().map(text).ok(),
                Some(text(&node)),
                "seed {seed}, {way}: {:?}",
                arrived.as_ref().err()
            );
        }
    }
    assert!(judged.iter().all(|count| *count > SEEDS / 20), "{judged:?}");
}

#[test]
fn a_reordered_index_map_has_another_digest() {
    assert_ne!(digest(&IndexMap::from([(1, 1), (2, 2)])), digest(&IndexMap::from([(2, 2), (1, 1)])));
}
