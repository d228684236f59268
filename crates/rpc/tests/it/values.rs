//! A value arrives as it was sent. `serde_json` is the judge.
mod types; // what is sent

use std::{
    collections::{HashMap, HashSet},
    net::{IpAddr, Ipv4Addr},
};

use proconsul_rpc::{Client, Message, Method, Result, Streaming, TypedError, Watched};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json, value::RawValue};
use uuid::Uuid;

use self::types::{Generator, Node};
use crate::fixture::MINUTE;

const SEEDS: u64 = 400;

#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[error("refused")]
struct Refusal(Node);

macro_rules! mirror {
    ($name:ident $(, $option:ident)?) => {
        #[proconsul_rpc::service($($option)?)]
        trait $name {
            async fn reply(&self, _before: u8, node: Node) -> Node {
                node
            }
            async fn items(&self, nodes: Streaming<Node>) -> Streaming<Node> {
                nodes
            }
            #[rpc(typed_error)]
            async fn refuse(&self, node: Node) -> Result<(), Refusal> {
                Err(Refusal(node))
            }
            #[rpc(watch)]
            async fn follow(&self, node: Node) -> Watched<Node> {
                Watched::new(node)
            }
        }
        impl $name for () {}
    };
}

mirror!(Mirror);
mirror!(Standard, standard_msgpack);

/// Sends each value on every way, and compares the `Debug` texts, which also tell NaN and the sign of zero.
async fn assert_arrival(nodes: impl Iterator<Item = (u64, Node)>) {
    let (dialect, standard) = (MirrorClient::mock(()).await.unwrap(), StandardClient::mock(()).await.unwrap());
    let by_name = mirror::<Node>().await;
    for (seed, node) in nodes {
        macro_rules! ways {
            ($client:ident) => {{
                let error = match $client.refuse(node.clone()).await {
                    Err(TypedError::Declared(Refusal(node))) => Ok(node),
                    other => Err(format!("{other:?}")),
                };
                let item = async { $client.items(Streaming::of([node.clone()])).await?.message().await }.await;
                [
                    ("a reply", $client.reply(0, node.clone()).await.map_err(|error| error.to_string())),
                    ("an item", item.map(Option::unwrap).map_err(|error| error.to_string())),
                    ("a typed error", error),
                    ("a watch", $client.follow(node.clone()).changed().await.map_err(|error| error.to_string())),
                ]
            }};
        }
        let named = by_name.call("Mirror.Echo", &node).await.map_err(|error| error.to_string());
        let ways = if seed % 4 == 0 { ways!(standard) } else { ways!(dialect) };
        for (way, arrived) in ways.into_iter().chain([("a call by name", named)]) {
            assert_eq!(format!("{arrived:?}"), format!("Ok({node:?})"), "seed {seed}, as {way}");
        }
    }
}

fn generated(goes_beyond_json: bool) -> impl Iterator<Item = (u64, Node)> {
    let node = move |seed| Generator { random: fastrand::Rng::with_seed(seed), goes_beyond_json }.node(4, false);
    (0..SEEDS).map(move |seed| (seed, node(seed)))
}

#[tokio::test(start_paused = true)]
async fn whatever_serde_json_brings_back_equal_arrives_equal() {
    let survives_json = |(_, node): &(u64, Node)| {
        let back = serde_json::to_string(node).and_then(|text| serde_json::from_str::<Node>(&text));
        back.is_ok_and(|back| format!("{back:?}") == format!("{node:?}"))
    };
    let judged: Vec<_> = generated(false).filter(survives_json).collect();
    assert!(judged.len() as u64 > SEEDS * 3 / 4, "{}", judged.len());
    assert_arrival(judged.into_iter()).await;
}

#[tokio::test(start_paused = true)]
async fn nan_wide_numbers_and_maps_with_any_key_arrive_equal_too() {
    assert_arrival(generated(true)).await;
}

/// Returns a client of a server that returns its argument.
async fn mirror<T: Message>() -> Client {
    Client::mock(Method::once("Mirror.Echo", async |_, value: T| Ok(value))).await.unwrap()
}

async fn echo<T: Message>(value: &T) -> T {
    mirror::<T>().await.call("Mirror.Echo", value).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn an_id_does_not_become_a_name_and_a_tagged_enum_carries_ids_and_addresses() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum User {
        Id(Uuid),
        Name(String),
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Event {
        Banned { parent: Uuid, address: IpAddr },
    }
    for id in [Uuid::max(), Uuid::nil(), Uuid::from_u128(1)] {
        let sent = (User::Id(id), Event::Banned { parent: id, address: Ipv4Addr::LOCALHOST.into() });
        assert_eq!(echo(&sent).await, sent);
    }
}

#[tokio::test(start_paused = true)]
async fn a_wide_number_raw_json_and_a_go_string_travel() {
    assert_eq!(echo(&(1_u128 << 100)).await, 1 << 100);
    assert_eq!(echo(&RawValue::from_string("[1, 2]".into()).unwrap()).await.get(), "[1, 2]");
    let not_utf8 = proconsul_msgpack::GoStr::from(&b"\xff"[..]);
    assert_eq!(echo(&not_utf8).await, not_utf8);
}

#[tokio::test(start_paused = true)]
async fn a_reply_of_many_misses_is_decoded() {
    type Row = Option<(String, String, String, String, String, String)>;
    let lookup = Method::once("Rows.Get", async |_, count: usize| Ok(vec![Row::None; count]));
    let rows = Client::mock(lookup).await.unwrap().call::<Vec<Row>>("Rows.Get", &150_000).await;
    assert_eq!(rows.unwrap().len(), 150_000);
}

#[tokio::test(start_paused = true)]
async fn a_request_of_small_objects_is_accepted() {
    let insert = Method::once("Rows.Insert", async |_, rows: Vec<Value>| Ok(rows.len()));
    let client = Client::mock(insert).await.unwrap();
    assert_eq!(client.call::<usize>("Rows.Insert", &vec![json!({ "n": 1 }); 100_000]).await.unwrap(), 100_000);
}

#[tokio::test(start_paused = true)]
async fn set_if_changed_wakes_nobody_for_an_equal_map() {
    type Flags = HashMap<String, HashSet<u8>>;
    let load = |count| (0..count).map(|number| (format!("flag-{number}"), (0..20).collect())).collect::<Flags>();
    let flags = Watched::new(load(20));
    let shared = flags.clone();
    let client = Client::mock(Method::watch("Feed.Flags", move |_, ()| std::future::ready(Ok(shared.clone())))).await;
    let mut changes = client.unwrap().watch::<_, Flags>("Feed.Flags", ());
    changes.changed().await.unwrap();
    assert!(!flags.set_if_changed(load(20)));
    assert!(tokio::time::timeout(MINUTE, changes.changed()).await.is_err(), "an equal value is reported as a change");
    assert!(flags.set_if_changed(load(21)));
    assert_eq!(changes.changed().await.unwrap(), load(21));
}
