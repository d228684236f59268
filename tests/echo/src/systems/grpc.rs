//! The service and client of the tonic peer, on `Server::grpc` and `Client::channel`. The echo opts into the turn of its
//! connection, and the shop has the defaults.
use std::net::SocketAddr;

use anyhow::Result;
use echo_peers::{
    net::is_tuned,
    with_tonic::{EchoServer, Transport, shop},
};
use proconsul_rpc::{Channel, Server, ServerBuilder};

pub fn server() -> ServerBuilder {
    if echo_peers::shop::is_served() {
        return Server::builder().grpc(shop::service::<Proconsul>());
    }
    let server = Server::builder().grpc(EchoServer);
    if is_tuned() { server.inline("echo.Echo") } else { server }
}

#[derive(Clone)]
pub struct Proconsul;

impl Transport for Proconsul {
    type Channel = Channel;

    async fn connect(address: SocketAddr) -> Result<Channel> {
        Ok(super::builder::connect(address, None).await?.channel())
    }
}

#[derive(Clone)]
pub struct Bridged;

impl Transport for Bridged {
    type Channel = tonic::transport::Channel;

    async fn connect(address: SocketAddr) -> Result<Self::Channel> {
        Ok(Proconsul::connect(address).await?.into_tonic())
    }
}
