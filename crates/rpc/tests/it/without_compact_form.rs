//! Connections without the compact form use MessagePack, and what that cannot carry fails at the sender.
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
};

use bytes::Bytes;
use proconsul_msgpack::GoStr;
use proconsul_rpc::{CallError, Client, Method, Result, Server, Watched};
use proconsul_testkit::ReservedPort;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::fixture::*;

/// A link to a server, which counts the client's bytes.
#[derive(Default)]
struct Link {
    /// The client's offer of the compact form is removed from its pings, as a proxy that terminates yamux removes it.
    drops_offer: AtomicBool,
    /// Only the first of the two flags of the offer is left, as a client of release 0.1.9 sends it.
    has_first_version: AtomicBool,
    sent_bytes: AtomicUsize,
}

impl Link {
    async fn client(self: &Arc<Self>, server: &Server) -> Client {
        let link = Arc::clone(self);
        let open = move |address: SocketAddr, _| {
            let link = Arc::clone(&link);
            async move {
                let (near, far) = tokio::io::duplex(65_536);
                let (mut from_client, mut to_client) = tokio::io::split(far);
                let (mut from_server, mut to_server) = TcpStream::connect(address).await?.into_split();
                to_server.write_u8(4).await?;
                tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
                tokio::spawn(async move {
                    let mut header = [0; 12];
                    while from_client.read_exact(&mut header).await.is_ok() {
                        let offers = if link.has_first_version.load(SeqCst) { 0x01 } else { 0x09 };
                        header[2] &= if link.drops_offer.load(SeqCst) { 0 } else { offers };
                        let data = if header[1] == 0 { u32::from_be_bytes(*header.last_chunk().unwrap()) } else { 0 };
                        link.sent_bytes.fetch_add(data as usize, SeqCst);
                        let mut frame = AsyncReadExt::chain(&header[..], (&mut from_client).take(data.into()));
                        let _closed = tokio::io::copy(&mut frame, &mut to_server).await;
                    }
                });
                Ok(near)
            }
        };
        Client::builder().servers([server.address()]).connect_with(open).build().await.unwrap()
    }
}

async fn msgpack_client(server: &Server) -> Client {
    Arc::new(Link { drops_offer: true.into(), ..Link::default() }).client(server).await
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Content {
    Text(String),
    Data(Bytes),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Command {
    Ban { address: IpAddr },
}

#[derive(Clone, Serialize, Deserialize)]
struct Line {
    item_number: u8,
    quantity: u8,
}

/// JSON's idiom for `Some(None)`.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Patch {
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    phone: Option<Option<u8>>,
}

fn present<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<Option<u8>>, D::Error> {
    Option::deserialize(from).map(Some)
}

#[proconsul_rpc::service]
trait Edges {
    async fn shift(&self, number: u128) -> u128 {
        number << 64
    }
    async fn store(&self, _content: Content) {}
    async fn load(&self) -> Content {
        Content::Data("abc".into())
    }
    async fn run(&self, _command: Command) {}
    async fn count(&self, lines: Vec<Line>) -> usize {
        lines.len()
    }
    async fn addresses(&self, addresses: Vec<IpAddr>) -> usize {
        addresses.len()
    }
    async fn erase(&self, phone: Option<Option<u8>>) -> String {
        format!("{phone:?}")
    }
    async fn erased(&self) -> Option<()> {
        Some(())
    }
    async fn patch(&self, patch: Patch) -> Patch {
        patch
    }
    async fn beside_go_string(&self, _name: GoStr, _phone: Option<Option<u8>>) {}
    async fn mirror(&self, bytes: Vec<u8>) -> Vec<u8> {
        bytes
    }
    #[rpc(watch)]
    async fn levels(&self) -> Result<Watched<BTreeMap<u8, IpAddr>>>;
}

impl Edges for Watched<BTreeMap<u8, IpAddr>> {
    async fn levels(&self) -> Result<Self> {
        Ok(self.clone())
    }
}

async fn edges() -> Server {
    Server::builder().service(EdgesServer::new(Watched::default())).bind(ANY_PORT).await.unwrap()
}

#[tokio::test]
async fn what_messagepack_cannot_carry_fails_at_the_sender_with_the_remedy() {
    const REMEDY: &str = "connect directly to a peer that is built with proconsul-rpc";
    let server = edges().await;
    let client = msgpack_client(&server).await;
    let msgpack = EdgesClient::new(&client);
    let ban = Command::Ban { address: [10, 0, 0, 1].into() };
    assert_not_run(msgpack.shift(1 << 64).await, REMEDY);
    assert_not_run(msgpack.store(Content::Data("abc".into())).await, REMEDY);
    assert_not_run(msgpack.run(ban.clone()).await, REMEDY);
    assert_not_run(client.call::<()>("Edges.Run", &ban).await, "the argument of Edges.Run cannot be decoded");
    for error in [msgpack.shift(1).await.unwrap_err(), msgpack.load().await.unwrap_err()] {
        assert!(matches!(&error, CallError::MayHaveRun(cause) if cause.to_string().contains(REMEDY)), "{error}");
    }
    msgpack.store(Content::Data(Bytes::from_static(b"\xff"))).await.unwrap();
    assert_eq!(msgpack.shift(0).await.unwrap(), 0);

    let compact = EdgesClient::new(&Client::connect(server.address()).await.unwrap());
    assert_eq!(compact.shift(1).await.unwrap(), 1 << 64);
    assert_eq!(compact.load().await.unwrap(), Content::Data("abc".into()));
    compact.run(ban).await.unwrap();
}

/// Milliseconds, which readable formats show as whole seconds.
#[derive(Clone, Debug, PartialEq)]
struct Millis(u64);

impl Serialize for Millis {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let unit = if to.is_human_readable() { 1000 } else { 1 };
        to.serialize_u64(self.0 / unit)
    }
}

impl<'de> Deserialize<'de> for Millis {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let unit = if from.is_human_readable() { 1000 } else { 1 };
        u64::deserialize(from).map(|count| Self(count * unit))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Job {
    /// A message that has this name is MessagePack on every connection.
    name: Option<GoStr>,
    timeout: Option<Millis>,
    /// The sender's check must not take this for a value that MessagePack loses.
    #[serde(skip_deserializing)]
    origin: Option<IpAddr>,
    #[serde(flatten)]
    details: Option<Details>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Details {
    delay: Option<Millis>,
    host: Option<IpAddr>,
    size: Option<bytesize::ByteSize>,
    content: Option<Content>,
}

fn job(details: Details) -> Job {
    Job { details: Some(details), ..Job::default() }
}

#[proconsul_rpc::service]
trait Jobs {
    async fn submit(&self, job: Job) -> String {
        format!("{job:?}")
    }
    async fn next(&self) -> Job;
}

impl Jobs for Job {
    async fn next(&self) -> Job {
        self.clone()
    }
}

#[tokio::test]
async fn a_value_that_serdes_buffer_would_misread_from_messagepack_fails_at_the_sender() {
    let cases = [
        (Details { delay: Some(Millis(1500)), ..Details::default() }, "`delay`: "),
        (Details { host: Some([10, 0, 0, 1].into()), ..Details::default() }, "`host`: "),
        (Details { content: Some(Content::Data("abc".into())), ..Details::default() }, "`content`: "),
    ];
    for (details, field) in cases {
        for name in [None, Some(GoStr::from("backup"))] {
            let job = Job { name, ..job(details.clone()) };
            let server = Server::builder().service(JobsServer::new(job.clone())).bind(ANY_PORT).await.unwrap();
            let client = match job.name {
                Some(_) => Client::connect(server.address()).await.unwrap(),
                None => msgpack_client(&server).await,
            };
            assert_not_run(JobsClient::new(&client).submit(job).await, field);
            assert_unknown(JobsClient::new(&client).next().await, field);
            assert_unknown(client.call::<Job>("Jobs.Next", &()).await, field);
        }
    }
}

#[tokio::test]
async fn a_receiver_rejects_a_buffered_number_whose_unit_is_unknown() {
    const REMEDY: &str = "`delay`: MessagePack";
    let delayed = serde_json::json!({ "delay": 1500 });
    let submit = Method::once("Jobs.Submit", async |_, job: Job| Ok(format!("{job:?}")));
    let next = Method::once("Jobs.Next", async |_, ()| Ok(serde_json::json!({ "delay": 1500 })));
    let server = Server::builder().service(submit).service(next).bind(ANY_PORT).await.unwrap();
    let client = msgpack_client(&server).await;
    assert_not_run(client.call::<String>("Jobs.Submit", &delayed).await, REMEDY);
    assert_unknown(JobsClient::new(&client).next().await, REMEDY);
}

#[tokio::test]
async fn messagepack_carries_what_serdes_buffer_reads_correctly() {
    let server = Server::builder().service(JobsServer::new(Job::default())).bind(ANY_PORT).await.unwrap();
    let client = msgpack_client(&server).await;
    let details = Details { size: Some(bytesize::ByteSize(5_400_000_001)), ..Details::default() };
    let exact = Job { name: Some("backup".into()), timeout: Some(Millis(1500)), ..job(details) };
    let sent = Job { origin: Some([10, 0, 0, 1].into()), ..exact.clone() };
    assert_eq!(JobsClient::new(&client).submit(sent).await.unwrap(), format!("{exact:?}"));

    // A peer in another language can send an address as text.
    let arrived = client.call::<String>("Jobs.Submit", &serde_json::json!({ "host": "10.0.0.1" })).await;
    let expected = job(Details { host: Some([10, 0, 0, 1].into()), ..Details::default() });
    assert_eq!(arrived.unwrap(), format!("{expected:?}"));
}

#[tokio::test]
async fn each_connection_agrees_anew_and_only_the_compact_form_omits_repeated_names() {
    let link = Arc::new(Link::default());
    let port = ReservedPort::new();
    let start =
        async || Server::builder().service(EdgesServer::new(Watched::default())).bind(port.address).await.unwrap();
    let mut server = start().await;
    let client = link.client(&server).await;
    let lines = vec![Line { item_number: 1, quantity: 2 }; 1000];
    for (drops_offer, bytes_per_line) in [(false, 4), (true, 24), (false, 4)] {
        link.drops_offer.store(drops_offer, SeqCst);
        // This call may be the one that finds the earlier connection closed.
        client.call_repeatable::<()>("Status.Ping", &()).await.unwrap();
        link.sent_bytes.store(0, SeqCst);
        assert_eq!(EdgesClient::new(&client).count(lines.clone()).await.unwrap(), 1000);
        assert_eq!(link.sent_bytes.load(SeqCst) / 1000, bytes_per_line);
        server.stop(MINUTE).await;
        server = start().await;
    }
}

#[tokio::test]
async fn clients_of_both_forms_follow_one_watched_value() {
    let levels = Watched::default();
    let server = Server::builder().service(EdgesServer::new(levels.clone())).bind(ANY_PORT).await.unwrap();
    let clients = [msgpack_client(&server).await, Client::connect(server.address()).await.unwrap()];
    let mut watches = clients.map(|client| EdgesClient::new(&client).levels());
    for level in 0..3 {
        levels.set([(level, [10, 0, 0, level].into())].into());
        for watch in &mut watches {
            assert_eq!(watch.changed().await.unwrap(), levels.get());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_fits_only_as_messagepack_is_sent_only_by_a_generated_client() {
    let builder = Server::builder().netrpc_message_bytes_max(30_000).service(EdgesServer::new(Watched::default()));
    let server = builder.in_memory().await.unwrap();
    let client = Client::builder().in_memory(&server).netrpc_message_bytes_max(30_000).build().await.unwrap();
    let addresses = |count| vec![IpAddr::from([0x11_u8; 16]); count];
    assert_eq!(EdgesClient::new(&client).addresses(addresses(1000)).await.unwrap(), 1000);
    assert_not_run(client.call::<usize>("Edges.Addresses", &addresses(1000)).await, "netrpc_message_bytes_max");
    assert_not_run(EdgesClient::new(&client).addresses(addresses(2000)).await, "netrpc_message_bytes_max");
}

#[tokio::test]
async fn both_forms_have_the_stated_limits_and_an_error_names_the_setting() {
    type Row = Option<[String; 6]>;
    type Huge = Option<[[u128; 32]; 16]>;
    let builder = Server::builder()
        .service(Method::once("Rows.Get", async |_, count: usize| Ok(vec![Row::None; count])))
        .service(Method::once("Rows.Insert", async |_, rows: Vec<BTreeMap<u8, u8>>| Ok(rows.len())))
        .service(Method::once("Rows.Huge", async |_, rows: Vec<Huge>| Ok(rows.len())));
    let server = builder.bind(ANY_PORT).await.unwrap();
    for client in [msgpack_client(&server).await, Client::connect(server.address()).await.unwrap()] {
        assert_eq!(client.call::<Vec<Row>>("Rows.Get", &150_000).await.unwrap().len(), 150_000);
        let objects = vec![BTreeMap::from([(1, 1)]); 100_000];
        assert_eq!(client.call::<usize>("Rows.Insert", &objects).await.unwrap(), 100_000);
        let huge = client.call::<usize>("Rows.Huge", &vec![(); 9000]).await;
        assert_not_run(huge, "64 MiB of memory: send it in parts, or raise the server's netrpc_message_bytes_max");
    }
}

#[tokio::test]
async fn some_of_none_arrives_or_fails_its_call() {
    const LOST: &str = "would arrive as `None`";
    let server = edges().await;
    let first_version = Arc::new(Link { has_first_version: true.into(), ..Link::default() });
    for client in [msgpack_client(&server).await, first_version.client(&server).await] {
        let older = EdgesClient::new(&client);
        assert_not_run(older.erase(Some(None)).await, LOST);
        assert!(older.erased().await.unwrap_err().to_string().contains(LOST));
        assert_eq!(older.erase(Some(Some(1))).await.unwrap(), "Some(Some(1))");
        let patch = || Patch { phone: Some(None) };
        assert_eq!(older.patch(patch()).await.unwrap(), patch());
        assert_not_run(client.call::<String>("Edges.Erase", &Some(None::<u8>)).await, LOST);
        assert_not_run(client.call::<Patch>("Edges.Patch", &patch()).await, "through its generated client");
        assert_eq!(client.call::<String>("Edges.Erase", &Some(Some(200))).await.unwrap(), "Some(Some(200))");
    }
    let client = Client::connect(server.address()).await.unwrap();
    let newer = EdgesClient::new(&client);
    assert_eq!(newer.erase(Some(None)).await.unwrap(), "Some(None)");
    assert_eq!(client.call::<String>("Edges.Erase", &Some(None::<u8>)).await.unwrap(), "Some(None)");
    assert_eq!(newer.erased().await.unwrap(), Some(()));
    let refused = client.call::<Option<u8>>("Edges.Erased", &()).await.unwrap_err();
    assert!(refused.to_string().contains("give the field the sender's type"), "{refused}");
    assert_not_run(newer.beside_go_string("ann".into(), Some(None)).await, LOST);
    assert_not_run(client.call::<()>("Edges.BesideGoString", &(GoStr::from("ann"), Some(None::<u8>))).await, LOST);
}

#[tokio::test]
async fn an_offer_of_only_the_first_version_gets_messagepack_without_packed_lists() {
    let (server, bytes) = (edges().await, vec![200; 10_000]);
    for (has_first_version, bytes_per_element) in [(false, 1), (true, 2)] {
        let link = Arc::new(Link { has_first_version: has_first_version.into(), ..Link::default() });
        let client = link.client(&server).await;
        assert_eq!(EdgesClient::new(&client).mirror(bytes.clone()).await.unwrap(), bytes);
        assert_eq!(client.call::<Vec<u8>>("Edges.Mirror", &bytes).await.unwrap(), bytes);
        assert_eq!(link.sent_bytes.load(SeqCst) / (2 * bytes.len()), bytes_per_element);
    }
}
