//! Bytes there and back, without framing or encoding: the limit for every RPC system.
use std::{io, marker::PhantomData, net::SocketAddr, sync::Arc};

use anyhow::{Result, ensure};
use bytes::{Bytes, BytesMut};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf},
    runtime::Runtime,
    sync::Mutex,
};

use crate::{
    load::{Load, follow_commands},
    message::Record,
    net::{self, Io},
};

const BUFFER_BYTES: usize = 256 * 1024;

pub fn serve(runtime: &Runtime) -> Result<SocketAddr> {
    net::accept(runtime, serve_connection)
}

/// Without framing, one task sends all the calls in flight as one batch.
pub fn load<D: Dial>(load: Load) -> Result<()> {
    follow_commands::<Client<D>>(Load { in_flight: 1, ..load }, load.in_flight)
}

pub async fn serve_connection(mut stream: Box<dyn Io>) -> io::Result<()> {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    while stream.read_buf(&mut buffer).await? > 0 {
        stream.write_all(&buffer).await?;
        stream.flush().await?;
        buffer.clear();
    }
    Ok(())
}

/// A way to open a connection.
pub trait Dial: Clone + Send + 'static {
    fn connect(address: SocketAddr) -> impl Future<Output = Result<Box<dyn Io>>> + Send;
}

#[derive(Clone)]
pub struct Direct;

impl Dial for Direct {
    async fn connect(address: SocketAddr) -> Result<Box<dyn Io>> {
        net::connect(address).await
    }
}

type Halves = (ReadHalf<Box<dyn Io>>, WriteHalf<Box<dyn Io>>);

#[derive(Clone)]
struct Client<D>(Arc<Mutex<Halves>>, PhantomData<D>);

impl<D: Dial> crate::load::EchoClient for Client<D> {
    type Record = Record;

    async fn connect(load: Load) -> Result<Self> {
        Ok(Self(Arc::new(Mutex::new(tokio::io::split(D::connect(load.address).await?))), PhantomData))
    }

    async fn echo(&mut self, payload: Bytes) -> Result<Bytes> {
        let (reader, writer) = &mut *self.0.lock().await;
        // One byte to spare, as tokio follows a read that fills its buffer with another system call.
        let mut reply = BytesMut::with_capacity(payload.len() + 1);
        let reading = async {
            while reply.len() < payload.len() {
                ensure!(reader.read_buf(&mut reply).await? > 0, "the server has closed the connection");
            }
            Ok(())
        };
        let writing = async {
            writer.write_all(&payload).await?;
            Ok(writer.flush().await?)
        };
        tokio::try_join!(writing, reading)?;
        Ok(reply.freeze())
    }
}
