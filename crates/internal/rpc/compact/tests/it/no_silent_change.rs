//! A value that its reader would take for another one arrives exactly, or its message fails with the field and a remedy.
use std::{
    collections::BTreeMap,
    fmt::{self, Debug},
    net::SocketAddr,
};

use bytes::Bytes;
use bytesize::ByteSize;
use proconsul_compact::{DecodeError, EncodeVerdict, decode, decode_like, decode_verified, offers_to, settle};
use proconsul_msgpack::{GoStr, Time};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{DeserializeOwned, Error, Visitor},
};
use serde_json::{Value, json};

use crate::{BUDGET, converted, lossy::*, outcome_of, verified};

const SIZE: ByteSize = ByteSize(5_400_000_000);
const ERASED: Option<Option<u32>> = Some(None);

type Ports = BTreeMap<u16, u8>;

fn ports() -> Ports {
    [(80, 1)].into()
}

fn by_name<T: DeserializeOwned>(reply: &(impl Serialize + DeserializeOwned)) -> Result<T, DecodeError> {
    decode(&verified(reply), BUDGET)
}

#[track_caller]
fn assert_fails<T: Debug>(result: Result<T, DecodeError>, field: &str, remedy: &str) {
    let error = result.unwrap_err();
    let text = format!("{}: {error}", error.path());
    assert!(text.contains(field) && text.contains(remedy), "{text}");
}

#[test]
fn an_erasure_does_not_become_no_change() {
    fn check<T: Debug + Serialize + DeserializeOwned>(sent: &(impl Serialize + DeserializeOwned), field: &str) {
        assert_fails(converted::<T>(sent), field, "give the field the sender's type");
        assert_fails(by_name::<T>(sent), field, "give the field the sender's type");
    }
    check::<Plain<Option<u32>>>(&Plain { value: ERASED }, ".value");
    check::<Tagged<Option<u32>>>(&tagged(ERASED), ".value");
    check::<Untagged<Option<u32>>>(&Plain { value: ERASED }, ".value");
    check::<Flat<Option<u32>>>(&flat(ERASED), ".value");
    check::<Plain<Option<Option<u32>>>>(&Plain { value: Some(ERASED) }, ".value");
    let last_is_refused = (vec![tagged(ERASED); 100], tagged(ERASED));
    check::<(Vec<Tagged<Option<Option<u32>>>>, Tagged<Option<u32>>)>(&last_is_refused, "[1].value");
}

#[test]
fn a_size_in_a_reply_by_name_does_not_become_a_count_or_vanish() {
    assert_fails(by_name::<Tagged<Keep>>(&tagged(SIZE)), ".value", "generated client");
    assert_fails(by_name::<Flat<String>>(&flat(SIZE)), ".value", "generated client");
}

#[test]
fn a_json_value_gets_the_text_of_a_size_beside_a_size_that_stays_exact() {
    let (sent, text) = ((tagged(SIZE), tagged(SIZE)), || json!(SIZE));
    assert_eq!(by_name::<(Value, Tagged<ByteSize>)>(&sent).unwrap(), (json!(tagged(SIZE)), tagged(SIZE)));
    assert_eq!(by_name::<Tagged<(ByteSize, Value)>>(&tagged((SIZE, SIZE))).unwrap(), tagged((SIZE, text())));
    let rows = by_name::<Vec<Tagged<(ByteSize, Value)>>>(&vec![tagged((SIZE, SIZE)); 2000]).unwrap();
    assert!(rows == vec![tagged((SIZE, text())); 2000]);
    let keyed = tagged(BTreeMap::from([(SIZE, SIZE)]));
    assert_eq!(by_name::<Value>(&keyed).unwrap(), json!(keyed));
}

#[test]
fn a_json_value_gets_the_text_of_a_size_that_another_variant_of_a_long_list_reads_exactly() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Event<T> {
        Grown {
            name: String,
            size: ByteSize,
        },
        Noted {
            name: String,
            size: T,
        },
        #[serde(other)]
        Unknown,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Row<T> {
        host: String,
        #[serde(flatten)]
        event: Event<T>,
    }
    fn events<T: Clone>(noted: T) -> impl Iterator<Item = Event<T>> {
        (0..2000).map(move |number| match (number % 3, format!("disk-{number}")) {
            (0, name) => Event::Noted { name, size: noted.clone() },
            (_, name) => Event::Grown { name, size: SIZE },
        })
    }
    fn rows<T: Clone>(noted: T) -> Vec<Row<T>> {
        events(noted).zip(0..).map(|(event, number)| Row { host: format!("host-{number}"), event }).collect()
    }
    let arrived = by_name::<Vec<Event<Value>>>(&Vec::from_iter(events(SIZE))).unwrap();
    assert!(arrived.iter().cloned().eq(events(json!(SIZE))), "{:?}", &arrived[..2]);
    let arrived = by_name::<Vec<Row<Value>>>(&rows(SIZE)).unwrap();
    assert!(arrived == rows(json!(SIZE)), "{:?}", &arrived[..2]);
    assert!(by_name::<Vec<Row<ByteSize>>>(&rows(SIZE)).unwrap() == rows(SIZE));
}

#[test]
fn a_layer_does_not_read_a_binary_number_in_another_unit() {
    /// Its binary representation is in milliseconds. Readable formats have a text, or a number of seconds.
    #[derive(Debug, PartialEq)]
    struct Timeout(u64);

    impl Serialize for Timeout {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            if to.is_human_readable() { to.collect_str(&(self.0 / 1000)) } else { self.0.serialize(to) }
        }
    }

    impl<'de> Deserialize<'de> for Timeout {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            if !from.is_human_readable() {
                return u64::deserialize(from).map(Self);
            }
            from.deserialize_any(NumberOrText).map(|seconds| Self(1000 * seconds))
        }
    }
    let request = settle::<Plain<Timeout>>(&verified(&Plain { value: Timeout(1500) }), BUDGET).unwrap().unwrap();
    let handler = offers_to::<Plain<Timeout>>;
    assert_fails(decode_like::<Flat<Timeout>>(&request, BUDGET, handler), ".value", "the sender's type");
    assert_eq!(decode_like(&request, BUDGET, handler).ok(), Some(Plain { value: Timeout(1500) }));
}

/// Reads a number, or its digits, without creating an error for either.
struct NumberOrText;

impl Visitor<'_> for NumberOrText {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number or its digits")
    }

    fn visit_u64<E>(self, number: u64) -> Result<u64, E> {
        Ok(number)
    }

    fn visit_str<E: Error>(self, digits: &str) -> Result<u64, E> {
        digits.parse().map_err(E::custom)
    }
}

#[test]
fn keys_that_two_variants_read_in_different_ways_fail() {
    const REMEDY: &str = "give the enum a tag";
    #[track_caller]
    fn check<T: Debug + Serialize + DeserializeOwned>(sent: T, field: &str) {
        assert_fails(by_name::<T>(&sent), field, REMEDY);
        assert_fails(converted::<T>(&sent), field, REMEDY);
    }
    let parsed = || ParsedKeys(ports());
    check(Plain { value: Either::<Ports, _>::Second(parsed()) }, ".value");
    check(Plain { value: Either::<_, ParsedKeys>::First(ports()) }, ".value");
    check(Plain { value: Either::<_, Ports>::First(parsed()) }, ".value");
    check(Plain { value: Either::<ParsedKeys, _>::Second(ports()) }, ".value");
    check((tagged(ports()), Plain { value: Either::<_, Ports>::First(parsed()) }), "[1].value");
}

#[test]
fn numeric_keys_arrive_in_a_type_that_also_parses_them_and_before_a_json_value() {
    #[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    #[serde(from = "Either<u16, String>")]
    struct Port(u16);

    impl From<Either<u16, String>> for Port {
        fn from(port: Either<u16, String>) -> Self {
            match port {
                Either::First(number) => Self(number),
                Either::Second(digits) => Self(digits.parse().unwrap()),
            }
        }
    }
    #[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
    struct Id(u64);

    impl<'de> Deserialize<'de> for Id {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            from.deserialize_any(NumberOrText).map(Self)
        }
    }
    #[track_caller]
    fn check<T: Debug + PartialEq + Serialize + DeserializeOwned>(sent: T) {
        assert_eq!(converted::<T>(&sent).unwrap(), sent);
        assert_eq!(by_name::<T>(&sent).unwrap(), sent);
    }
    check(tagged(BTreeMap::from([(Port(80), Either::<String, u8>::Second(1)), (Port(443), Either::Second(2))])));
    check(flat(BTreeMap::from([(Id(1), 1), (Id(u64::MAX), 1)])));
    check(Either::<_, Value>::First(Ports::from([(80, 1), (443, 2)])));
    check(Untagged::Has(Plain { value: ports() }));
}

#[test]
fn an_address_arrives_exactly_in_a_field_that_reads_only_a_part_of_its_text() {
    /// Reads the text without its port, and the binary representation whole.
    fn without_port<'de, D: Deserializer<'de>>(from: D) -> Result<SocketAddr, D::Error> {
        let port_mask = if from.is_human_readable() { 0 } else { u16::MAX };
        SocketAddr::deserialize(from).map(|address| SocketAddr::new(address.ip(), address.port() & port_mask))
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Target {
        Exact(SocketAddr),
        Host(#[serde(deserialize_with = "without_port")] SocketAddr),
    }
    let address = |port| SocketAddr::from(([10, 0, 0, 1], port));
    let sent = vec![Target::Exact(address(80)), Target::Host(address(0)), Target::Host(address(443))];
    assert_eq!(decode_verified::<Vec<Target>>(&verified(&sent), BUDGET).unwrap(), sent);
    assert_eq!(by_name::<Vec<Target>>(&sent).unwrap(), sent);
}

#[test]
fn a_flattened_map_does_not_vanish_among_many_maps_of_a_reply_by_name() {
    type Reply = (Vec<Tagged<Ports>>, Flat<ParsedKeys>);
    let sent: Reply = (vec![tagged(ports()); 40], flat(ParsedKeys(ports())));
    assert_fails(by_name::<Reply>(&sent), "[1].value", "generated client");
    assert_eq!(converted::<Reply>(&sent).unwrap(), sent);
}

#[test]
fn a_flattened_list_does_not_vanish_among_many_byte_strings_of_a_reply_by_name() {
    let blob = Bytes::from(vec![0xff; 2000]);
    let sent = (vec![tagged(blob.clone()); 40], flat(blob));
    assert_fails(by_name::<(Vec<Tagged<Bytes>>, Flat<Vec<u8>>)>(&sent), "[1].value", "generated client");
}

#[test]
fn a_refusal_of_another_value_does_not_fail_numeric_keys_or_byte_strings() {
    let blob = || Either::<u8, _>::Second(Bytes::from(vec![0xff; 2000]));
    let sent = (Either::<String, u8>::Second(80), tagged(BTreeMap::from([(80, 1), (-1, 2)])), blob(), blob());
    assert_eq!(by_name(&sent).ok().as_ref(), Some(&sent));
    assert_eq!(converted(&sent).ok().as_ref(), Some(&sent));
}

#[test]
fn a_type_of_the_dialect_is_found_in_a_flattened_variant() {
    #[derive(Serialize)]
    enum Change<T> {
        Set { value: T },
    }
    #[derive(Serialize)]
    struct Request<T> {
        #[serde(flatten)]
        change: Change<T>,
    }
    let not_utf8 = GoStr::from(&b"\xff"[..]);
    assert_eq!(outcome_of(&Request { change: Change::Set { value: not_utf8 } }), EncodeVerdict::NeedsDialect);
    assert_eq!(outcome_of(&Request { change: Change::Set { value: Time::ZERO } }), EncodeVerdict::NeedsDialect);
}

#[test]
fn a_message_does_not_depend_on_what_its_thread_has_sent_before() {
    /// Its text spells its number, but the parser of the text stops at 100.
    #[derive(Clone, Copy, Debug, PartialEq)]
    struct Percent(u8);

    impl Serialize for Percent {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            if to.is_human_readable() { to.collect_str(&self.0) } else { self.0.serialize(to) }
        }
    }

    impl<'de> Deserialize<'de> for Percent {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            if !from.is_human_readable() {
                return u8::deserialize(from).map(Self);
            }
            Ok(Self(String::deserialize(from)?.parse::<u8>().unwrap().min(100)))
        }
    }
    let address = SocketAddr::from(([10, 0, 0, 1], 80));
    for percent in [50, 150, 60, 250] {
        let sent = (address, Percent(percent));
        assert_eq!(verified(&sent), std::thread::spawn(move || verified(&sent)).join().unwrap());
        assert_eq!(decode_verified::<(SocketAddr, Percent)>(&verified(&sent), BUDGET).unwrap(), sent);
    }
}
