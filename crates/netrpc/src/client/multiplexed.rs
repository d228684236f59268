//! Defines `MultiplexedClient`, which makes concurrent net/rpc calls on one connection by giving each call a separate yamux stream.
use std::{convert::Infallible, fmt, io, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::{Either, join, select};
use proconsul_types::RpcMethod;
use proconsul_yamux::{Config, Connection, Control, Side};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt},
    sync::oneshot,
};

use super::{
    CallError,
    idle_streams::IdleStreams,
    request::{CallHeader, RequestParts, Responded},
};
use crate::{Request, SESSION_BYTE};

/// Limit on the idle streams that stay open for later calls. A Consul client agent has the same limit.
const IDLE_STREAMS_MAX: usize = 32;

/// A client for concurrent calls on one connection. Each call in flight has a yamux stream of its own.
///
/// Clones share the connection, which closes when the last clone is dropped. Dropping the future of a call cancels only
/// that call, so `tokio::time::timeout` gives it a deadline. The client neither reconnects nor retries;
/// `proconsul-router` does both.
///
/// ```no_run
/// # async fn example() -> Result<(), proconsul_netrpc::BoxError> {
/// let tcp = tokio::net::TcpStream::connect("127.0.0.1:8300").await?;
/// tcp.set_nodelay(true)?;
/// let client = proconsul_netrpc::MultiplexedClient::handshake(tcp).await?;
/// let (leader, peers): (String, Vec<String>) =
///     tokio::try_join!(client.call("Status.Leader", &()), client.call("Status.Peers", &()))?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct MultiplexedClient(Arc<Shared>);

struct Shared {
    session: Control,
    idle: IdleStreams,
    /// Dropping this sender, with the last clone of the client, tells the connection's task to close the connection.
    _held: oneshot::Sender<Infallible>,
}

impl MultiplexedClient {
    /// Writes [`SESSION_BYTE`], which a Consul server and [`Server::serve`](crate::Server::serve) expect first, and
    /// starts a client.
    ///
    /// # Errors
    /// The write has failed.
    pub async fn handshake(mut io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> io::Result<Self> {
        io.write_all(&[SESSION_BYTE]).await?;
        io.flush().await?;
        Ok(Self::new(io))
    }

    /// Starts a client on a connection that needs no type byte, or whose type byte has been written already. It spawns the task that drives
    /// the connection.
    ///
    /// # Panics
    /// There is no current tokio runtime.
    pub fn new(io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Self {
        let (session, _, driver) = Connection::new(io, Side::Client, Config::default());
        let ((held, dropped), control) = (oneshot::channel(), session.clone());
        tokio::spawn(async move {
            let ended = match select(pin!(driver), dropped).await {
                Either::Left((ended, _)) => ended,
                Either::Right((_, driver)) => join(driver, control.abandon()).await.0,
            };
            if let Err(error) = ended {
                tracing::warn!(?error, "the connection of a net/rpc client has failed");
            }
        });
        Self(Arc::new(Shared { session, idle: IdleStreams::default(), _held: held }))
    }

    /// Calls `method`, and decodes its reply.
    ///
    /// # Errors
    /// [`CallError::Answered`] has the server's error. No error affects other calls, unless the connection has failed.
    pub async fn call<Reply: DeserializeOwned>(
        &self,
        method: &str,
        request: &(impl Serialize + ?Sized),
    ) -> Result<Reply, CallError> {
        let mut body = Vec::new();
        proconsul_msgpack::encode_into(&mut body, request)?;
        Ok(proconsul_msgpack::from_slice(&self.call_raw(method, &body).await?)?)
    }

    /// Calls the RPC method that the type `M` stands for, as in `client.call_typed::<kvs::Get>(&request)`. `M` supplies the method's name
    /// and its request and reply types.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn call_typed<M>(&self, request: &M::Request) -> Result<M::Reply, CallError>
    where
        M: RpcMethod<Request: Serialize, Reply: DeserializeOwned>,
    {
        self.call(M::NAME, request).await
    }

    /// Calls `method` with an encoded argument, and returns the encoded reply. Each is one msgpack value.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn call_raw(&self, method: &str, body: &[u8]) -> Result<Bytes, CallError> {
        self.exchange(method, body, None, IDLE_STREAMS_MAX).await
    }

    /// Forwards a request that a server has received, with the rest of its timeout, and returns the encoded reply.
    ///
    /// The body is not checked against the method's argument type. If the type is wrong, Go's decoder can interpret the end of the body as
    /// another request, which allows request smuggling. So a relay that restricts what its callers may do must decode each argument, and
    /// use [`call`](Self::call).
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn forward(&self, request: &Request) -> Result<Bytes, CallError> {
        // Do not reuse the stream, so that a request that is smuggled in the body cannot affect another caller's call.
        self.exchange(request.method(), request.body(), request.timeout(), 0).await
    }

    /// Waits until the connection has closed or failed. The future does not keep the connection open.
    pub fn closed(&self) -> impl Future<Output = ()> + Send + use<> {
        let session = self.0.session.clone();
        async move { session.closed().await }
    }

    async fn exchange(
        &self,
        method: &str,
        body: &[u8],
        timeout: Option<Duration>,
        idle_max: usize,
    ) -> Result<Bytes, CallError> {
        let mut lease = self.0.idle.lease();
        let (client, header) = (lease.client(&self.0.session, None), CallHeader::new(method));
        let sent = RequestParts { timeout, ..RequestParts::new(&header, body.into()) }.submit(client, |io| io)?;
        let result = sent.response(client).await.and_then(Responded::into_reply);
        match &result {
            Ok(_) => lease.release(idle_max),
            // Do not reuse the stream, because a server may close it after an error response.
            Err(CallError::Answered(_)) => lease.release(0),
            Err(_) => {}
        }
        result
    }
}

impl fmt::Debug for MultiplexedClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MultiplexedClient").field("streams", &self.0.session.streams()).finish_non_exhaustive()
    }
}
