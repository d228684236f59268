//! mTLS streams to the instances of a service, for any protocol.
mod framing; // the ends of HTTP's messages and frames
mod pooled; // takes a connection out of its client's pool

use std::{
    collections::HashMap,
    fmt, io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use http::Uri;
use hyper_util::{
    client::legacy::connect::{Connected, Connection},
    rt::TokioIo,
};
use parking_lot::Mutex;
use proconsul_tls::io_in_words;
use rustls::ClientConfig;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    sync::{OnceCell, watch},
    time::{Instant, sleep, timeout},
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tracing::Instrument;

use self::pooled::PooledConnection;
use crate::{
    Error, Mesh,
    identity::ClientTls,
    lookup::{
        Servers,
        upstream::{self, Selection},
    },
};

/// Time for which a stream is tried, also while no instance is listed. A client holds a call for as long.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(7);

/// Time after which the next instance is dialled, beside those that have not responded yet.
const NEXT_ATTEMPT_DELAY: Duration = Duration::from_secs(1);

/// Pause after every instance has failed, unless the list changes.
const ROUND_PAUSE: Duration = Duration::from_secs(1);

/// Time after its last use at which a service without instances is no longer watched.
const UPSTREAM_IDLE_MAX: Duration = Duration::from_secs(600);

/// Most services that are watched for streams. The names may come from URLs that others choose.
const UPSTREAMS_MAX: usize = 1024;

type Upstream = Arc<OnceCell<watch::Receiver<Servers>>>;

/// The services to which streams were opened, each with the time of its last use.
#[derive(Default)]
pub(crate) struct Upstreams(Mutex<HashMap<String, (Instant, Upstream)>>);

impl Upstreams {
    fn of(&self, service: &str) -> Upstream {
        let mut all = self.0.lock();
        if let Some((used, upstream)) = all.get_mut(service) {
            *used = Instant::now();
            return Arc::clone(upstream);
        }
        let is_held = |upstream: &Upstream| Arc::strong_count(upstream) > 1;
        let has_servers = |upstream: &Upstream| upstream.get().is_some_and(|lists| !lists.borrow().is_empty());
        all.retain(|_, (used, upstream)| {
            is_held(upstream) || has_servers(upstream) || used.elapsed() < UPSTREAM_IDLE_MAX
        });
        if all.len() >= UPSTREAMS_MAX {
            let unheld = all.iter().filter(|(_, (_, upstream))| !is_held(upstream));
            let least_needed = unheld.min_by_key(|(_, (used, upstream))| (has_servers(upstream), *used));
            if let Some(name) = least_needed.map(|(name, _)| name.clone()) {
                all.remove(&name);
            }
        }
        Arc::clone(&all.entry(service.to_owned()).or_insert((Instant::now(), Upstream::default())).1)
    }
}

impl Mesh {
    /// Opens an mTLS stream to an instance of `service`, for any protocol. The instance is chosen as by a [client](Self::client), and
    /// has shown the certificate of its service. If it fails, or does not respond within a second, another one is dialled.
    ///
    /// The instance enforces its intentions after the handshake, so a denial closes the stream, or is a response of the protocol.
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh) -> proconsul_rpc::Result<()> {
    /// use tokio::io::AsyncWriteExt;
    ///
    /// let mut redis = mesh.connect("redis").await?;
    /// redis.write_all(b"PING\r\n").await?;
    /// redis.flush().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// A `Mesh` is also a connector for hyper's client and tonic's endpoint, which takes the host of a URL as the service:
    ///
    /// ```
    /// # async fn example(mesh: proconsul_mesh::Mesh) -> proconsul_rpc::Result<()> {
    /// use hyper_util::{client::legacy::Client, rt::TokioExecutor};
    ///
    /// let client: Client<_, String> = Client::builder(TokioExecutor::new()).build(mesh);
    /// let response = client.get("http://stock/items".parse()?).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Unreachable`] after 7 s without an instance that accepts, or the errors of a [`Lookup`](crate::Lookup).
    pub async fn connect(&self, service: &str) -> Result<MeshStream, Error> {
        let tls = ClientTls::new(&self.identity)?;
        let upstream = self.upstreams.of(service);
        let mut lists = upstream.get_or_try_init(|| Box::pin(self.follow(service))).await?.clone();
        let mut cause = "none is listed as healthy".to_owned();
        let rounds = async {
            loop {
                let servers = lists.borrow_and_update().clone();
                if let Some((tls, address)) = dial_any(servers, &tls, &mut cause).await {
                    return MeshStream { io: TokioIo::new(Transport { tls, pooled: None }), address, upstream };
                }
                tokio::select! {
                    Ok(()) = lists.changed() => {}
                    () = sleep(ROUND_PAUSE) => {}
                }
            }
        };
        let connected =
            timeout(CONNECT_TIMEOUT, Box::pin(rounds)).instrument(tracing::debug_span!("connect", service)).await;
        connected.map_err(|_| Error::Unreachable { service: service.to_owned(), cause })
    }

    /// Keeps the servers of `service` current for as long as the receiver exists.
    async fn follow(&self, service: &str) -> Result<watch::Receiver<Servers>, Error> {
        let selection = Selection::of(service.to_owned());
        let mut lists = upstream::follow(&self.agent, selection, Some(self.identity.datacenter())).await?;
        let (sender, receiver) = watch::channel(lists.next().await.unwrap_or_default());
        tokio::spawn(async move {
            let mut lists = lists.take_until(Box::pin(sender.closed()));
            while let Some(servers) = lists.next().await {
                sender.send_replace(servers);
            }
        });
        Ok(receiver)
    }
}

/// Dials the servers in a random order that follows their weights, until one accepts. `cause` gets the state of the latest attempt.
async fn dial_any(
    mut servers: Servers,
    tls: &ClientTls,
    cause: &mut String,
) -> Option<(TlsStream<TcpStream>, SocketAddr)> {
    let mut attempts = FuturesUnordered::new();
    loop {
        if let Some((address, server)) = choose(&servers).and_then(|address| servers.remove_entry(&address)) {
            *cause = format!("{address} does not respond");
            attempts.push(dial(address, tls.accepting(server.services)).map(move |result| (address, result)));
        }
        match timeout(NEXT_ATTEMPT_DELAY, attempts.next()).await {
            Ok(Some((address, Ok(stream)))) => return Some((stream, address)),
            Ok(Some((address, Err(error)))) => {
                *cause = format!("{address}: {}", io_in_words(&error));
                tracing::debug!(cause, "an instance cannot be reached");
            }
            Ok(None) => return None,
            Err(_still_waiting) => {}
        }
    }
}

fn choose(servers: &Servers) -> Option<SocketAddr> {
    let sum: u64 = servers.values().map(|server| u64::from(server.weight)).sum();
    let mut rest = fastrand::u64(..sum.max(1));
    let mut is_chosen = |weight| rest.checked_sub(weight).inspect(|less| rest = *less).is_none();
    servers.iter().find(|(_, server)| is_chosen(server.weight.into())).map(|(address, _)| *address)
}

async fn dial(address: SocketAddr, config: ClientConfig) -> io::Result<TlsStream<TcpStream>> {
    let tcp = TcpStream::connect(address).await?;
    tcp.set_nodelay(true)?;
    TlsConnector::from(Arc::new(config)).connect(address.ip().into(), tcp).await
}

/// Connects to the service that the URL's host names. The scheme and the port play no part.
///
/// Once its instance no longer gets calls, a connection finishes its requests and leaves its client's pool.
impl tower_service::Service<Uri> for Mesh {
    type Response = MeshStream;
    type Error = Error;
    type Future = BoxFuture<'static, Result<MeshStream, Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let mesh = self.clone();
        Box::pin(async move {
            let mut stream = mesh.connect(url.host().unwrap_or_default()).await?;
            let (address, lists) = (stream.address, stream.upstream.get().cloned());
            let departure = |mut lists: watch::Receiver<Servers>| async move {
                drop(lists.wait_for(|servers| !servers.contains_key(&address)).await);
            };
            stream.io.inner_mut().pooled = lists.map(|lists| PooledConnection::new(departure(lists).boxed()));
            Ok(stream)
        })
    }
}

/// An mTLS stream to an instance of a service, from [`Mesh::connect`]. It has the I/O traits of both tokio and hyper.
pub struct MeshStream {
    io: TokioIo<Transport>,
    address: SocketAddr,
    /// An open stream keeps its service's instances watched.
    upstream: Upstream,
}

impl fmt::Debug for MeshStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MeshStream").field("address", &self.address).finish_non_exhaustive()
    }
}

impl MeshStream {
    /// Returns the address of the instance, or of its sidecar.
    pub fn peer_address(&self) -> SocketAddr {
        self.address
    }

    fn tls(self: Pin<&mut Self>) -> Pin<&mut TlsStream<TcpStream>> {
        Pin::new(&mut self.get_mut().io.inner_mut().tls)
    }
}

/// The stream as hyper reads it. tokio's traits always get the bytes of `tls` alone.
struct Transport {
    tls: TlsStream<TcpStream>,
    /// `None`: the stream has not come from the connector.
    pooled: Option<PooledConnection>,
}

impl AsyncRead for Transport {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self { tls, pooled: Some(pooled) } => pooled.poll_read(Pin::new(tls), cx, into),
            Self { tls, pooled: None } => Pin::new(tls).poll_read(cx, into),
        }
    }
}

impl AsyncRead for MeshStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.tls().poll_read(cx, into)
    }
}

impl AsyncWrite for MeshStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.tls().poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.tls().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.tls().poll_shutdown(cx)
    }
}

impl hyper::rt::Read for MeshStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: hyper::rt::ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        hyper::rt::Read::poll_read(Pin::new(&mut self.io), cx, into)
    }
}

impl hyper::rt::Write for MeshStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut().io.inner_mut() {
            Transport { tls, pooled: Some(pooled) } => pooled.poll_write(Pin::new(tls), cx, bytes),
            Transport { tls, pooled: None } => Pin::new(tls).poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.tls().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.tls().poll_shutdown(cx)
    }
}

impl Connection for MeshStream {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}
