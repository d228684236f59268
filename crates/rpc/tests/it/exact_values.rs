//! Values that one of their two representations would change, and peers whose types differ. `proconsul-compact` has the properties.
use std::{
    net::{IpAddr, Ipv6Addr, SocketAddrV6},
    sync::{Arc, mpsc},
};

use bytesize::ByteSize;
use proconsul_rpc::{Client, Incoming, Message, Method, Result, Server, Streaming, TypedError, Watched};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};
use tower::filter::FilterLayer;

use crate::fixture::*;

/// Its text is "5.0 GiB".
const SIZE: ByteSize = ByteSize(5_400_000_000);

/// Neither bincode nor JSON brings this back: a size is rounded in JSON, and a scope is lost in bincode.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, thiserror::Error)]
#[error("a volume")]
struct Volume {
    size: ByteSize,
    portal: SocketAddrV6,
    event: Event,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Event {
    Grown { by: ByteSize, from: IpAddr },
}

fn volume() -> Volume {
    let event = Event::Grown { by: ByteSize(1025), from: [10, 0, 0, 1].into() };
    Volume { size: SIZE, portal: SocketAddrV6::new(Ipv6Addr::LOCALHOST, 80, 0, 7), event }
}

#[proconsul_rpc::service(name = "Disks")]
trait Disks {
    async fn copy(&self, volume: Volume) -> Volume {
        volume
    }
    async fn relay(&self, volumes: Streaming<Volume>) -> Streaming<Volume> {
        volumes
    }
    #[rpc(typed_error)]
    async fn refuse(&self, volume: Volume) -> Result<(), Volume> {
        Err(volume)
    }
    #[rpc(watch)]
    async fn follow(&self, volume: Volume) -> Watched<Volume> {
        Watched::new(volume)
    }
}

impl Disks for () {}

#[proconsul_rpc::service(name = "Disks")]
trait NewerDisks {
    async fn copy(&self, volume: Volume, quota: Option<ByteSize>) -> Volume {
        assert_eq!(quota, None);
        volume
    }
    #[rpc(watch)]
    async fn follow(&self, volume: Volume, _quota: Option<ByteSize>) -> Watched<Volume> {
        Watched::new(volume)
    }
}

impl NewerDisks for () {}

#[tokio::test(start_paused = true)]
async fn a_size_is_not_rounded_on_any_way() {
    let client = Client::mock(DisksServer::new(())).await.unwrap();
    let disks = DisksClient::new(&client);
    assert_eq!(disks.copy(volume()).await.unwrap(), volume());
    assert_eq!(disks.relay(Streaming::of([volume()])).await.unwrap().message().await.unwrap(), Some(volume()));
    assert!(matches!(disks.refuse(volume()).await, Err(TypedError::Declared(error)) if error == volume()));
    assert_eq!(disks.follow(volume()).changed().await.unwrap(), volume());
    assert_eq!(client.call::<Volume>("Disks.Copy", &volume()).await.unwrap(), volume());
    assert_eq!(client.call::<Value>("Disks.Copy", &volume()).await.unwrap(), json!(volume()));
}

#[tokio::test(start_paused = true)]
async fn a_size_is_not_rounded_when_an_argument_is_added_or_dropped() {
    let newer = NewerDisksClient::new(&Client::mock(DisksServer::new(())).await.unwrap());
    assert_eq!(newer.copy(volume(), Some(SIZE)).await.unwrap(), volume());
    assert_eq!(newer.follow(volume(), Some(SIZE)).changed().await.unwrap(), volume());
    let older = DisksClient::new(&Client::mock(NewerDisksServer::new(())).await.unwrap());
    assert_eq!(older.copy(volume()).await.unwrap(), volume());
    assert_eq!(older.follow(volume()).changed().await.unwrap(), volume());
}

#[tokio::test(start_paused = true)]
async fn a_layer_reads_the_size_that_the_handler_gets() {
    let check = |call: Incoming| if call.argument() == Some(volume()) { Ok(call) } else { Err("another volume") };
    let server =
        Server::builder().layer(FilterLayer::new(check)).service(DisksServer::new(())).in_memory().await.unwrap();
    let client = server.client().await.unwrap();
    DisksClient::new(&client).copy(volume()).await.unwrap();
    client.call::<Volume>("Disks.Copy", &volume()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_layer_and_the_handler_read_one_value_if_its_representations_disagree() {
    /// Is read as a plain `String`.
    struct TwoPaths;

    impl Serialize for TwoPaths {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            let path = if to.is_human_readable() { "/readable" } else { "/binary" };
            to.serialize_str(path)
        }
    }
    let note = |mut call: Incoming| {
        let (path, _) = call.argument::<(String, IpAddr)>().ok_or("no path")?;
        call.context_mut().insert(path);
        Ok::<_, &str>(call)
    };
    let open = Method::once("Files.Open", async |context, (path, _): (String, IpAddr)| {
        Ok([context.get::<String>().unwrap().clone(), path])
    });
    let server = Server::builder().layer(FilterLayer::new(note)).service(open).in_memory().await.unwrap();
    let (client, argument) = (server.client().await.unwrap(), (TwoPaths, IpAddr::from([10, 0, 0, 1])));
    assert_eq!(client.call::<[String; 2]>("Files.Open", &argument).await.unwrap(), ["/readable"; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_layer_and_the_handler_read_one_variant_of_an_untagged_enum() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Key {
        Numbers(Vec<u8>),
        Data(bytes::Bytes),
    }
    let note = |mut call: Incoming| {
        let key = call.argument::<Key>().ok_or("no key")?;
        call.context_mut().insert(key);
        Ok::<_, &str>(call)
    };
    let open = Method::once("Keys.Open", async |context, key: Key| {
        Ok([context.get::<Key>().unwrap(), &key].map(|key| matches!(key, Key::Data(_))))
    });
    let server = Server::builder().layer(FilterLayer::new(note)).service(open).in_memory().await.unwrap();
    let client = server.client().await.unwrap();
    assert_eq!(client.call::<[bool; 2]>("Keys.Open", &Key::Data("ab".into())).await.unwrap(), [true; 2]);
}

/// Sends a value to a handler that takes a `T`, and returns what that has got.
async fn received<T: Message + std::fmt::Debug>(value: &impl Serialize) -> Result<String, proconsul_rpc::CallError> {
    let show = Method::once("Peer.Show", async |_, value: T| Ok(format!("{value:?}")));
    Client::mock(show).await.unwrap().call("Peer.Show", value).await
}

#[tokio::test(start_paused = true)]
async fn an_alias_shifts_no_field_and_none_is_no_zero() {
    #[derive(Serialize)]
    struct Sent {
        id: u64,
        old_id: u64,
        amount: Option<u64>,
    }
    #[derive(Debug, Serialize, Deserialize)]
    struct Aliased {
        #[serde(alias = "old_id")]
        id: u64,
        amount: u64,
    }
    #[derive(Debug, Serialize, Deserialize)]
    struct Required {
        amount: u64,
    }
    assert_not_run(received::<Aliased>(&Sent { id: 1, old_id: 1, amount: Some(5) }).await, "duplicate field `id`");
    assert_not_run(received::<Required>(&Sent { id: 1, old_id: 1, amount: None }).await, "found nil");
}

#[tokio::test(start_paused = true)]
async fn a_tagged_command_carries_a_file_of_numbers() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Command {
        Write { content: Vec<u8> },
    }
    let write = Method::once("Files.Run", async |_, Command::Write { content }| Ok(content.len()));
    let command = Command::Write { content: vec![7; 600_000] };
    assert_eq!(Client::mock(write).await.unwrap().call::<usize>("Files.Run", &command).await.unwrap(), 600_000);
}

/// A map that keeps its order, and ignores it in comparisons, as an `IndexMap` does.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "std::collections::BTreeMap<u8, ByteSize>")]
struct Quotas(Vec<(u8, ByteSize)>);

impl From<std::collections::BTreeMap<u8, ByteSize>> for Quotas {
    fn from(map: std::collections::BTreeMap<u8, ByteSize>) -> Self {
        Self(map.into_iter().collect())
    }
}

impl Serialize for Quotas {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.0.iter().copied())
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_misses_neither_a_new_order_nor_a_change_that_the_text_hides() {
    let quotas = Watched::new(Quotas(vec![(1, SIZE), (2, SIZE)]));
    let shared = quotas.clone();
    let client = Client::mock(Method::watch("Feed.Quotas", move |_, ()| std::future::ready(Ok(shared.clone())))).await;
    let mut changes = client.unwrap().watch::<_, Quotas>("Feed.Quotas", ());
    changes.changed().await.unwrap();
    quotas.update(|quotas| quotas.0.swap(0, 1));
    tokio::time::timeout(MINUTE, changes.changed()).await.unwrap().unwrap();
    quotas.update(|quotas| quotas.0[0].1.0 += 1);
    let changed = tokio::time::timeout(MINUTE, changes.changed()).await.unwrap().unwrap();
    assert_eq!(changed.0, [(1, SIZE), (2, ByteSize(SIZE.0 + 1))]);
}

/// The producer holds its thread until the client has the items so far, so a stream that gathers items never ends its wait.
#[test]
fn an_item_is_sent_while_the_producer_computes_the_next() {
    #[proconsul_rpc::service]
    trait Steps {
        async fn run(&self, burst: u32) -> Streaming<u32>;
    }
    impl Steps for Arc<parking_lot::Mutex<mpsc::Receiver<()>>> {
        async fn run(&self, burst: u32) -> Streaming<u32> {
            let arrived = Arc::clone(self);
            Streaming::produce(async move |steps| {
                for step in 0..3 * burst {
                    steps.send(step).await;
                    if (step + 1) % burst == 0 {
                        arrived.lock().recv_timeout(MINUTE).map_err(|_| "the item has not arrived")?;
                    }
                }
                Ok(())
            })
        }
    }
    let client_runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    for (workers, burst) in [(1, 1), (1, 2), (2, 1), (2, 100)] {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(workers).enable_all().build().unwrap();
        let (has_arrived, arrived) = mpsc::channel();
        let service = StepsServer::from_arc(Arc::new(Arc::new(parking_lot::Mutex::new(arrived))));
        let server = runtime.block_on(Server::builder().service(service).bind(ANY_PORT)).unwrap();
        client_runtime.block_on(async {
            let client = StepsClient::new(&Client::connect(server.address()).await.unwrap());
            let mut steps = client.run(burst).await.unwrap();
            for step in 0..3 * burst {
                assert_eq!(steps.message().await.ok(), Some(Some(step)), "{workers} workers, bursts of {burst}");
                if (step + 1) % burst == 0 {
                    has_arrived.send(()).unwrap();
                }
            }
            assert_eq!(steps.message().await.unwrap(), None);
        });
    }
}

#[test]
fn an_uploaded_item_is_sent_while_the_clients_only_thread_computes_the_next() {
    #[proconsul_rpc::service]
    trait Log {
        async fn append(&self, lines: Streaming<u8>) -> Result<()>;
    }
    impl Log for mpsc::Sender<u8> {
        async fn append(&self, mut lines: Streaming<u8>) -> Result<()> {
            while let Some(line) = lines.message().await? {
                self.send(line)?;
            }
            Ok(())
        }
    }
    let (has_arrived, arrived) = mpsc::channel();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let server = runtime.block_on(Server::builder().service(LogServer::new(has_arrived)).bind(ANY_PORT)).unwrap();
    let lines = Streaming::produce(async move |lines| {
        for line in 0..3 {
            lines.send(line).await;
            assert_eq!(arrived.recv_timeout(MINUTE), Ok(line));
        }
        Ok(())
    });
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        LogClient::new(&Client::connect(server.address()).await.unwrap()).append(lines).await.unwrap();
    });
}
