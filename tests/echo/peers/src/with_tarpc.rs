//! tarpc with bincode, as in its examples, and unless it has its defaults with `TCP_NODELAY`. It has no metadata, so the shop's token
//! and request ID are arguments.
use std::{net::SocketAddr, time::Instant};

use anyhow::{Result, anyhow};
use bytes::Bytes;
use futures_util::StreamExt;
use tarpc::{
    context::{self, Context},
    serde::{Serialize, de::DeserializeOwned},
    serde_transport::{self, Transport},
    server::{BaseChannel, Channel},
    tokio_serde::formats::Bincode,
    tokio_util::codec::LengthDelimitedCodec,
};
use tokio::{runtime::Runtime, sync::OnceCell};

use crate::{
    load::{Load, follow_commands},
    message::Record,
    net::{self, Io},
    shop::{self, Basket},
    transfer,
    values::Value,
};

/// The limit on a message. tarpc's default of 8 MiB is too low for a field of that size.
const FRAME_BYTES_MAX: usize = 16 << 20;

#[tarpc::service]
pub trait Echo {
    async fn mirror(payload: Bytes) -> Bytes;
    async fn record(record: Record) -> Record;
    async fn value(value: Value) -> Value;
    async fn sized(request: Bytes) -> Bytes;
    async fn order(token: String, request_id: String, basket: Basket) -> Result<Basket, String>;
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

    async fn value(self, _: Context, value: Value) -> Value {
        value
    }

    async fn sized(self, _: Context, request: Bytes) -> Bytes {
        transfer::reply_to(&request)
    }

    async fn order(self, _: Context, token: String, request_id: String, basket: Basket) -> Result<Basket, String> {
        if !shop::is_admitted(Some(&token), Some(&request_id)) {
            return Err("unknown token".to_owned());
        }
        shop::handle(basket, |basket| Box::pin(forward(basket))).await.map_err(|error| error.to_string())
    }
}

async fn forward(basket: Basket) -> Result<Basket> {
    static SECOND: OnceCell<EchoClient> = OnceCell::const_new();
    let address = shop::own_address()?;
    place(SECOND.get_or_try_init(|| connect(address)).await?, basket).await
}

fn transport<In: DeserializeOwned, Out: Serialize>(
    stream: Box<dyn Io>,
) -> Transport<Box<dyn Io>, In, Out, Bincode<In, Out>> {
    let frames = LengthDelimitedCodec::builder().max_frame_length(FRAME_BYTES_MAX).new_framed(stream);
    serde_transport::new(frames, Bincode::default())
}

async fn connect(address: SocketAddr) -> Result<EchoClient> {
    Ok(EchoClient::new(tarpc::client::Config::default(), transport(net::connect(address).await?)).spawn())
}

async fn place(client: &EchoClient, basket: Basket) -> Result<Basket> {
    let mut context = context::current();
    context.deadline = Instant::now() + shop::TIMEOUT;
    client.order(context, shop::TOKEN.clone(), shop::next_request_id(), basket).await?.map_err(|text| anyhow!(text))
}

pub fn serve(runtime: &Runtime) -> Result<SocketAddr> {
    net::accept(runtime, serve_connection)
}

pub fn load(load: Load) -> Result<()> {
    follow_commands::<EchoClient>(load, 1)
}

async fn serve_connection(stream: Box<dyn Io>) {
    let calls = BaseChannel::with_defaults(transport(stream)).execute(Mirror.serve());
    calls.for_each(|call| async { drop(tokio::spawn(call)) }).await;
}

impl crate::load::EchoClient for EchoClient {
    type Record = Record;

    async fn connect(load: Load) -> Result<Self> {
        connect(load.address).await
    }

    async fn echo(&mut self, payload: Bytes) -> Result<Bytes> {
        Ok(self.mirror(context::current(), payload).await?)
    }

    async fn echo_record(&mut self, record: Record) -> Result<Record> {
        Ok(self.record(context::current(), record).await?)
    }

    async fn echo_value(&mut self, value: Value) -> Result<Value> {
        Ok(self.value(context::current(), value).await?)
    }

    async fn fetch(&mut self, request: Bytes) -> Result<Bytes> {
        Ok(self.sized(context::current(), request).await?)
    }

    async fn place(&mut self, basket: Basket) -> Result<Basket> {
        place(self, basket).await
    }
}
