//! tarpc with bincode, as in its examples, and with `TCP_NODELAY`.
use std::net::SocketAddr;

use anyhow::Result;
use bytes::Bytes;
use futures_util::StreamExt;
use tarpc::{
    context::{self, Context},
    serde_transport::Transport,
    server::{BaseChannel, Channel},
    tokio_serde::formats::Bincode,
};
use tokio::net::TcpStream;

#[tarpc::service]
pub trait Echo {
    async fn mirror(payload: Bytes) -> Bytes;
}

#[derive(Clone)]
struct Mirror;

impl Echo for Mirror {
    async fn mirror(self, _: Context, payload: Bytes) -> Bytes {
        payload
    }
}

pub async fn serve(stream: TcpStream) {
    let calls = BaseChannel::with_defaults(Transport::from((stream, Bincode::default()))).execute(Mirror.serve());
    calls.for_each(|call| async { drop(tokio::spawn(call)) }).await;
}

impl crate::load::EchoClient for EchoClient {
    async fn connect(address: SocketAddr) -> Result<Self> {
        let stream = super::without_delay(TcpStream::connect(address).await?)?;
        Ok(Self::new(tarpc::client::Config::default(), Transport::from((stream, Bincode::default()))).spawn())
    }

    async fn echo(&mut self, payload: Bytes) -> Result<Bytes> {
        Ok(self.mirror(context::current(), payload).await?)
    }
}
