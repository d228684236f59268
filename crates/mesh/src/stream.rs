//! Opens raw mTLS streams to the instances of a service in the mesh. They can carry any protocol, and also serve as connections for hyper
//! and tonic clients.
mod framing; // the ends of HTTP's messages and frames
mod pooled; // takes a connection out of its client's pool

use std::{
    fmt, io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::{FutureExt, future::BoxFuture};
use http::Uri;
use hyper_util::{
    client::legacy::connect::{Connected, Connection},
    rt::TokioIo,
};
use proconsul_router::internal::SplitExt;
use proconsul_tls::internal::io_in_words;
use rustls::pki_types::ServerName;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tracing::Instrument;

use self::pooled::PooledConnection;
use crate::{
    Error, Mesh,
    chain::DEFAULT_CONNECT_TIMEOUT,
    http_client::error_of,
    identity::ClientTls,
    keepalive,
    lookup::Endpoint,
    upstreams::{HOLD, Upstream, service_of},
};

impl Mesh {
    /// Opens an mTLS stream to an instance of `service`, for any protocol. It picks and verifies the instance as [`client`](Self::client)
    /// does. If that instance fails, or does not respond within a second, it tries another one.
    ///
    /// The instance enforces its intentions after the handshake. So this method can succeed for a denied caller, which then sees a closed
    /// stream or an error response.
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
    /// A `Mesh` is also a connector for hyper's client and tonic's `Endpoint`, where the host in the URL is the name of the service. The
    /// connector picks an instance for each connection, whereas the [HTTP client](Self::http_client) picks one for each request.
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
    /// Returns [`Error::Unreachable`] if no instance accepts a connection within 7 s. It can also fail like a [`Lookup`](crate::Lookup).
    pub async fn connect(&self, service: &str) -> Result<MeshStream, Error> {
        connect_to(service, self.upstream(service).await?).await
    }
}

async fn connect_to(service: &str, upstream: Arc<Upstream>) -> Result<MeshStream, Error> {
    let pools = &upstream.pools;
    let connecting = upstream.http.connect(HOLD, |server| async move { Ok(pools.stream(&server, None).await?) });
    match Box::pin(connecting).instrument(tracing::debug_span!("connect", service)).await {
        Ok(stream) => Ok(MeshStream { _upstream: Some(upstream), ..stream }),
        Err(error) => Err(error_of(service, &upstream.routing.borrow(), &error)),
    }
}

/// Opens an mTLS connection to `endpoint`, and verifies that the server's certificate identifies the endpoint's service.
pub(crate) async fn dial(tls: &ClientTls, endpoint: Endpoint, alpn: Option<&str>) -> io::Result<MeshStream> {
    let mut config = tls.accepting(vec![endpoint.service.clone()]);
    config.alpn_protocols.extend(alpn.map(Vec::from));
    let name = match &endpoint.sni {
        Some(sni) => {
            ServerName::try_from(sni.to_string()).map_err(|error| io::Error::other(format!("{sni:?}: {error}")))?
        }
        None => endpoint.address.ip().into(),
    };
    let connecting = async {
        let tcp = TcpStream::connect(endpoint.address).await?;
        keepalive::configure_stream(&tcp)?;
        TlsConnector::from(Arc::new(config)).connect(name, tcp).await
    };
    let limit = endpoint.connect_timeout.unwrap_or(DEFAULT_CONNECT_TIMEOUT);
    let connected = timeout(limit, connecting).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    let tls = connected.map_err(|error| io::Error::new(error.kind(), io_in_words(&error)))?;
    Ok(MeshStream { io: TokioIo::new(Transport { tls, pooled: None }), endpoint, _upstream: None })
}

/// Connects to the service whose name is the URL's host. The scheme and the port are ignored.
///
/// If the instance should stop getting calls, for example because it is unhealthy, its connection finishes the requests in flight, and then
/// leaves the HTTP client's pool.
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
            let service = service_of(&url)?;
            let upstream = mesh.upstream(service).await?;
            let mut routing = upstream.routing.subscribe();
            if routing.borrow().splits.iter().any(SplitExt::has_routing) {
                let warn = || {
                    tracing::warn!(
                        service,
                        "the connector ignores the matches of routes, rewrites, header changes and timeouts: use `Mesh::http_client`"
                    )
                };
                upstream.header_warning.call_once(warn);
            }
            let stream = connect_to(service, upstream).await?;
            let unusable =
                |error: io::Error| Error::Unreachable { service: service.to_owned(), cause: error.to_string() };
            let mut stream = stream.for_http().map_err(unusable)?;
            let endpoint = stream.endpoint.clone();
            // Retire the connection once its instance should get no new connections, but test that only after a routing change. The load
            // balancer may have picked a failover instance on purpose, because the primary ones are listed as healthy but unreachable.
            let departure =
                async move { while routing.changed().await.is_ok() && routing.borrow().chooses(&endpoint) {} };
            stream.io.inner_mut().pooled = Some(PooledConnection::new(departure.boxed()));
            Ok(stream)
        })
    }
}

/// An mTLS stream to an instance of a service, opened by [`Mesh::connect`]. It implements the I/O traits of both tokio and hyper.
pub struct MeshStream {
    io: TokioIo<Transport>,
    endpoint: Endpoint,
    /// Keeps the watch of the service's instances running for as long as this stream is open.
    _upstream: Option<Arc<Upstream>>,
}

impl fmt::Debug for MeshStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MeshStream").field("address", &self.endpoint.address).finish_non_exhaustive()
    }
}

impl MeshStream {
    /// Returns the address of the instance, or of its sidecar or gateway.
    pub fn peer_address(&self) -> SocketAddr {
        self.endpoint.address
    }

    pub(crate) fn for_http(self) -> io::Result<Self> {
        let (tcp, _) = self.io.inner().tls.get_ref();
        keepalive::configure_http(tcp)?;
        Ok(self)
    }

    fn tls(self: Pin<&mut Self>) -> Pin<&mut TlsStream<TcpStream>> {
        Pin::new(&mut self.get_mut().io.inner_mut().tls)
    }
}

/// The TLS stream as hyper reads and writes it. To make an HTTP client drop this connection from its pool, a read may return an end of
/// stream or a GOAWAY frame that the server has not sent.
///
/// The tokio I/O traits of `MeshStream` use `tls` directly, so they see only what the server has sent.
struct Transport {
    tls: TlsStream<TcpStream>,
    /// The state for retiring this connection from an HTTP client's pool. It is `None` unless the stream was opened by `Mesh` acting as a
    /// hyper or tonic connector.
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
