//! Heap memory of an HTTP/1 connection, beside plain hyper (decision 0040):
//! `cargo bench --profile dev -p proconsul-http --bench against_hyper`.
//!
//! proconsul's figures include its routing and the handler of `/v1/kv`. hyper's handler does nothing, which favours hyper.
#![allow(clippy::unwrap_used)]

#[allow(dead_code, reason = "the tests use the rest")]
#[path = "../src/tests/fixture.rs"]
mod fixture;

use std::{
    alloc::System,
    convert::Infallible,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use fixture::{Client, FakeServer, get};
use hyper::{server::conn::http1::Builder, service::service_fn};
use hyper_util::rt::TokioIo;
use proconsul_http::{Address, Endpoint, HttpPorts, Settings};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use tokio::net::{TcpListener, TcpStream};

#[global_allocator]
static COUNTED: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const CONNECTIONS: usize = 100;

const FIGURES: [&str; 3] = ["held by an idle connection", "held by a blocking query", "allocated for a request"];

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let (backend, agent) = FakeServer::start().await;
    let mut settings = Settings::default();
    settings.endpoints = vec![Endpoint::http(Address::Tcp(any_port))];
    settings.max_conns_per_client = 0;
    let api = HttpPorts::bind(&settings).unwrap().serve(agent, settings);
    let Address::Tcp(address) = api.endpoints()[0].address else { unreachable!("a TCP port was bound") };
    let mut sockets = Vec::with_capacity(4 * CONNECTIONS);
    let ours = measure(address, &mut sockets, backend.until_waiting(CONNECTIONS)).await;

    let listener = TcpListener::bind(any_port).await.unwrap();
    let address = listener.local_addr().unwrap();
    let waiting = Arc::new(());
    tokio::spawn(plain_hyper(listener, Arc::downgrade(&waiting)));
    let all_wait = async {
        while Arc::strong_count(&waiting) <= CONNECTIONS {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let theirs = measure(address, &mut sockets, all_wait).await;

    println!("{:28} {:>9} {:>9} {:>6}", "heap bytes", "proconsul", "hyper", "ratio");
    for ((figure, ours), theirs) in FIGURES.iter().zip(ours).zip(theirs) {
        println!("{figure:28} {ours:9} {theirs:9} {:6.2}", ours as f64 / theirs as f64);
    }
}

/// Each blocking query holds a strong reference to `waiting`.
async fn plain_hyper(listener: TcpListener, waiting: std::sync::Weak<()>) {
    while let Ok((socket, _)) = listener.accept().await {
        let waiting = waiting.clone();
        let service = service_fn(move |request| {
            let query = waiting.upgrade().filter(|_| request.uri().query() != Some("raw"));
            async move {
                if query.is_some() {
                    std::future::pending::<()>().await;
                }
                Ok::<_, Infallible>(http::Response::new(String::from("a by default")))
            }
        });
        tokio::spawn(Builder::new().title_case_headers(true).serve_connection(TokioIo::new(socket), service));
    }
}

/// Returns the [`FIGURES`] of a server. Only the descriptors of the clients stay, in `sockets`, so the heap that is held is the server's.
async fn measure(address: SocketAddr, sockets: &mut Vec<std::net::TcpStream>, all_wait: impl Future) -> [usize; 3] {
    let mut connect = async || {
        let socket = TcpStream::connect(address).await.unwrap().into_std().unwrap();
        let mut client = Client::new(TcpStream::from_std(socket.try_clone().unwrap()).unwrap());
        sockets.push(socket);
        assert_eq!(client.read_key("a").await, "200 a by default");
        client
    };
    let held = |region: Region<'_, System>| {
        let change = region.change();
        (change.bytes_allocated - change.bytes_deallocated) / CONNECTIONS
    };

    let mut client = connect().await;
    let region = Region::new(COUNTED);
    for _ in 0..CONNECTIONS {
        client.read_key("a").await;
    }
    let allocated = region.change().bytes_allocated / CONNECTIONS;

    let region = Region::new(COUNTED);
    for _ in 0..CONNECTIONS {
        connect().await;
    }
    let idle = held(region);

    let region = Region::new(COUNTED);
    for _ in 0..CONNECTIONS {
        connect().await.send(&get("a", "&index=1")).await;
    }
    all_wait.await;
    [idle, held(region), allocated]
}
