//! In a message of several fields, each field arrives exactly, or as `serde_json` delivers it, or the message fails.
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    fmt::Debug,
    net::{IpAddr, Ipv6Addr, SocketAddrV6},
    time::Duration,
};

use bytes::Bytes;
use bytesize::ByteSize;
use fastrand::Rng;
use proconsul_compact::{decode, decode_like, decode_verified, offers_to, settle};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;

use crate::{BUDGET, encoded, lossy::*, verified};

const SEEDS: u64 = 600;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Leaf<Size = ByteSize, Data = Bytes, Ports = BTreeMap<u16, u8>> {
    Size(Size),
    Data(Data),
    Ports(Ports),
    Millis(Millis),
    Stamp(Stamp),
    Keep(Keep),
    Body(Body),
    Parsed(ParsedKeys),
    Address(IpAddr),
    Scoped(SocketAddrV6),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Field<A = Plain<Leaf>, B = Tagged<Leaf>, C = Untagged<Leaf>, D = Flat<Leaf>> {
    A(A),
    B(B),
    C(C),
    D(D),
}

/// The same types under other attributes.
type Moved = Field<Flat<Leaf>, Plain<Leaf>, Tagged<Leaf>, Untagged<Leaf>>;

/// Other types that read the same JSON.
type Retyped = Field<Tagged<Other>, Tagged<Other>, Plain<Another>, Flat<Another>>;
type Other = Leaf<Keep, Body, Limits>;
type Another = Leaf<Value, Vec<u8>, BTreeMap<String, u8>>;

/// Has fields by position, in a list, and in an order that changes.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Message<F> {
    pair: (F, F),
    list: Vec<F>,
    map: HashMap<u8, F>,
    set: HashSet<(u8, u8)>,
}

impl<F> Message<F> {
    fn fields(&self) -> Vec<&F> {
        let by_key = BTreeMap::from_iter(&self.map).into_values();
        [&self.pair.0, &self.pair.1].into_iter().chain(&self.list).chain(by_key).collect()
    }
}

fn field(random: &mut Rng) -> Field {
    let millis = random.choice([0, 1000, 1500, 1_500_000]).unwrap();
    let size = ByteSize(random.choice([1024, 1025, 5_400_000_000]).unwrap());
    let data = Bytes::from_static(random.choice([&b""[..], b"ab", b"ab", b"\xff", &[0xff; 1025]]).unwrap());
    let ports = BTreeMap::from([(random.u16(..3), 7), (80, 8)]);
    let value = match random.u8(..12) {
        0 | 1 => Leaf::Size(size),
        2 => Leaf::Data(data),
        3 => Leaf::Ports(ports),
        4 | 5 => Leaf::Millis(Millis(millis)),
        6 => Leaf::Stamp(Stamp(Duration::from_millis(millis))),
        7 => Leaf::Keep(if random.bool() { Keep::Size(size) } else { Keep::Files(size.0) }),
        8 => Leaf::Body(if random.bool() { Body::Binary(data) } else { Body::Text("ab".into()) }),
        9 => Leaf::Parsed(ParsedKeys(ports)),
        10 => Leaf::Address([10, 0, 0, 1].into()),
        _ => Leaf::Scoped(SocketAddrV6::new(Ipv6Addr::LOCALHOST, 80, 0, random.u32(..2))),
    };
    match random.u8(..5) {
        0 | 1 => Field::A(Plain { value }),
        2 => Field::B(tagged(value)),
        3 => Field::C(Untagged::Has(Plain { value })),
        _ => Field::D(flat(value)),
    }
}

fn message(seed: u64) -> Message<Field> {
    let random = &mut Rng::with_seed(seed);
    Message {
        pair: (field(random), field(random)),
        list: (0..random.u8(..3)).map(|_| field(random)).collect(),
        map: (0..random.u8(..3)).map(|key| (key, field(random))).collect(),
        set: (0..random.u8(..4)).map(|number| (number, 2 - number)).collect(),
    }
}

/// Returns a field's leaf as its `Debug` text, without the types around it.
fn leaf(field: &impl Debug) -> Option<String> {
    Some(format!("{field:?}").split_once("value: ")?.1.trim_end_matches([' ', '}', ')']).to_owned())
}

/// Sends every message from a generated client and by name. `receive` returns `None` for a failure, or nothing if the failure is allowed.
fn judge<F: Debug + PartialEq + DeserializeOwned>(receive: impl Fn([Vec<u8>; 2]) -> Vec<Option<Message<F>>>) {
    let (mut only_exact, mut only_as_json, mut faults) = (0, 0, BTreeMap::new());
    for seed in 0..SEEDS {
        let sent = message(seed);
        for arrived in receive([verified(&sent), encoded(&sent)]) {
            let Some(arrived) = arrived else {
                faults.extend(by_json::<Message<F>>(&sent).map(|_| (seed, format!("only JSON carries {sent:?}"))));
                continue;
            };
            assert_eq!((arrived.fields().len(), &arrived.set), (sent.fields().len(), &sent.set), "seed {seed}");
            for (sent, arrived) in sent.fields().into_iter().zip(arrived.fields()) {
                match (leaf(arrived) == leaf(sent), by_json::<F>(sent).is_ok_and(|json| json == *arrived)) {
                    (true, true) => {}
                    (true, false) => only_exact += 1,
                    (false, true) => only_as_json += 1,
                    (false, false) => faults.extend([(seed, format!("{sent:?} arrives as {arrived:?}"))]),
                }
            }
        }
    }
    assert!(faults.is_empty(), "{} of {SEEDS} seeds fail, first {:?}", faults.len(), faults.first_key_value());
    assert!(only_exact > SEEDS / 100 && only_as_json > SEEDS / 20, "{only_exact} and {only_as_json}");
}

fn by_handler<T: Serialize + DeserializeOwned>(messages: [Vec<u8>; 2]) -> Vec<Option<T>> {
    messages.iter().map(|message| decode_verified(message, BUDGET).ok()).collect()
}

fn by_name<T: DeserializeOwned>([reply, _]: [Vec<u8>; 2]) -> Vec<Option<T>> {
    match decode(&reply, BUDGET) {
        // Without `Serialize`, nothing shows which maps want numbers as keys and which want strings.
        Err(error) if error.to_string().contains("some types read numeric keys as numbers") => Vec::new(),
        result => vec![result.ok()],
    }
}

#[test]
fn for_the_senders_type() {
    judge::<Field>(by_handler);
}

#[test]
fn for_a_type_with_other_attributes() {
    judge::<Moved>(by_handler);
}

#[test]
fn for_a_type_with_other_fields() {
    judge::<Retyped>(by_handler);
}

#[test]
fn for_the_reply_of_a_call_by_name() {
    judge::<Field>(by_name);
}

#[test]
fn for_a_reply_by_name_with_other_attributes() {
    judge::<Moved>(by_name);
}

#[test]
fn a_layer_reads_what_the_handler_gets() {
    fn check<T: Debug + PartialEq + Serialize + DeserializeOwned>(seed: u64, request: Vec<u8>) {
        let Ok(without_layers) = decode_verified::<T>(&request, BUDGET) else { return };
        let settled = settle::<T>(&request, BUDGET).unwrap().unwrap_or(request);
        assert_eq!(decode_verified::<T>(&settled, BUDGET).unwrap(), without_layers, "seed {seed}");
        assert_eq!(decode_like::<T>(&settled, BUDGET, offers_to::<T>).unwrap(), without_layers, "seed {seed}");
    }
    for seed in 0..SEEDS / 3 {
        check::<Message<Field>>(seed, encoded(&message(seed)));
        check::<Message<Retyped>>(seed, verified(&message(seed)));
    }
}
