//! A server of both RPC systems behind a link with a delay.
use std::{
    future::{pending, ready},
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use futures_util::{Stream, StreamExt, stream};
use proconsul_rpc::{Client, ClientBuilder, Server, ServerBuilder, internal::ServerExt};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, duplex, split},
    sync::mpsc,
    time::{Instant, sleep, sleep_until},
};

use crate::{
    fixture::EchoServer,
    programs::{
        handlers::{Error, Messages},
        plan::Kind,
        stacks::{Handlers, PlannedClient, PlannedServer, Stub, one},
    },
};

pub(super) const KIB: usize = 1 << 10;
pub(super) const MIB: usize = 1 << 20;
pub(super) const ROUND_TRIP: Duration = Duration::from_millis(100);
pub(super) const ITEM_BYTES: usize = 64 * KIB;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum System {
    Grpc,
    /// gRPC on a channel of tonic's type.
    Bridge,
    NetRpc,
}

/// A transfer of so many bytes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Transfer {
    Reply(usize),
    Request(usize),
    Download(usize),
    Upload(usize),
}

/// One direction of the link.
#[derive(Default)]
pub(super) struct Direction {
    /// 0 is no limit.
    pub(super) bytes_per_second: AtomicUsize,
    /// The sender is held to that rate, as by TCP. Otherwise the link's buffer takes all that is sent.
    pub(super) pushes_back: AtomicBool,
    pub(super) carried: AtomicUsize,
}

pub(super) struct Rig {
    stub: Stub,
    pub(super) up: Arc<Direction>,
    pub(super) down: Arc<Direction>,
}

impl Rig {
    pub(super) async fn new(system: System) -> Self {
        Self::with(system, Server::builder(), Client::builder()).await
    }

    /// The client has one connection, so that it cannot evade a slow one.
    pub(super) async fn with(system: System, server: ServerBuilder, client: ClientBuilder) -> Self {
        let handlers = Handlers::new(obey);
        let server = server.grpc(EchoServer::new(handlers.clone())).service(PlannedServer::new(handlers));
        let server = server.in_memory().await.unwrap();
        let (up, down) = (Arc::<Direction>::default(), Arc::<Direction>::default());
        let directions = std::sync::Mutex::new(Some((Arc::clone(&up), Arc::clone(&down))));
        let connect = move |route| {
            let (up, down) = directions.lock().unwrap().take().ok_or(io::ErrorKind::NotConnected)?;
            let (client, near) = duplex(MIB);
            let (near, far) = (split(near), split(server.connect_in_memory(route)?));
            tokio::spawn(carry(near.0, far.1, up));
            tokio::spawn(carry(far.0, near.1, down));
            io::Result::Ok(client)
        };
        let client = client.timeout(None).servers(["127.0.0.1:1"]).connect_with(move |_, route| ready(connect(route)));
        let client = client.build().await.unwrap();
        let stub = match system {
            System::Grpc => Stub::Ours(client.channel()),
            System::Bridge => Stub::Tonic(client.channel().into_tonic()),
            System::NetRpc => Stub::ServiceTrait(PlannedClient::new(&client)),
        };
        Self { stub, up, down }
    }

    /// Makes a call whose first request is a command for [`obey`].
    pub(super) fn call(
        &self,
        kind: Kind,
        command: &str,
        bytes: usize,
        rest: stream::BoxStream<'static, String>,
    ) -> tokio::task::JoinHandle<Messages> {
        let call = self.stub.clone().call_with(kind, stream::iter([format!("{bytes} {command}")]).chain(rest));
        tokio::spawn(async { call.await.unwrap() })
    }

    pub(super) fn ask(&self, kind: Kind, command: &str, bytes: usize) -> tokio::task::JoinHandle<Messages> {
        self.call(kind, command, bytes, stream::empty().boxed())
    }

    /// Returns the round trips that a transfer takes.
    pub(super) async fn round_trips(&self, transfer: Transfer) -> f64 {
        let began = Instant::now();
        let (call, expected) = match transfer {
            Transfer::Reply(bytes) => (self.ask(Kind::Unary, "reply", bytes), bytes),
            Transfer::Request(bytes) => (self.ask(Kind::Unary, &"x".repeat(bytes), 1), 1),
            Transfer::Download(bytes) => (self.ask(Kind::Download, "send", bytes), bytes),
            Transfer::Upload(bytes) => (self.call(Kind::Upload, "read", bytes, items(bytes).boxed()), 1),
        };
        read(&mut call.await.unwrap(), expected).await;
        began.elapsed().div_duration_f64(ROUND_TRIP)
    }
}

pub(super) fn items(bytes: usize) -> impl Stream<Item = String> {
    stream::repeat("x".repeat(ITEM_BYTES)).take(bytes / ITEM_BYTES)
}

pub(super) async fn read(messages: &mut Messages, mut bytes: usize) {
    while bytes > 0 {
        bytes -= messages.next().await.unwrap().unwrap().len();
    }
}

/// Waits until all senders have used up their windows.
pub(super) async fn settle() {
    sleep(ROUND_TRIP * 50).await;
}

async fn obey(mut requests: Messages) -> Result<Messages, Error> {
    let first = requests.next().await.unwrap()?;
    let (bytes, command) = first.split_once(' ').unwrap();
    let bytes = bytes.parse().unwrap();
    if command.starts_with("read") {
        read(&mut requests, bytes).await;
    }
    Ok(match command {
        "send" => items(bytes).map(Ok).boxed(),
        "send and wait" => items(bytes).map(Ok).chain(stream::pending()).boxed(),
        "read" => one("x".to_owned()),
        "read and wait" => pending().await,
        _ => one("x".repeat(bytes)),
    })
}

async fn carry(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin, direction: Arc<Direction>) {
    let (sender, mut queue) = mpsc::channel(1 << 20);
    let take = async move {
        let (mut buffer, mut free_at) = (vec![0; 16 * KIB], Instant::now());
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            let micros = (count as u64 * 1_000_000).checked_div(direction.bytes_per_second.load(SeqCst) as u64);
            free_at = free_at.max(Instant::now()) + Duration::from_micros(micros.unwrap_or(0));
            direction.carried.fetch_add(count, SeqCst);
            _ = sender.send((free_at + ROUND_TRIP / 2, buffer[..count].to_vec())).await;
            if direction.pushes_back.load(SeqCst) {
                sleep_until(free_at).await;
            }
        }
    };
    let deliver = async move {
        while let Some((due, bytes)) = queue.recv().await {
            sleep_until(due).await;
            _ = to.write_all(&bytes).await;
        }
        _ = to.shutdown().await;
    };
    tokio::join!(take, deliver);
}
