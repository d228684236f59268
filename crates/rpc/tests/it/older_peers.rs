//! Peers of 0.1.4 to 0.1.6 keep their wire, and what they cannot be sent fails at the sender.
mod shop; // the recorded service

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
};

use bytes::Bytes;
use proconsul_rpc::{CallError, Client, Method, Result, Schema, Server, Watched};
use proconsul_testkit::ReservedPort;
use proconsul_yamux::{Config, Connection, Side};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::timeout,
};

use crate::fixture::*;

const OF_0_1_4: &str = include_str!("older_peers/shop-0.1.4.txt");
/// Version 0.1.6 writes the same bytes for these calls. `proconsul-compact` has its messages with an appendix.
const OF_0_1_5: &str = include_str!("older_peers/shop-0.1.5.txt");

/// Returns the method, the request and the response of each recorded call.
fn recorded(record: &'static str) -> Vec<(&'static str, Vec<u8>, Vec<u8>)> {
    let bytes =
        |hex: &str| (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect();
    let lines = record.lines().filter(|line| !line.starts_with('#'));
    let calls = lines.map(|line| Vec::from_iter(line.split(' '))).map(|it| (it[0], bytes(it[1]), bytes(it[2])));
    Some(Vec::from_iter(calls)).filter(|calls| calls.len() == 8).unwrap()
}

/// Clears the two numbers that differ between runs: the time that is left, and a watched value's hash.
fn comparable(mut bytes: Vec<u8>) -> Bytes {
    for key in [&b"\xa7Timeout\xcf"[..], b"\xa6Digest\xcf"] {
        if let Some(at) = bytes.windows(key.len()).position(|window| window == key) {
            bytes[at + key.len()..][..8].fill(0);
        }
    }
    // In the compact form, a watch's reply ends with the hash and the index 0, and then its shapes follow.
    if bytes.ends_with(b"\x93\xa5Value\xa6Digest\xa5Index") {
        let at = bytes.windows(6).position(|window| window[0] == 0xc9 && window[5] == 0x50).unwrap();
        let end = at + 10 + u32::from_be_bytes(*bytes[at + 6..].first_chunk().unwrap()) as usize;
        bytes[end - 9..end - 1].fill(0);
    }
    bytes.into()
}

#[tokio::test]
async fn a_client_of_0_1_4_gets_the_responses_of_its_own_version() {
    replay_requests(OF_0_1_4).await;
}

#[tokio::test]
async fn a_client_of_0_1_5_or_0_1_6_gets_the_responses_of_its_own_version() {
    replay_requests(OF_0_1_5).await;
}

/// A server responds in the form of each request.
async fn replay_requests(record: &'static str) {
    let builder = Server::builder().service(shop::ShopServer::new(())).service(shop::StandardServer::new(()));
    let server = builder.bind(ANY_PORT).await.unwrap();
    let mut socket = TcpStream::connect(server.address()).await.unwrap();
    socket.write_u8(4).await.unwrap();
    let (control, _streams, driver) = Connection::new(socket, Side::Client, Config::default());
    tokio::spawn(driver);
    for (method, request, expected) in recorded(record) {
        let mut stream = control.open().await.unwrap();
        stream.write_all(&request).await.unwrap();
        let mut response = vec![0; expected.len()];
        timeout(MINUTE, stream.read_exact(&mut response)).await.unwrap().unwrap();
        assert_eq!(comparable(response), comparable(expected), "{method}");
    }
}

#[tokio::test]
async fn a_server_of_0_1_4_gets_the_requests_of_its_own_version() {
    replay_responses(OF_0_1_4, false).await;
}

#[tokio::test]
async fn a_server_of_0_1_5_or_0_1_6_gets_the_requests_of_its_own_version() {
    replay_responses(OF_0_1_5, true).await;
}

async fn replay_responses(record: &'static str, has_compact_form: bool) {
    for (method, expected, response) in recorded(record) {
        let listener = TcpListener::bind(ANY_PORT).await.unwrap();
        let client = Client::connect(listener.local_addr().unwrap()).await.unwrap();
        let replay = async {
            let (mut socket, _) = listener.accept().await.unwrap();
            assert_eq!(socket.read_u8().await.unwrap(), 4);
            let (control, mut streams, driver) = Connection::new(socket, Side::Server, Config::default());
            if has_compact_form {
                control.offer_extension();
            }
            tokio::spawn(driver);
            let mut stream = streams.accept().await.unwrap();
            // A client sends items only after the server has opened the stream, and may drop the call once it has the last reply.
            let last = if method.ends_with("Relay") { 5 } else { response.len() };
            let mut request = vec![0; expected.len()];
            stream.write_all(&response[..response.len() - last]).await.unwrap();
            stream.read_exact(&mut request).await.unwrap();
            assert_eq!(comparable(request), comparable(expected), "{method}");
            stream.write_all(&response[response.len() - last..]).await.unwrap();
            (control, streams, stream)
        };
        timeout(MINUTE, async { tokio::join!(replay, shop::call(&client, method)) }).await.unwrap();
    }
}

#[test]
fn the_schemas_of_0_1_4_and_0_1_5_pass_for_the_same_types() {
    let schema = Schema::of::<shop::ShopClient>().allow_unchecked("Order.payment");
    for earlier in [include_str!("older_peers/shop-0.1.4.schema"), include_str!("older_peers/shop-0.1.5.schema")] {
        assert_eq!(schema.breaking_changes(&earlier.parse().unwrap()), [""; 0]);
    }
}

/// A link to a server, which counts the client's bytes.
#[derive(Default)]
struct Link {
    /// The client's offer of the compact form is removed from its pings, so the server acts as an older one.
    is_older: AtomicBool,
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
                        header[2] &= u8::from(!link.is_older.load(SeqCst));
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

async fn older_client(server: &Server) -> Client {
    Arc::new(Link { is_older: true.into(), ..Link::default() }).client(server).await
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
async fn what_an_older_peer_cannot_be_sent_fails_at_the_sender_with_the_remedy() {
    const REMEDY: &str = "build the peer with proconsul-rpc 0.1.5 or later";
    let server = edges().await;
    let client = older_client(&server).await;
    let older = EdgesClient::new(&client);
    let ban = Command::Ban { address: [10, 0, 0, 1].into() };
    assert_not_run(older.shift(1 << 64).await, REMEDY);
    assert_not_run(older.store(Content::Data("abc".into())).await, REMEDY);
    assert_not_run(older.run(ban.clone()).await, REMEDY);
    assert_not_run(client.call::<()>("Edges.Run", &ban).await, REMEDY);
    for error in [older.shift(1).await.unwrap_err(), older.load().await.unwrap_err()] {
        assert!(matches!(&error, CallError::MayHaveRun(cause) if cause.to_string().contains(REMEDY)), "{error}");
    }
    older.store(Content::Data(Bytes::from_static(b"\xff"))).await.unwrap();
    assert_eq!(older.shift(0).await.unwrap(), 0);

    let newer = EdgesClient::new(&Client::connect(server.address()).await.unwrap());
    assert_eq!(newer.shift(1).await.unwrap(), 1 << 64);
    assert_eq!(newer.load().await.unwrap(), Content::Data("abc".into()));
    newer.run(ban).await.unwrap();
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
    for (is_older, bytes_per_line) in [(false, 4), (true, 24), (false, 4)] {
        link.is_older.store(is_older, SeqCst);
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
async fn older_and_newer_clients_follow_one_watched_value() {
    let levels = Watched::default();
    let server = Server::builder().service(EdgesServer::new(levels.clone())).bind(ANY_PORT).await.unwrap();
    let clients = [older_client(&server).await, Client::connect(server.address()).await.unwrap()];
    let mut watches = clients.map(|client| EdgesClient::new(&client).levels());
    for level in 0..3 {
        levels.set([(level, [10, 0, 0, level].into())].into());
        for watch in &mut watches {
            assert_eq!(watch.changed().await.unwrap(), levels.get());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_fits_only_as_messagepack_is_still_sent() {
    let builder = Server::builder().netrpc_message_bytes_max(30_000).service(EdgesServer::new(Watched::default()));
    let server = builder.in_memory().await.unwrap();
    let client = Client::builder().in_memory(&server).netrpc_message_bytes_max(30_000).build().await.unwrap();
    let addresses = |count| vec![IpAddr::from([0x11_u8; 16]); count];
    assert_eq!(EdgesClient::new(&client).addresses(addresses(1000)).await.unwrap(), 1000);
    assert_eq!(client.call::<usize>("Edges.Addresses", &addresses(1000)).await.unwrap(), 1000);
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
    for client in [older_client(&server).await, Client::connect(server.address()).await.unwrap()] {
        assert_eq!(client.call::<Vec<Row>>("Rows.Get", &150_000).await.unwrap().len(), 150_000);
        let objects = vec![BTreeMap::from([(1, 1)]); 100_000];
        assert_eq!(client.call::<usize>("Rows.Insert", &objects).await.unwrap(), 100_000);
        let huge = client.call::<usize>("Rows.Huge", &vec![(); 9000]).await;
        assert_not_run(huge, "64 MiB of memory: send it in parts, or raise the server's netrpc_message_bytes_max");
    }
}
