//! Servers in memory that are not this project's, and the network to them.
use std::{
    future::ready,
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};

use bytes::Bytes;
use futures_util::stream;
use h2::{RecvStream, server::SendResponse};
use proconsul_rpc::{Channel, Client, ClientBuilder, Listener, Server, ServerBuilder};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, duplex, split},
    sync::{mpsc, watch},
};
use tonic::transport::server::Router;

const PIPE_BYTES: usize = 1 << 20;
const PREFACE_BYTES: usize = 24;

/// What the connections to a peer do with bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Network {
    /// Nothing is delivered for now.
    pub(super) is_paused: bool,
    /// The first so many connections drop all bytes, as after a firewall has forgotten them.
    pub(super) lost: usize,
}

/// A server that is reached through [`Network`].
#[derive(Clone)]
pub(super) struct Peer {
    accept: mpsc::Sender<DuplexStream>,
    pub(super) network: watch::Sender<Network>,
    dials: Arc<AtomicUsize>,
    /// The types of the frames that clients have written.
    frames: watch::Sender<Vec<u8>>,
}

impl Peer {
    fn new() -> (Self, impl futures_util::Stream<Item = io::Result<DuplexStream>> + Send + Unpin) {
        let (accept, mut accepted) = mpsc::channel(1024);
        let peer = Self { accept, network: Default::default(), dials: Arc::default(), frames: Default::default() };
        (peer, stream::poll_fn(move |cx| accepted.poll_recv(cx).map(|io| io.map(Ok))))
    }

    pub(super) fn tonic(router: Router) -> Self {
        let (peer, incoming) = Self::new();
        tokio::spawn(router.serve_with_incoming(incoming));
        peer
    }

    pub(super) async fn ours(builder: ServerBuilder) -> (Self, Server) {
        let (peer, incoming) = Self::new();
        (peer, builder.listen(Listener::incoming(incoming)).await.unwrap())
    }

    /// Starts a server that runs `script` for each request, with the number of requests before it.
    pub(super) fn scripted<F>(
        script: impl Fn(usize, http::Request<RecvStream>, SendResponse<Bytes>) -> F + Clone + Send + 'static,
    ) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (peer, mut incoming) = Self::new();
        let requests = Arc::new(AtomicUsize::new(0));
        tokio::spawn(async move {
            while let Some(Ok(io)) = futures_util::StreamExt::next(&mut incoming).await {
                let (script, requests) = (script.clone(), Arc::clone(&requests));
                tokio::spawn(async move {
                    let mut connection = h2::server::handshake(io).await.unwrap();
                    while let Some(Ok((request, respond))) = connection.accept().await {
                        tokio::spawn(script(requests.fetch_add(1, SeqCst), request, respond));
                    }
                });
            }
        });
        peer
    }

    pub(super) fn dial(&self) -> DuplexStream {
        let number = self.dials.fetch_add(1, SeqCst);
        let [(client, near), (far, server)] = [duplex(PIPE_BYTES), duplex(PIPE_BYTES)];
        let [(from_client, to_client), (from_server, to_server)] = [split(near), split(far)];
        let frames = self.frames.clone();
        let mut unparsed = Vec::new();
        let mut start = PREFACE_BYTES;
        let note_frames = move |bytes: &[u8]| {
            unparsed.extend_from_slice(bytes);
            while let Some(&[high, middle, low, kind]) = unparsed.get(start..start + 4) {
                frames.send_modify(|frames| frames.push(kind));
                start += 9 + u32::from_be_bytes([0, high, middle, low]) as usize;
            }
            start -= unparsed.drain(..start.min(unparsed.len())).count();
        };
        tokio::spawn(carry(self.network.subscribe(), number, from_client, to_server, note_frames));
        tokio::spawn(carry(self.network.subscribe(), number, from_server, to_client, |_| ()));
        self.accept.try_send(server).unwrap();
        client
    }

    pub(super) fn dials(&self) -> usize {
        self.dials.load(SeqCst)
    }

    /// Returns the number of frames of this type that clients have written.
    pub(super) fn frames(&self, kind: u8) -> usize {
        self.frames.borrow().iter().filter(|written| **written == kind).count()
    }

    pub(super) fn pause(&self, is_paused: bool) {
        self.network.send_modify(|network| network.is_paused = is_paused);
    }

    pub(super) fn lose_connections(&self) {
        self.network.send_modify(|network| network.lost = self.dials());
    }

    pub(super) fn client(&self) -> ClientBuilder {
        client_of(std::slice::from_ref(self))
    }

    pub(super) async fn channel(&self) -> Channel {
        channel(self.client()).await
    }
}

pub(super) fn client_of(peers: &[Peer]) -> ClientBuilder {
    let peers = peers.to_vec();
    Client::builder()
        .servers((1..=peers.len()).map(|port| format!("127.0.0.1:{port}")))
        .connect_with(move |address, _| ready(Ok(peers[usize::from(address.port()) - 1].dial())))
}

pub(super) async fn channel(client: ClientBuilder) -> Channel {
    client.build().await.unwrap().channel()
}

pub(super) fn tonic_echo() -> Peer {
    Peer::tonic(tonic::transport::Server::builder().add_service(crate::fixture::echo()))
}

/// Returns the head of a gRPC response, which is all of it if it has a status.
pub(super) fn head(status: Option<tonic::Code>) -> http::Response<()> {
    let mut head = http::Response::builder().header("content-type", "application/grpc").body(()).unwrap();
    head.headers_mut()
        .extend(status.map(|code| ("grpc-status".parse::<http::HeaderName>().unwrap(), (code as i32).into())));
    head
}

async fn carry(
    mut network: watch::Receiver<Network>,
    number: usize,
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut note: impl FnMut(&[u8]),
) -> Option<()> {
    let mut buffer = vec![0; PIPE_BYTES];
    loop {
        let mut length = from.read(&mut buffer).await.ok()?;
        let is_lost = network.wait_for(|network| !network.is_paused).await.ok()?.lost > number;
        // What has piled up during a pause arrives at once, as from a kernel's buffer.
        if let Some(Ok(more)) = futures_util::FutureExt::now_or_never(from.read(&mut buffer[length..])) {
            length += more;
        }
        note(&buffer[..length]);
        if length == 0 {
            return to.shutdown().await.ok();
        } else if !is_lost {
            to.write_all(&buffer[..length]).await.ok()?;
        }
    }
}
