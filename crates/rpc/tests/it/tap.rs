//! A client and a server whose connection records what each side writes.
use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use proconsul_rpc::{Client, Listener, Server, ServerBuilder};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf};

pub(crate) struct Write {
    pub(crate) bytes: Vec<u8>,
    /// Where the bytes were in the writer's memory.
    pub(crate) address: usize,
    pub(crate) task: Option<tokio::task::Id>,
}

impl Write {
    pub(crate) fn count(&self, text: &str) -> usize {
        self.bytes.windows(text.len()).filter(|window| *window == text.as_bytes()).count()
    }
}

type Writes = Arc<Mutex<Vec<Write>>>;

pub(crate) struct Tapped {
    _server: Server,
    pub(crate) client: Client,
    pub(crate) of_client: Writes,
    pub(crate) of_server: Writes,
}

impl Tapped {
    pub(crate) async fn new(builder: ServerBuilder) -> Self {
        let (mut near, far) = tokio::io::duplex(1 << 20);
        near.write_u8(4).await.unwrap();
        let (of_client, of_server) = (Writes::default(), Writes::default());
        let accepted = stream::iter([io::Result::Ok(Tap(far, Arc::clone(&of_server)))]).chain(stream::pending());
        let server = builder.listen(Listener::incoming(accepted)).await.unwrap();
        let only = Mutex::new(Some(Tap(near, Arc::clone(&of_client))));
        let open = move |_, _| std::future::ready(only.lock().take().ok_or(io::ErrorKind::NotConnected.into()));
        let client = Client::builder().servers(["127.0.0.1:1"]).connect_with(open).build().await.unwrap();
        Self { _server: server, client, of_client, of_server }
    }
}

struct Tap(DuplexStream, Writes);

impl AsyncRead for Tap {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, into)
    }
}

impl AsyncWrite for Tap {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Self(io, writes) = self.get_mut();
        // The lock comes first, so that a test which has seen the bytes also finds their record.
        let mut writes = writes.lock();
        let count = ready!(Pin::new(io).poll_write(cx, bytes))?;
        writes.push(Write {
            bytes: bytes[..count].to_vec(),
            address: bytes.as_ptr().addr(),
            task: tokio::task::try_id(),
        });
        Poll::Ready(Ok(count))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_write(cx, parts.iter().find(|part| !part.is_empty()).map_or(&[], |part| part))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
