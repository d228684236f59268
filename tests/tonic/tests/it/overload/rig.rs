//! A server of both RPC systems in memory, and links to it that count what clients send.
use std::{
    future::{pending, ready},
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use futures_util::{StreamExt, stream};
use hyper_util::rt::TokioIo;
use proconsul_rpc::{Client, Listener, Server};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, copy, duplex, split},
    sync::mpsc,
    time::sleep,
};
use tonic::transport::Endpoint;

use crate::{
    fixture::EchoServer,
    programs::stacks::{Handlers, PlannedClient, PlannedServer, Stack, Stub},
};

const PIPE_BYTES: usize = 64 * 1024;
/// The type byte of a yamux session.
const SESSION: u8 = 4;

/// How a connection carries the client's bytes.
#[derive(Clone, Copy)]
pub(super) enum Link {
    Fast,
    /// 2 MB a second, behind a buffer that takes a whole window at once, as a socket's does.
    Narrow,
    /// 200 kB a second.
    Slow,
    /// Carries nothing after about so many bytes.
    FreezesAfter(usize),
}

pub(super) struct Rig {
    stack: Stack,
    _server: Server,
    arrivals: mpsc::Sender<DuplexStream>,
    sent: Arc<AtomicUsize>,
}

impl Rig {
    pub(super) async fn start(stack: Stack, memory_max: usize, handlers: Handlers) -> Self {
        let (arrivals, mut queue) = mpsc::channel(4096);
        let listener = Listener::incoming(stream::poll_fn(move |cx| queue.poll_recv(cx)).map(io::Result::Ok));
        let builder = Server::builder().grpc(EchoServer::new(handlers.clone())).service(PlannedServer::new(handlers));
        let server = builder.request_memory_max(memory_max).listen(listener).await.unwrap();
        Self { stack, _server: server, arrivals, sent: Arc::default() }
    }

    /// Returns the bytes that have reached the server on all connections.
    pub(super) fn bytes_sent(&self) -> usize {
        self.sent.load(SeqCst)
    }

    /// Returns a client that has one connection, and cannot open another.
    pub(super) async fn connect(&self, link: Link) -> Stub {
        let mut pipe = self.open(link);
        if self.stack == Stack::ServiceTrait {
            pipe.write_u8(SESSION).await.unwrap();
        }
        let only = Mutex::new(Some(pipe));
        let take = move || only.lock().unwrap().take().ok_or(io::Error::from(io::ErrorKind::NotConnected));
        if self.stack == Stack::OurServer {
            let connector = tower::service_fn(move |_| ready(take().map(TokioIo::new)));
            return Stub::Tonic(Endpoint::from_static("http://echo").connect_with_connector(connector).await.unwrap());
        }
        let builder = Client::builder().timeout(None).connect_with(move |_, _| ready(take()));
        match self.stack {
            Stack::ServiceTrait => {
                Stub::ServiceTrait(PlannedClient::new(&builder.servers(["127.0.0.1:1"]).build().await.unwrap()))
            }
            _ => Stub::Ours(builder.servers(["http://127.0.0.1:1"]).build().await.unwrap().channel()),
        }
    }

    fn open(&self, link: Link) -> DuplexStream {
        let buffer_bytes = if matches!(link, Link::Narrow) { 4 << 20 } else { PIPE_BYTES };
        let ((client, near), (far, server)) = (duplex(buffer_bytes), duplex(PIPE_BYTES));
        self.arrivals.try_send(server).unwrap();
        let ((mut from_client, mut to_client), (mut from_server, mut to_server)) = (split(near), split(far));
        tokio::spawn(async move { copy(&mut from_server, &mut to_client).await });
        let sent = Arc::clone(&self.sent);
        tokio::spawn(async move {
            let (mut piece, mut carried) = (vec![0; PIPE_BYTES], 0);
            while let count @ 1.. = from_client.read(&mut piece).await? {
                to_server.write_all(&piece[..count]).await?;
                sent.fetch_add(count, SeqCst);
                carried += count;
                match link {
                    Link::Narrow => sleep(Duration::from_micros(count as u64 / 2)).await,
                    Link::Slow => sleep(Duration::from_micros(count as u64 * 5)).await,
                    Link::FreezesAfter(bytes) if carried >= bytes => pending().await,
                    Link::Fast | Link::FreezesAfter(_) => {}
                }
            }
            to_server.shutdown().await
        });
        client
    }
}
