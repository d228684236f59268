//! `proconsul-rpc` with its defaults, except that one address may have any number of connections.
use std::{future::pending, net::SocketAddr};

use anyhow::{Result, anyhow};
use bytes::Bytes;
use proconsul_rpc::Server;

#[proconsul_rpc::service]
pub trait Echo {
    #[rpc(repeatable)]
    async fn echo(&self, payload: Bytes) -> proconsul_rpc::Result<Bytes>;
}

struct Mirror;

impl Echo for Mirror {
    async fn echo(&self, payload: Bytes) -> proconsul_rpc::Result<Bytes> {
        Ok(payload)
    }
}

pub async fn serve() -> Result<SocketAddr> {
    let server =
        Server::builder().service(EchoServer::new(Mirror)).connections_per_client(0).bind(super::ANY_PORT).await?;
    let address = server.address();
    tokio::spawn(async move {
        let _running = server;
        pending::<()>().await;
    });
    Ok(address)
}

#[derive(Clone)]
pub struct Client(EchoClient);

impl crate::load::EchoClient for Client {
    async fn connect(address: SocketAddr) -> Result<Self> {
        Ok(Self(EchoClient::new(&proconsul_rpc::Client::connect(address).await?)))
    }

    async fn echo(&mut self, payload: Bytes) -> Result<Bytes> {
        self.0.echo(payload).await.map_err(|error| anyhow!(error))
    }
}
