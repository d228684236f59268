//! Types that nest all of serde's representations, and their values at the edges.
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV6},
    num::NonZeroI64,
    ops::Bound,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use chrono::{DateTime, FixedOffset, NaiveDate, Utc};
use fastrand::Rng;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Node {
    Leaf(Leaf),
    Pair(Box<Node>, Leaf),
    Fields {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        children: Vec<Node>,
        /// Tells a missing field from a null, as a patch does.
        #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
        patch: Option<Option<Leaf>>,
    },
    Internal(Box<Internal>),
    Adjacent(Box<Adjacent>),
    Untagged(Box<Untagged>),
    Flat(Box<Flat>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type")]
pub(super) enum Internal {
    Unit,
    Fields { node: Node, id: Uuid },
    Newtype(Named),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "t", content = "c")]
pub(super) enum Adjacent {
    Unit,
    Newtype(Node),
    Tuple(Leaf, u8),
    Fields { node: Node },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Untagged {
    Nothing,
    Id(Uuid),
    Address(IpAddr),
    Number(i64),
    Text(String),
    Data(Bytes),
    Named(Named),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Named {
    named: Node,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Flat {
    own: Leaf,
    #[serde(flatten)]
    inner: Named,
    #[serde(flatten)]
    rest: BTreeMap<String, Leaf>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Leaf {
    Unit,
    Empty((), Marker, [u8; 0], Nothing),
    Small(bool, char, i8, u16, NonZeroI64),
    Long(u64, i64),
    Floats(f32, f64),
    Text(Option<String>),
    Data(Bytes, Vec<u8>),
    Id(Uuid),
    Times(DateTime<Utc>, DateTime<FixedOffset>, NaiveDate, Duration, SystemTime),
    Addresses(IpAddr, SocketAddr),
    Path(PathBuf),
    Json(Value),
    Standard(Result<u8, String>, Bound<u8>, BTreeSet<i8>),
    ById(BTreeMap<Uuid, u8>, BTreeMap<IpAddr, u8>),
    ByAnything(BTreeMap<i8, u8>, BTreeMap<(bool, Option<u8>), u8>, BTreeMap<Bytes, u8>),
    Wide(u128, i128),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Marker;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Nothing {}

fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<Leaf>>, D::Error> {
    Option::deserialize(from).map(Some)
}

pub(super) struct Generator {
    pub(super) random: Rng,
    /// Also makes NaN, 128-bit numbers and keys that JSON lacks.
    pub(super) goes_beyond_json: bool,
}

impl Generator {
    fn one_of<T, const N: usize>(&mut self, values: [T; N]) -> T {
        self.random.choice(values).unwrap()
    }

    fn text(&mut self) -> String {
        let length = self.one_of([15, 16, 31, 32, 255, 256]);
        self.one_of(["", "\0", "é─😀", "null", "1", "type", &"x".repeat(length)]).to_owned()
    }

    fn bytes(&mut self) -> Bytes {
        self.one_of([&b""[..], b"abc", b"\xff\0", &[0; 16], &[0xc1; 300]]).to_vec().into()
    }

    fn id(&mut self) -> Uuid {
        let any = self.random.u128(..);
        Uuid::from_u128(self.one_of([0, 1, u128::MAX, u128::from_be_bytes(*b"sixteen letters!"), any]))
    }

    fn address(&mut self) -> IpAddr {
        let mapped = Ipv6Addr::from(0xffff_7f00_0001).into();
        self.one_of([[0; 4].into(), [127, 0, 0, 1].into(), Ipv6Addr::UNSPECIFIED.into(), [0xff_u8; 16].into(), mapped])
    }

    /// `is_buffered`: serde reads the value through its buffer, which has no 128-bit numbers in any format.
    pub(super) fn node(&mut self, depth: u8, is_buffered: bool) -> Node {
        let inner = |this: &mut Self, buffers: bool| this.node(depth.saturating_sub(1), is_buffered || buffers);
        match if depth == 0 { 0 } else { self.random.u8(..8) } {
            0 => Node::Leaf(self.leaf(is_buffered)),
            1 => Node::Pair(inner(self, false).into(), self.leaf(is_buffered)),
            2 => Node::Fields {
                children: (0..self.random.u8(..3)).map(|_| inner(self, false)).collect(),
                patch: self.random.bool().then(|| self.random.bool().then(|| self.leaf(is_buffered))),
            },
            3 => Node::Internal(Box::new(match self.random.u8(..5) {
                0 => Internal::Unit,
                1 | 2 => Internal::Fields { node: inner(self, true), id: self.id() },
                _ => Internal::Newtype(Named { named: inner(self, true) }),
            })),
            4 => Node::Adjacent(Box::new(match self.random.u8(..4) {
                0 => Adjacent::Unit,
                1 => Adjacent::Newtype(inner(self, false)),
                2 => Adjacent::Tuple(self.leaf(is_buffered), 1),
                _ => Adjacent::Fields { node: inner(self, false) },
            })),
            5 | 6 => Node::Untagged(Box::new(match self.random.u8(..9) {
                0 => Untagged::Nothing,
                1 => Untagged::Id(self.id()),
                2 => Untagged::Address(self.address()),
                3 => Untagged::Number(self.one_of([0, i64::MIN, i64::MAX])),
                4 => Untagged::Text(self.text()),
                5 => Untagged::Data(self.bytes()),
                _ => Untagged::Named(Named { named: inner(self, true) }),
            })),
            _ => Node::Flat(Box::new(Flat {
                own: self.leaf(is_buffered),
                inner: Named { named: inner(self, true) },
                rest: (0..self.random.u8(..3)).map(|_| (self.text(), self.leaf(true))).collect(),
            })),
        }
    }

    fn leaf(&mut self, is_buffered: bool) -> Leaf {
        let kinds = if self.goes_beyond_json { 17 - u8::from(is_buffered) } else { 14 };
        match self.random.u8(..kinds) {
            0 => Leaf::Unit,
            1 => Leaf::Empty((), Marker, [], Nothing {}),
            2 => Leaf::Small(
                self.random.bool(),
                self.one_of(['\0', 'é', char::MAX]),
                self.one_of([i8::MIN, -33, -32, -1, 0, i8::MAX]),
                self.one_of([127, 128, 255, 256, u16::MAX]),
                self.one_of([NonZeroI64::MIN, NonZeroI64::MAX]),
            ),
            3 => {
                Leaf::Long(self.one_of([1 << 16, 1 << 32, u64::MAX]), self.one_of([-129, -32_769, -1 << 31, i64::MIN]))
            }
            4 => Leaf::Floats(self.one_of([0.1, -0.0, f32::MAX]), self.one_of([0.1, 1.0, f64::MIN_POSITIVE, f64::MAX])),
            5 => Leaf::Text(self.random.bool().then(|| self.text())),
            6 => Leaf::Data(self.bytes(), self.bytes().into()),
            7 => Leaf::Id(self.id()),
            8 => {
                let leap_second = DateTime::from_timestamp(59, 1_500_000_000).unwrap();
                let time = self.one_of([DateTime::UNIX_EPOCH, DateTime::<Utc>::MAX_UTC, leap_second]);
                let local = leap_second.with_timezone(&FixedOffset::west_opt(self.one_of([0, 12_600])).unwrap());
                let duration = self.one_of([Duration::ZERO, Duration::MAX]);
                Leaf::Times(
                    time,
                    local,
                    self.one_of([NaiveDate::MIN, NaiveDate::MAX]),
                    duration,
                    SystemTime::UNIX_EPOCH,
                )
            }
            9 => {
                let scoped = SocketAddrV6::new(Ipv6Addr::LOCALHOST, 80, 0, 7).into();
                let plain = (self.address(), 0).into();
                Leaf::Addresses(self.address(), self.one_of([plain, scoped]))
            }
            10 => Leaf::Path(PathBuf::from("a/..").join(self.text())),
            11 => {
                Leaf::Json(self.one_of([json!(null), json!([-1, 1.5, u64::MAX]), json!({ "a": { "": [] }, "b": {} })]))
            }
            12 => Leaf::Standard(
                self.one_of([Ok(0), Err(String::new())]),
                self.one_of([Bound::Unbounded, Bound::Excluded(1)]),
                (-20..self.random.i8(-20..0)).collect(),
            ),
            13 => Leaf::ById([(self.id(), 1)].into(), [(self.address(), 2)].into()),
            14 => Leaf::ByAnything([(-1, 1), (1, 2)].into(), [((true, None), 3)].into(), [(self.bytes(), 4)].into()),
            15 => Leaf::Floats(self.one_of([f32::NAN, f32::INFINITY]), self.one_of([f64::NAN, f64::NEG_INFINITY])),
            _ => Leaf::Wide(self.one_of([0, 1 << 64, u128::MAX]), self.one_of([-1, -1 << 64, i128::MIN, i128::MAX])),
        }
    }
}
