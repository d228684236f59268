//! Bytes there and back, without framing or encoding: the limit for every RPC system.
use std::{io, net::SocketAddr, sync::Arc};

use anyhow::{Result, ensure};
use bytes::{Bytes, BytesMut};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::Mutex,
};

const BUFFER_BYTES: usize = 256 * 1024;

pub async fn serve(mut stream: TcpStream) -> io::Result<()> {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    while stream.read_buf(&mut buffer).await? > 0 {
        stream.write_all(&buffer).await?;
        buffer.clear();
    }
    Ok(())
}

#[derive(Clone)]
pub struct Client(Arc<Mutex<TcpStream>>);

impl crate::load::EchoClient for Client {
    async fn connect(address: SocketAddr) -> Result<Self> {
        Ok(Self(Arc::new(Mutex::new(super::without_delay(TcpStream::connect(address).await?)?))))
    }

    async fn echo(&mut self, payload: Bytes) -> Result<Bytes> {
        let mut stream = self.0.lock().await;
        let (mut reader, mut writer) = stream.split();
        // One byte to spare, as tokio follows a read that fills its buffer with another system call.
        let mut reply = BytesMut::with_capacity(payload.len() + 1);
        let reading = async {
            while reply.len() < payload.len() {
                ensure!(reader.read_buf(&mut reply).await? > 0, "the server has closed the connection");
            }
            Ok(())
        };
        tokio::try_join!(async { Ok(writer.write_all(&payload).await?) }, reading)?;
        Ok(reply.freeze())
    }
}
