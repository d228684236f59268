//! What is printed is what `serde_json` writes, and is accepted as input.
use std::{collections::BTreeMap, net::SocketAddr, num::NonZeroU16};

use bytes::Bytes;
use proconsul_rpc::{
    Schema,
    internal::{Codec, SchemaExt},
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Packed, Role, Types};

#[derive(Debug, Serialize, Deserialize)]
struct Record {
    id: Uuid,
    peers: BTreeMap<Uuid, SocketAddr>,
    port: NonZeroU16,
    wide: (u128, i128),
    floats: (f32, Option<f64>),
    parts: BTreeMap<i8, Bytes>,
    event: Event,
    change: Change,
    #[serde(skip_deserializing)]
    derived: u8,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Event {
    Uploaded { by: Uuid, content: Bytes, change: Change },
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "t", content = "c")]
enum Change {
    Moved { to: SocketAddr },
}

#[proconsul_rpc::service]
trait Records {
    async fn copy(&self, record: Record) -> Record;
}

fn record() -> Record {
    let address = ([127, 0, 0, 1], 80).into();
    Record {
        id: Uuid::nil(),
        peers: [(Uuid::max(), address)].into(),
        port: NonZeroU16::MAX,
        wide: (u128::MAX, i128::MIN),
        floats: (0.1, Some(0.300_000_000_000_000_04)),
        parts: [(-1, "abcd".into()), (2, Bytes::from_static(b"\x69\xb7\x1d"))].into(),
        event: Event::Uploaded { by: Uuid::nil(), content: "abc".into(), change: Change::Moved { to: address } },
        change: Change::Moved { to: address },
        derived: 0,
    }
}

/// Returns the schema as a server sends it.
fn schema() -> Schema {
    Schema::of::<RecordsClient>().to_string().parse().unwrap()
}

fn printed(record: &Record) -> String {
    let schema = schema();
    let types = Types::of(&schema, false);
    let reply = Codec::Compact.decode(&Codec::Compact.encode(record).unwrap()).unwrap();
    types.unpack(schema.definitions()[0].type_of(Role::Reply), reply).to_string()
}

fn received(json: &str) -> Record {
    let schema = schema();
    let body = Types::of(&schema, false).arguments(&schema.definitions()[0], &Packed::parse(json).unwrap()).unwrap();
    Codec::Compact.decode(&Codec::Compact.encode(&body).unwrap()).unwrap()
}

#[test]
fn a_reply_is_printed_as_serde_json_writes_it_and_can_be_sent_back() {
    let json = printed(&record());
    assert_eq!(json, serde_json::to_string(&record()).unwrap());
    assert_eq!(format!("{:?}", received(&json)), format!("{:?}", record()));
}

#[test]
fn a_float_that_json_lacks_is_a_string() {
    let json = printed(&Record { floats: (f32::NEG_INFINITY, Some(f64::NAN)), ..record() });
    assert!(json.contains(r#""floats":["-Infinity","NaN"]"#), "{json}");
    assert_eq!(format!("{:?}", received(&json).floats), "(-inf, Some(NaN))");
}

#[test]
fn the_example_is_accepted_and_bytes_may_be_given_in_base64() {
    let schema = schema();
    let example = Types::of(&schema, false).examples(&schema.definitions()[0]).next().unwrap().to_string();
    assert_eq!(received(&example.replace(r#""parts":{}"#, r#""parts":{"1":"YWJj"}"#)).parts[&1], "abc");
}
