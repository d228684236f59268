//! razor-rpc on tokio. With its defaults it has MessagePack, the only codec that it ships. Tuned, it has bincode and larger buffers.
//! Its only dispatcher runs handlers in the connection's task, and its transport has no setting for `TCP_NODELAY`.
use std::{future::pending, net::SocketAddr};

use anyhow::{Result, anyhow};
use bytes::Bytes;
use orb_tokio::TokioRT;
use razor_rpc::{
    Codec,
    client::{APIConnPool, APIFact, ClientConfig, endpoint_async, endpoint_client},
    error::RpcError,
    server::{RpcServer, ServerConfig, ServerDefault, dispatch::Inline, service},
};
use razor_rpc_codec::MsgpCodec;
use razor_rpc_tcp::{TcpClient, TcpServer};
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;

use crate::{
    load::{EchoClient, Load, follow_commands},
    message::Record,
    net::{ANY_PORT, is_tuned},
};

/// Large enough for a batch of 64 records in one read or write. The default is 8 KiB.
const BUFFER_BYTES: usize = 128 << 10;

endpoint_client!(Stub);

#[endpoint_async(Stub)]
pub trait Echo {
    fn mirror(&self, payload: Bytes) -> impl Future<Output = Result<Bytes, RpcError<()>>> + Send;
    fn record(&self, record: Record) -> impl Future<Output = Result<Record, RpcError<()>>> + Send;
}

#[derive(Clone)]
struct Mirror;

#[service]
impl Echo for Mirror {
    async fn mirror(&self, payload: Bytes) -> Result<Bytes, RpcError<()>> {
        Ok(payload)
    }

    async fn record(&self, record: Record) -> Result<Record, RpcError<()>> {
        Ok(record)
    }
}

#[derive(Default)]
struct Bincode;

impl Codec for Bincode {
    fn encode<T: Serialize>(&self, message: &T) -> Result<Vec<u8>, ()> {
        bincode::serialize(message).map_err(drop)
    }

    fn encode_into<T: Serialize>(&self, message: &T, buffer: &mut Vec<u8>) -> Result<usize, ()> {
        let start = buffer.len();
        bincode::serialize_into(&mut *buffer, message).map_err(drop)?;
        Ok(buffer.len() - start)
    }

    fn decode<'a, T: Deserialize<'a>>(&self, bytes: &'a [u8]) -> Result<T, ()> {
        bincode::deserialize(bytes).map_err(drop)
    }
}

/// Returns the setting for the size of a connection's buffers, where 0 selects the default.
fn buffer_bytes() -> usize {
    if is_tuned() { BUFFER_BYTES } else { 0 }
}

pub fn serve(runtime: &Runtime) -> Result<SocketAddr> {
    if is_tuned() { runtime.block_on(listen::<Bincode>()) } else { runtime.block_on(listen::<MsgpCodec>()) }
}

async fn listen<C: Codec>() -> Result<SocketAddr> {
    let config = ServerConfig { stream_buf_size: buffer_bytes(), ..ServerConfig::default() };
    let mut server = RpcServer::new(ServerDefault::new(config));
    let address = server.listen::<TcpServer<TokioRT>, _>(&ANY_PORT.to_string(), Inline::<C, _>::new(Mirror)).await?;
    tokio::spawn(async move {
        let _running = server;
        pending::<()>().await;
    });
    Ok(address.parse()?)
}

pub fn load(load: Load) -> Result<()> {
    if is_tuned() { follow_commands::<Client<Bincode>>(load, 1) } else { follow_commands::<Client<MsgpCodec>>(load, 1) }
}

/// All calls of a pool share one connection. Once two calls overlap, the pool opens a second connection, which carries only pings.
type Client<C> = Stub<APIConnPool<C, TcpClient<TokioRT>>>;

impl<C: Codec> EchoClient for Client<C> {
    type Record = Record;

    async fn connect(load: Load) -> Result<Self> {
        let config = ClientConfig { stream_buf_size: buffer_bytes(), ..ClientConfig::default() };
        Ok(Self::new(APIFact::new(config).new_conn_pool(None, &load.address.to_string())))
    }

    async fn echo(&mut self, payload: Bytes) -> Result<Bytes> {
        self.mirror(payload).await.map_err(|error| anyhow!("{error}"))
    }

    async fn echo_record(&mut self, record: Record) -> Result<Record> {
        self.record(record).await.map_err(|error| anyhow!("{error}"))
    }
}
