//! A gateway in front of Consul's servers, made of `mux`, `netrpc` and `router`. No net/rpc read fails when a server dies.
//!
//! `cargo run -p proconsul-router --example gateway -- 127.0.0.1:9300 10.0.0.1:8300 10.0.0.2:8300 10.0.0.3:8300`
use proconsul_mux::{Match, Port};
use proconsul_netrpc::{BoxError, SESSION_BYTE, SINGLE_BYTE, Server};
use proconsul_router::{Client, Route};
use proconsul_structs::is_repeatable;
use tokio::{io::copy_bidirectional, net::TcpListener};

/// Consul's other protocols, each with its type byte. The gateway copies their connections without reading them.
const COPIED: [(&str, u8, Route); 2] = [("snapshot", 5, Route::Snapshot), ("grpc", 8, Route::InternalGrpc)];

/// Each agent keeps one gRPC connection.
const AGENTS_MAX: usize = 1000;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let Some((address, servers @ [_, ..])) = arguments.split_first() else {
        return Err("usage: gateway ADDRESS CONSUL_SERVER...".into());
    };
    let client = Client::builder().servers(servers).opened_max(AGENTS_MAX).build()?;
    let listener = TcpListener::bind(address).await?;
    println!("{}", listener.local_addr()?);
    let mut port = Port::new(listener);

    for (name, byte, route) in COPIED {
        let client = client.clone();
        tokio::spawn(port.route(name, [Match::Byte(byte)]).serve(async move |mut caller| {
            let mut server = client.open(route).await?;
            Ok::<_, BoxError>(copy_bidirectional(&mut caller, &mut server).await?)
        }));
    }

    // Each net/rpc call is forwarded by itself, so it can be retried on another server.
    let calls = Server::builder().fallback(async move |request| {
        let is_repeatable = is_repeatable(request.method(), request.body());
        Ok(client.forward(&request, is_repeatable).await?)
    });
    let sessions = calls.build();
    let streams = sessions.clone();
    tokio::spawn(port.route("session", [Match::Byte(SESSION_BYTE)]).serve(async move |caller| {
        let (peer, stopping) = (caller.peer_addr(), caller.stopping());
        sessions.serve_session(caller, peer).until(stopping).await
    }));
    tokio::spawn(port.route("stream", [Match::Byte(SINGLE_BYTE)]).serve(async move |caller| {
        let (peer, stopping) = (caller.peer_addr(), caller.stopping());
        streams.serve_single(caller, peer).until(stopping).await
    }));

    Ok(port.run(tokio::signal::ctrl_c()).await?)
}
