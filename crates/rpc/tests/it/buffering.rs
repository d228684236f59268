//! Every way to give the RPC crates a byte stream, over a stream that holds its bytes until a flush.
//!
//! The clock is paused, so a byte that stays in a buffer leaves only with a keepalive, long after [`LIMIT`].
use std::{io, sync::Arc, time::Duration};

use futures_util::{TryStreamExt, stream};
use proconsul_grpc_server::Surface;
use proconsul_netrpc::MultiplexedClient;
use proconsul_proto_public::pbdns::{
    QueryRequest, QueryResponse,
    dns_service_client::DnsServiceClient,
    dns_service_server::{DnsService, DnsServiceServer},
};
use proconsul_rpc::{Client, ClientBuilder, Listener, OwnProtocol, Result, Server, ServerBuilder, Streaming, TestCa};
use proconsul_testkit::Buffering;
use proconsul_yamux::{Config, Connection, Side};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream},
    sync::mpsc,
    time::timeout,
};
use tonic::{Request, Response, Status};

const SEEDS: u64 = 8;
const SIZES: [usize; 4] = [1, 5000, 300_000, 1];
const LIMIT: Duration = Duration::from_millis(100);
const PEER: std::net::SocketAddr = std::net::SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);

type Pipe = Buffering<DuplexStream>;

fn pipe(seed: u64) -> (Pipe, Pipe) {
    let (near, far) = tokio::io::duplex(4096);
    (Buffering::new(near, seed), Buffering::new(far, !seed))
}

async fn for_seeds(test: impl AsyncFn(u64)) {
    for seed in 0..SEEDS {
        timeout(LIMIT, Box::pin(test(seed))).await.unwrap_or_else(|_| panic!("seed {seed} hangs"));
    }
}

#[proconsul_rpc::service]
trait Mirror {
    async fn text(&self, text: String) -> Result<String> {
        Ok(text)
    }
    async fn texts(&self, texts: Streaming<String>) -> Result<Streaming<String>> {
        Ok(texts)
    }
}

struct Echo;

impl Mirror for Echo {}

#[tonic::async_trait]
impl DnsService for Echo {
    async fn query(&self, request: Request<QueryRequest>) -> Result<Response<QueryResponse>, Status> {
        Ok(Response::new(QueryResponse { msg: request.into_inner().msg }))
    }
}

fn texts() -> [String; 4] {
    SIZES.map(|size| "x".repeat(size))
}

async fn call_netrpc(client: &Client) {
    let mirror = MirrorClient::new(client);
    for text in texts() {
        assert_eq!(mirror.text(text.clone()).await.unwrap(), text);
    }
    assert_eq!(mirror.texts(Streaming::of(texts())).await.unwrap().try_collect::<Vec<_>>().await.unwrap(), texts());
}

async fn call_grpc(client: &Client) {
    for text in texts() {
        let request = QueryRequest { msg: text.clone().into(), protocol: 0 };
        assert_eq!(DnsServiceClient::new(client.channel()).query(request).await.unwrap().get_ref().msg, text);
    }
}

/// Returns a client's builder whose dials come out of the returned stream.
fn tunnel(seed: u64) -> (ClientBuilder, impl futures_util::Stream<Item = io::Result<Pipe>>) {
    let (accept, mut accepted) = mpsc::channel(4);
    let builder = Client::builder().servers(["mirror.test:1"]).connect_with_name(move |_| {
        let (near, far) = pipe(seed);
        accept.try_send(Ok(far)).unwrap();
        std::future::ready(Ok(near))
    });
    (builder, stream::poll_fn(move |cx| accepted.poll_recv(cx)))
}

fn server() -> ServerBuilder {
    Server::builder().service(MirrorServer::new(Echo)).grpc(DnsServiceServer::new(Echo))
}

/// Reads what is sent in one task, and sends it back in another, without a flush until the end.
async fn echo_split(io: impl AsyncRead + AsyncWrite + Send + 'static) -> io::Result<()> {
    let ((mut reader, mut writer), (send, mut received)) = (tokio::io::split(io), mpsc::channel(1000));
    tokio::spawn(async move {
        let mut bytes = Vec::new();
        while reader.read_buf(&mut bytes).await.is_ok_and(|count| count > 0) {
            send.send(std::mem::replace(&mut bytes, Vec::with_capacity(8192))).await.unwrap();
        }
    });
    while let Some(bytes) = received.recv().await {
        writer.write_all(&bytes).await?;
    }
    writer.shutdown().await
}

/// Sends a large text, closes the sending half, and expects the text back.
async fn expect_echo(io: impl AsyncRead + AsyncWrite) {
    let ((mut reader, mut writer), text, mut echo) = (tokio::io::split(io), "x".repeat(300_000), String::new());
    let sending = async {
        writer.write_all(text.as_bytes()).await?;
        writer.shutdown().await
    };
    tokio::try_join!(sending, reader.read_to_string(&mut echo)).unwrap();
    assert!(echo == text, "{} bytes", echo.len());
}

#[tokio::test(start_paused = true)]
async fn yamux() {
    for_seeds(async |seed| {
        let (near, far) = pipe(seed);
        let (_control, mut incoming, served) = Connection::new(far, Side::Server, Config::default());
        let (control, _incoming, driver) = Connection::new(near, Side::Client, Config::default());
        let drivers = (tokio::spawn(served), tokio::spawn(driver));
        tokio::spawn(async move { echo_split(incoming.accept().await.unwrap()).await });
        expect_echo(control.open().await.unwrap()).await;
        control.close().await;
        drivers.0.await.unwrap().unwrap();
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn netrpc_with_sessions_and_single_streams() {
    for_seeds(async |seed| {
        let server =
            proconsul_netrpc::Server::builder().method("Mirror.Text", async |_, text: String| Ok(text)).build();
        let [(multiplexed, session), (plain, single), (alone, of_router)] = [seed; 3].map(pipe);
        tokio::spawn(server.serve(session, PEER));
        let closing = tokio::spawn(server.serve_single(single, PEER));
        tokio::spawn(server.serve_single(of_router, PEER));
        let multiplexed = MultiplexedClient::handshake(multiplexed).await.unwrap();
        let mut plain = proconsul_netrpc::client::Client::new(plain);
        for text in texts() {
            assert_eq!(multiplexed.call::<String>("Mirror.Text", &text).await.unwrap(), text);
            assert_eq!(plain.call::<String>("Mirror.Text", &text).await.unwrap(), text);
        }
        drop(plain);
        closing.await.unwrap().unwrap();
        let body = &proconsul_msgpack::to_vec(&texts()[2]).unwrap()[..];
        let call =
            proconsul_router::Call { method: "Mirror.Text", body, timeout: None, repeatable: false, caller: None };
        assert_eq!(proconsul_router::internal::call_alone(alone, call).await.unwrap(), body);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_grpc_server_and_the_routers_channel() {
    for_seeds(async |seed| {
        let surface = Surface::without_rate_limits(
            &proconsul_proto_public::methods::METHODS,
            proconsul_types::GrpcListener::External,
        );
        let surface = Arc::new(surface.with(DnsServiceServer::new(Echo)));
        let builder = Client::builder().servers([PEER]).connect_with(move |_, _| {
            let (near, far) = pipe(seed);
            tokio::spawn(proconsul_grpc_server::Connection::new(PEER, ()).run(Arc::clone(&surface), far, || true));
            std::future::ready(Ok(near))
        });
        call_grpc(&builder.build().await.unwrap()).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn serve_connection_and_build_on() {
    for_seeds(async |seed| {
        let ((near, far), server) = (pipe(seed), server().in_memory().await.unwrap());
        let served = server.serve_connection(far);
        let client = Client::builder().build_on(near).await.unwrap();
        call_netrpc(&client).await;
        drop(client);
        served.await.unwrap();
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_listeners_stream_and_a_clients_tunnel_with_and_without_tls() {
    let ca = TestCa::new().unwrap();
    for has_tls in [false, true] {
        for_seeds(async |seed| {
            let ((mut client, connections), mut server) = (tunnel(seed), server());
            if has_tls {
                (client, server) = (client.tls(ca.client("a").unwrap()), server.tls(ca.server().unwrap()));
            }
            let _server = server.listen(Listener::incoming(connections)).await.unwrap();
            let client = client.build().await.unwrap();
            call_netrpc(&client).await;
            call_grpc(&client).await;
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_custom_protocol_and_a_route_of_the_mux_whose_halves_are_in_two_tasks() {
    for_seeds(async |seed| {
        let [(mut of_server, served), (mut of_port, routed)] = [seed; 2].map(pipe);
        let listener = Listener::incoming(stream::iter([io::Result::Ok(served)]));
        let _server = server().protocol(OwnProtocol::TypeByte(42), echo_split).listen(listener).await.unwrap();
        let mut port = proconsul_mux::Port::new(proconsul_mux::Source::from_stream(stream::iter([Ok(routed)])));
        tokio::spawn(port.route("echo", [proconsul_mux::Match::Byte(42)]).serve(echo_split));
        tokio::spawn(port.run(std::future::pending::<()>()));
        for io in [&mut of_server, &mut of_port] {
            io.write_u8(42).await.unwrap();
            expect_echo(io).await;
        }
    })
    .await;
}
