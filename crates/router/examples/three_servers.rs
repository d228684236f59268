//! Asks Consul's or Nomad's servers for their peers, ten times a second. Kill one of the servers, and no call fails.
//!
//! `cargo run -p proconsul-router --example three_servers -- consul 10.0.0.1:8300 10.0.0.2:8300 10.0.0.3:8300`
use std::time::Duration;

use proconsul_router::Client;

type Error = Box<dyn std::error::Error>;

/// A request is any serde type with Go's field names.
#[derive(serde::Serialize)]
#[serde(rename_all = "PascalCase")]
struct Query {
    allow_stale: bool,
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    run(&arguments, |peers| println!("{peers:?}")).await
}

pub(crate) async fn run(arguments: &[String], on_peers: impl Fn(Vec<String>)) -> Result<(), Error> {
    let client = match arguments {
        [kind, servers @ ..] if kind == "consul" => Client::builder().servers(servers).build()?,
        [kind, servers @ ..] if kind == "nomad" => Client::builder().servers(servers).type_byte(3).build()?,
        _ => return Err("usage: three_servers consul|nomad HOST:PORT...".into()),
    };
    loop {
        on_peers(client.read("Status.Peers", &Query { allow_stale: true }).await?);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
