//! `proconsul-rpc` with its defaults, except that one address may have any number of connections.
use std::{future::pending, iter::repeat_n, net::SocketAddr};

use anyhow::Result;
use bytes::Bytes;
use echo_peers::{
    load::{self, Load},
    message::{Record, STREAM_ITEMS},
    net::{ANY_PORT, Pem},
};
use proconsul_rpc::{Certificates, ClientBuilder, Server, ServerBuilder, Streaming};

#[proconsul_rpc::service]
pub trait Echo {
    #[rpc(repeatable)]
    async fn echo(&self, payload: Bytes) -> proconsul_rpc::Result<Bytes>;
}

#[proconsul_rpc::service]
trait Typed {
    #[rpc(repeatable)]
    async fn record(&self, record: Record) -> proconsul_rpc::Result<Record>;
    async fn repeat(&self, payload: Bytes) -> proconsul_rpc::Result<Streaming<Bytes>>;
}

struct Mirror;

impl Echo for Mirror {
    async fn echo(&self, payload: Bytes) -> proconsul_rpc::Result<Bytes> {
        Ok(payload)
    }
}

impl Typed for Mirror {
    async fn record(&self, record: Record) -> proconsul_rpc::Result<Record> {
        Ok(record)
    }

    async fn repeat(&self, payload: Bytes) -> proconsul_rpc::Result<Streaming<Bytes>> {
        Ok(Streaming::of(repeat_n(payload, STREAM_ITEMS)))
    }
}

fn certificates() -> Option<Certificates> {
    Pem::from_environment().map(|pem| Certificates::from_pem(pem.ca, pem.certificate, pem.key))
}

pub fn server() -> ServerBuilder {
    Server::builder().service(EchoServer::new(Mirror)).service(TypedServer::new(Mirror))
}

pub async fn serve(builder: ServerBuilder) -> Result<SocketAddr> {
    let server =
        certificates().into_iter().fold(builder, ServerBuilder::tls).connections_per_client(0).bind(ANY_PORT).await?;
    let address = server.address();
    tokio::spawn(async move {
        let _running = server;
        pending::<()>().await;
    });
    Ok(address)
}

pub async fn connect(address: SocketAddr) -> Result<proconsul_rpc::Client> {
    let builder = proconsul_rpc::Client::builder().servers([address]);
    Ok(certificates().into_iter().fold(builder, ClientBuilder::tls).build().await?)
}

#[derive(Clone)]
pub struct Client {
    bytes: EchoClient,
    typed: TypedClient,
}

impl load::EchoClient for Client {
    type Record = Record;

    async fn connect(load: Load) -> Result<Self> {
        let client = connect(load.address).await?;
        Ok(Self { bytes: EchoClient::new(&client), typed: TypedClient::new(&client) })
    }

    async fn echo(&mut self, payload: Bytes) -> Result<Bytes> {
        Ok(self.bytes.echo(payload).await?)
    }

    async fn echo_record(&mut self, record: Record) -> Result<Record> {
        Ok(self.typed.record(record).await?)
    }

    async fn repeat(&mut self, payload: Bytes) -> Result<usize> {
        let mut items = self.typed.repeat(payload).await?;
        let mut bytes = 0;
        while let Some(item) = items.message().await? {
            bytes += item.len();
        }
        Ok(bytes)
    }
}
