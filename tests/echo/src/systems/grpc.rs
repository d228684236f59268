//! The service and client of the tonic peer, on `Server::grpc` and `Client::channel` with their defaults.
use std::net::SocketAddr;

use anyhow::Result;
use echo_peers::with_tonic::{EchoServer, Transport};
use proconsul_rpc::{Channel, Server, ServerBuilder};

pub fn server() -> ServerBuilder {
    Server::builder().grpc(EchoServer)
}

#[derive(Clone)]
pub struct Proconsul;

impl Transport for Proconsul {
    type Channel = Channel;

    async fn connect(address: SocketAddr) -> Result<Channel> {
        Ok(super::builder::connect(address).await?.channel())
    }
}
