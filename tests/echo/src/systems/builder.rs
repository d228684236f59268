//! `proconsul-rpc` with a service trait. The echo opts into the turn of its connection, and the shop has the defaults.
use std::{future::pending, iter::repeat_n, net::SocketAddr, sync::Arc};

use anyhow::{Result, bail};
use bytes::Bytes;
use echo_peers::{
    interfaces::{Call, ITEMS},
    load::{self, Load},
    message::{Message, Record, STREAM_ITEMS},
    net::{ANY_PORT, Pem, is_tuned},
    shop::{Basket, TOKEN},
    transfer,
    values::Value,
};
use proconsul_rpc::{Certificates, ClientBuilder, Server, ServerBuilder, Streaming};

use super::shop::{self, ShopClient};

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
    async fn fetch(&self, request: Bytes) -> proconsul_rpc::Result<Bytes>;
    async fn download(&self, request: Bytes) -> proconsul_rpc::Result<Streaming<Bytes>>;
    async fn upload(&self, chunks: Streaming<Bytes>) -> proconsul_rpc::Result<Bytes>;
}

/// Its methods are neither `inline` nor `repeatable`, so they have the defaults.
#[proconsul_rpc::service]
trait Values {
    async fn bytes(&self, payload: Bytes) -> Bytes {
        payload
    }

    async fn record(&self, record: Record) -> Record {
        record
    }

    async fn mirror(&self, value: Value) -> Value {
        value
    }

    async fn records(&self, record: Record) -> proconsul_rpc::Result<Streaming<Record>> {
        Ok(Streaming::of(repeat_n(record, ITEMS)))
    }

    async fn count(&self, records: Streaming<Record>) -> proconsul_rpc::Result<usize> {
        sum(records, |_| 1).await
    }
}

struct Mirror;

impl Values for Mirror {}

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

    async fn fetch(&self, request: Bytes) -> proconsul_rpc::Result<Bytes> {
        Ok(transfer::reply_to(&request))
    }

    async fn download(&self, request: Bytes) -> proconsul_rpc::Result<Streaming<Bytes>> {
        Ok(Streaming::of(transfer::chunks(transfer::count_in(&request))))
    }

    async fn upload(&self, chunks: Streaming<Bytes>) -> proconsul_rpc::Result<Bytes> {
        Ok(transfer::receipt(sum(chunks, Bytes::len).await?))
    }
}

fn certificates() -> Option<Certificates> {
    Pem::from_environment().map(|pem| Certificates::from_pem(pem.ca, pem.certificate, pem.key))
}

pub fn server() -> ServerBuilder {
    if echo_peers::shop::is_served() {
        return shop::server();
    }
    let server = Server::builder().service(EchoServer::new(Mirror)).service(TypedServer::new(Mirror));
    let server = server.service(ValuesServer::new(Mirror));
    if is_tuned() { server.inline("Echo").inline("Typed") } else { server }
}

pub async fn serve(builder: ServerBuilder) -> Result<SocketAddr> {
    let server = certificates().into_iter().fold(builder, ServerBuilder::tls).bind(ANY_PORT).await?;
    let address = server.address();
    tokio::spawn(async move {
        let _running = server;
        pending::<()>().await;
    });
    Ok(address)
}

pub async fn connect(address: SocketAddr, token: Option<&str>) -> Result<proconsul_rpc::Client> {
    let builder = token.into_iter().fold(proconsul_rpc::Client::builder().servers([address]), ClientBuilder::token);
    Ok(certificates().into_iter().fold(builder, ClientBuilder::tls).build().await?)
}

/// A burst clones this for each call, so it is one handle, as tarpc's client is.
#[derive(Clone)]
pub struct Client(Arc<Services>);

struct Services {
    bytes: EchoClient,
    typed: TypedClient,
    values: ValuesClient,
    shop: ShopClient,
    /// Whether the echo calls `values`, whose methods have the defaults.
    has_defaults: bool,
}

impl load::EchoClient for Client {
    type Record = Record;

    async fn connect(load: Load) -> Result<Self> {
        let client = connect(load.address, matches!(load.message, Message::Shop(_)).then_some(&**TOKEN)).await?;
        Ok(Self(Arc::new(Services {
            bytes: EchoClient::new(&client),
            typed: TypedClient::new(&client),
            values: ValuesClient::new(&client),
            shop: ShopClient::new(&client),
            has_defaults: !is_tuned(),
        })))
    }

    async fn echo(&mut self, payload: Bytes) -> Result<Bytes> {
        Ok(if self.0.has_defaults { self.0.values.bytes(payload).await? } else { self.0.bytes.echo(payload).await? })
    }

    async fn echo_record(&mut self, record: Record) -> Result<Record> {
        Ok(if self.0.has_defaults { self.0.values.record(record).await? } else { self.0.typed.record(record).await? })
    }

    async fn echo_value(&mut self, value: Value) -> Result<Value> {
        Ok(self.0.values.mirror(value).await?)
    }

    async fn stream_records(&mut self, call: Call, record: Record) -> Result<usize> {
        match call {
            Call::ServerStream => Ok(sum(self.0.values.records(record).await?, |_| 1).await?),
            Call::ClientStream => Ok(self.0.values.count(Streaming::of(repeat_n(record, ITEMS))).await?),
            _ => bail!("this trait has no bidirectional stream"),
        }
    }

    async fn place(&mut self, basket: Basket) -> Result<Basket> {
        shop::place(&self.0.shop, basket).await
    }

    async fn repeat(&mut self, payload: Bytes) -> Result<usize> {
        Ok(sum(self.0.typed.repeat(payload).await?, Bytes::len).await?)
    }

    async fn fetch(&mut self, request: Bytes) -> Result<Bytes> {
        Ok(self.0.typed.fetch(request).await?)
    }

    async fn download(&mut self, request: Bytes) -> Result<usize> {
        Ok(sum(self.0.typed.download(request).await?, Bytes::len).await?)
    }

    async fn upload(&mut self, bytes: usize) -> Result<Bytes> {
        Ok(self.0.typed.upload(Streaming::of(transfer::chunks(bytes))).await?)
    }
}

/// Returns the sum of the items' sizes.
async fn sum<T: Send + 'static, E: Send + 'static>(
    mut items: Streaming<T, E>,
    size: fn(&T) -> usize,
) -> Result<usize, E> {
    let mut sum = 0;
    while let Some(item) = items.message().await? {
        sum += size(&item);
    }
    Ok(sum)
}
