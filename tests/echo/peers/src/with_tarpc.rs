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
use tokio::runtime::Runtime;

use crate::{
    load::{Load, follow_commands},
    message::Record,
    net::{self, Io},
};

#[tarpc::service]
pub trait Echo {
    async fn mirror(payload: Bytes) -> Bytes;
    async fn record(record: Record) -> Record;
}

#[derive(Clone)]
struct Mirror;

impl Echo for Mirror {
    async fn mirror(self, _: Context, payload: Bytes) -> Bytes {
        payload
    }

    async fn record(self, _: Context, record: Record) -> Record {
        record
    }
}

pub fn serve(runtime: &Runtime) -> Result<SocketAddr> {
    net::accept(runtime, serve_connection)
}

pub fn load(load: Load) -> Result<()> {
    follow_commands::<EchoClient>(load, 1)
}

async fn serve_connection(stream: Box<dyn Io>) {
    let calls = BaseChannel::with_defaults(Transport::from((stream, Bincode::default()))).execute(Mirror.serve());
    calls.for_each(|call| async { drop(tokio::spawn(call)) }).await;
}

impl crate::load::EchoClient for EchoClient {
    type Record = Record;

    async fn connect(load: Load) -> Result<Self> {
        let stream = net::connect(load.address).await?;
        Ok(Self::new(tarpc::client::Config::default(), Transport::from((stream, Bincode::default()))).spawn())
    }

    async fn echo(&mut self, payload: Bytes) -> Result<Bytes> {
        Ok(self.mirror(context::current(), payload).await?)
    }

    async fn echo_record(&mut self, record: Record) -> Result<Record> {
        Ok(self.record(context::current(), record).await?)
    }
}
