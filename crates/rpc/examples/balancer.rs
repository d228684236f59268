//! A balancer of your own, which prefers the servers of the client's zone: `cargo run -p proconsul-rpc --example balancer`.
//!
//! It needs no failover logic. The client offers it only the servers that are reachable, serving, and not outliers.
use std::net::SocketAddr;

use proconsul_rpc::{Balancer, Candidate, Client, Method, Result, Server};

/// Chooses the least busy server of the own zone, or else the least busy of all.
struct PreferZone {
    own_zone: Vec<SocketAddr>,
}

impl Balancer for PreferZone {
    fn pick(&self, _method: &str, servers: &[Candidate<'_>]) -> usize {
        let cost = |server: &Candidate<'_>| (!self.own_zone.contains(&server.address()), server.in_flight());
        (0..servers.len()).min_by_key(|at| cost(&servers[*at])).unwrap_or(0)
    }
}

async fn server_in(zone: &'static str) -> Result<Server> {
    let method = Method::repeatable("Info.Zone", move |_, _: u8| async move { Ok(zone.to_owned()) });
    Ok(Server::builder().service(method).bind("127.0.0.1:0").await?)
}

#[tokio::main]
async fn main() -> Result<()> {
    let (near, far) = (server_in("near").await?, server_in("far").await?);
    let balancer = PreferZone { own_zone: vec![near.address()] };
    let client = Client::builder().servers([far.address(), near.address()]).balancer(balancer).build().await?;

    let first: String = client.call_repeatable("Info.Zone", &0_u8).await?;
    // A server that is dropped closes its sockets at once, as in a crash.
    drop(near);
    let second: String = client.call_repeatable("Info.Zone", &0_u8).await?;
    println!("first the {first} zone, and after its loss the {second} zone");
    assert_eq!([first, second], ["near", "far"]);
    Ok(())
}

#[test]
fn it_runs() -> Result<()> {
    main()
}
