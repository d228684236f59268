//! Heap memory of a gRPC connection, beside hyper's HTTP/2 server (decision 0033):
//! `cargo bench --profile dev -p proconsul-grpc-server --bench against_hyper`.
//!
//! Both servers call the same handler. Only proconsul's figures include the layers and the list of calls, which favours hyper.
#![allow(clippy::unwrap_used)]

use std::{
    alloc::System,
    convert::Infallible,
    net::Ipv4Addr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use http::{Request, Response};
use http_body::Frame;
use http_body_util::BodyExt;
use hyper::{server::conn::http2::Builder, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use proconsul_grpc_server::{Connection, Handler, Surface};
use proconsul_types::{GrpcListener::External, GrpcRow};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use tokio::net::{TcpListener, TcpStream};
use tonic::{Status, body::Body, codegen::BoxFuture, server::NamedService};

#[global_allocator]
static COUNTED: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const CONNECTIONS: usize = 100;

static ROWS: [GrpcRow; 1] =
    [GrpcRow { server_streaming: true, ..GrpcRow::bare("t.T.Watch", "/t.T/Watch", &[External]) }];

/// Responds with the request's message, and then keeps the stream open, as a subscription does.
struct Watch;

impl NamedService for Watch {
    const NAME: &'static str = "t.T";
}

impl Handler for Watch {
    fn call(&self, request: Request<Body>) -> BoxFuture<Response<Body>, Infallible> {
        Box::pin(async move {
            let message = request.into_body().collect().await.unwrap().to_bytes();
            Ok(Response::new(Body::new(OneEvent(Some(message)))))
        })
    }
}

struct OneEvent(Option<Bytes>);

impl http_body::Body for OneEvent {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        self.0.take().map_or(Poll::Pending, |event| Poll::Ready(Some(Ok(Frame::data(event)))))
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let surface = Arc::new(Surface::without_rate_limits(&ROWS, External).with(Watch));
    let proconsul = |socket: TcpStream| {
        let connection = Connection::new(socket.peer_addr().unwrap(), ());
        tokio::spawn(connection.run(Arc::clone(&surface), socket, || true));
    };
    let hyper = |socket: TcpStream| {
        let service = service_fn(|request: Request<_>| Watch.call(request.map(Body::new)));
        tokio::spawn(Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(socket), service));
    };
    // The thread's buffers are allocated once, by the first connection.
    let mut sockets = vec![connect(&proconsul, 1).await];
    println!("{:36} {:>9} {:>9} {:>6}", "heap bytes of an idle connection", "proconsul", "hyper", "ratio");
    for streams in [0, 1, 10] {
        let ours = held_bytes(&proconsul, streams, &mut sockets).await;
        let theirs = held_bytes(&hyper, streams, &mut sockets).await;
        println!("{:36} {ours:9} {theirs:9} {:6.2}", format!("open streams: {streams}"), ours as f64 / theirs as f64);
    }
}

/// Returns the heap bytes that a server holds for each connection. `sockets` keeps the connections open.
async fn held_bytes(serve: &dyn Fn(TcpStream), streams: usize, sockets: &mut Vec<std::net::TcpStream>) -> usize {
    sockets.reserve(CONNECTIONS);
    let region = Region::new(COUNTED);
    for _ in 0..CONNECTIONS {
        sockets.push(connect(serve, streams).await);
    }
    let change = region.change();
    (change.bytes_allocated - change.bytes_deallocated) / CONNECTIONS
}

/// Opens a connection with these streams. Only the client's descriptor stays, so the heap that is held is the server's.
async fn connect(serve: &dyn Fn(TcpStream), streams: usize) -> std::net::TcpStream {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap().into_std().unwrap();
    let (accepted, _) = listener.accept().await.unwrap();
    accepted.set_nodelay(true).unwrap();
    socket.set_nodelay(true).unwrap();
    serve(accepted);
    let io = TcpStream::from_std(socket.try_clone().unwrap()).unwrap();
    let (mut client, mut connection) = h2::client::handshake(io).await.unwrap();
    let mut pings = connection.ping_pong().unwrap();
    let calls = async {
        let mut open = Vec::new();
        for _ in 0..streams {
            let request = Request::post("http://server/t.T/Watch").header("content-type", "application/grpc");
            let (response, mut sender) = client.send_request(request.body(()).unwrap(), false).unwrap();
            sender.send_data(Bytes::from_static(b"\0\0\0\0\x03web"), true).unwrap();
            let mut events = response.await.unwrap().into_body();
            events.data().await.unwrap().unwrap();
            open.push(events);
        }
        pings.ping(h2::Ping::opaque()).await.unwrap();
        open
    };
    // The client is not polled again, so it sends no reset for the streams that are dropped.
    tokio::select! {
        _open = calls => socket,
        result = connection => panic!("the server closed the connection: {result:?}"),
    }
}
