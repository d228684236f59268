//! A client that makes typed calls to one list of servers. It is a thin layer over a router, which does all balancing and retrying.
mod builder; // settings
mod dial; // the type byte and TLS
mod error; // errors of calls and of settings
mod message; // requests and replies

use std::{
    fmt,
    net::SocketAddr,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proconsul_netrpc::Fault;
use proconsul_types::{MethodRow, RpcMethod};
use serde::{Serialize, de::DeserializeOwned};
use tokio::task::AbortHandle;
use tower_service::Service;

pub use self::{
    builder::ClientBuilder,
    error::{BuildError, CallError},
    message::{Reply, Request},
};
use crate::{
    Cause, Destination, ErrorResponse, Opened, Outgoing, Route, RouteError, Router, SendError, SendOptions, ServerMeta,
    ServerView,
    pool::{TimeLimits, waits_for_news},
    request::{Content, RpcRequest, Target},
    router::{ext::RouterExt, named::named_server},
};

/// Maximum number of attempts of a read that may reach a handler. Without a limit, a request that crashes its server would crash every
/// server.
const RUNS_MAX: u32 = 3;

/// A net/rpc client of several servers, with a pool of connections, load balancing and failover.
///
/// Clones share the connections, which close with the last clone. Dropping a call's future cancels the call. The client is also
/// a tower service from [`Request`] to [`Reply`], and is always ready.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let client = proconsul_router::Client::builder().servers(["10.0.0.1:8300", "consul-2.internal:8300"]).build()?;
/// let peers: Vec<String> = client.read("Status.Peers", &()).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Client(Arc<Inner>);

struct Inner {
    router: Router,
    datacenter: String,
    limits: TimeLimits,
    /// The user has supplied a dialler, so server names are not validated as `host:port`. Such a dialler may accept any name, such as a
    /// path.
    has_own_dialler: bool,
    /// The handle that aborts the background task in which [`Router::run`] runs.
    maintenance: AbortHandle,
}

impl Client {
    /// Returns a builder whose defaults suit Consul's servers without TLS.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// Calls an idempotent method: a read, or a write with an idempotency key.
    ///
    /// If the server fails or stops responding, the call is retried or hedged at another server. At most three of its attempts may run.
    ///
    /// # Errors
    /// The server has returned an error, no attempt has succeeded in time, or the reply cannot be decoded as `R`.
    pub async fn read<R: DeserializeOwned>(
        &self,
        method: &'static str,
        argument: &(impl Serialize + ?Sized),
    ) -> Result<R, CallError> {
        self.send(Request::read(method, argument)?).await?.decode()
    }

    /// Calls a method that must not run twice. The call is retried only while no server can have applied it.
    ///
    /// A write that has timed out, or whose future you have dropped, can still be applied after a later write.
    ///
    /// # Errors
    /// As for [`read`](Self::read). [`CallError::may_have_run`] says whether the write may have been applied.
    pub async fn write<R: DeserializeOwned>(
        &self,
        method: &'static str,
        argument: &(impl Serialize + ?Sized),
    ) -> Result<R, CallError> {
        self.send(Request::write(method, argument)?).await?.decode()
    }

    /// Calls the method that the type `M` describes. `M` supplies the method's name, its argument and reply types, and whether it is a
    /// read.
    ///
    /// ```
    /// use proconsul_structs::{kvs::KeyRequest, methods::kvs};
    ///
    /// # async fn example(client: proconsul_router::Client) -> Result<(), proconsul_router::CallError> {
    /// let reply = client.call::<kvs::Get>(&KeyRequest { key: "config".into(), ..KeyRequest::default() }).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for [`write`](Self::write).
    pub async fn call<M: RpcMethod>(&self, argument: &M::Request) -> Result<M::Reply, CallError>
    where
        M::Request: Serialize,
        M::Reply: DeserializeOwned,
    {
        self.send(Request::new(M::NAME, argument, M::IS_READ_ONLY)?).await?.decode()
    }

    /// Sends a request, which may have its own timeout or key.
    ///
    /// # Errors
    /// The server has returned an error, or no attempt has succeeded in time.
    pub async fn send(&self, request: Request) -> Result<Reply, CallError> {
        let Request { method, ref body, is_read, timeout, key } = request;
        let call = Outgoing { method, body, repeatable: is_read, timeout, ..Outgoing::default() };
        match self.0.send(self.0.request(call, SendOptions { key, ..SendOptions::default() })).await {
            Ok(body) => Ok(Reply { method, body }),
            Err(error) => Err(CallError::of_router(method, error)),
        }
    }

    /// Forwards a request that a `proconsul-netrpc` server has received, and returns the encoded reply.
    ///
    /// The request may have any method, and its body is sent unchanged. A repeatable request is retried like a [`read`](Self::read), and
    /// any other request like a [`write`](Self::write).
    ///
    /// ```
    /// use proconsul_netrpc::Server;
    /// use proconsul_structs::is_repeatable;
    ///
    /// fn gateway(client: proconsul_router::Client) -> Server {
    ///     let builder = Server::builder().fallback(async move |request| {
    ///         Ok(client.forward(&request, is_repeatable(request.method(), request.body())).await?)
    ///     });
    ///     builder.build()
    /// }
    /// ```
    ///
    /// The body is not checked against the method's type. If a body has the wrong type, Go's decoder can mistake its remaining bytes for
    /// another request. So a gateway that restricts what its callers may do must decode each argument, and use `read` or `write`.
    ///
    /// # Errors
    /// The error to send to the request's caller. A server's error is returned unchanged. Any other failure gets the text with which a
    /// Consul server reports a call that it could not forward, so that an agent can tell whether it may retry.
    pub async fn forward(&self, request: &proconsul_netrpc::Request, is_repeatable: bool) -> Result<Bytes, Fault> {
        let (method, body) = (request.method(), request.body());
        // Keep at least 1 ns, because a timeout of zero would mean no limit.
        let timeout = request.timeout().map(|left| left.max(Duration::from_nanos(1)));
        let call = Outgoing { method, body, repeatable: is_repeatable, timeout, ..Outgoing::default() };
        let sent = self
            .0
            .send(RpcRequest { content: Content::Forwarded(body), ..self.0.request(call, SendOptions::default()) })
            .await;
        sent.map_err(|error| match &error.cause {
            // Forward the original bytes of the server's error, which need not be UTF-8.
            Cause::Answered(ErrorResponse { received: Some(response), .. }) => Fault::answer(response.error.clone()),
            Cause::Answered(_) | Cause::Refused(_) => Fault::answer(error.cause.message()),
            _ => RouteError::from(error).wire_text().into(),
        })
    }

    /// Opens a connection to a healthy server for another protocol of its RPC port, such as gRPC or snapshots. The type byte that selects
    /// the protocol has already been sent when this returns.
    ///
    /// # Errors
    /// No server can be connected to, or [`ClientBuilder::opened_max`] connections are open.
    pub async fn open(&self, route: Route) -> Result<Opened, RouteError> {
        self.0.router.open(Destination::Datacenter(&self.0.datacenter), route).await
    }

    /// Replaces the list of servers. Servers that stay keep their health and their connections, and calls in flight finish.
    ///
    /// # Errors
    /// [`BuildError::Address`]. The list is then unchanged.
    pub fn set_servers(&self, servers: impl IntoIterator<Item = impl fmt::Display>) -> Result<(), BuildError> {
        let servers = servers.into_iter().map(|server| self.0.server(server.to_string())).collect::<Result<_, _>>()?;
        self.0.router.set_servers(&self.0.datacenter, servers);
        Ok(())
    }

    /// Returns each server under the name that you gave it, with its latency and health. For a server given by DNS name, `address` is
    /// `None`.
    pub fn servers(&self) -> Vec<ServerView> {
        let suffix = format!(".{}", self.0.datacenter);
        let as_given = |view: ServerView| {
            let name: Arc<str> = view.name.strip_suffix(&suffix).unwrap_or(&view.name).into();
            ServerView { address: name.parse().ok(), name, ..view }
        };
        self.0.router.view().into_iter().map(as_given).collect()
    }

    /// Returns the underlying router, which gives access to the connection pool and to gRPC channels. The router probes failed servers only
    /// for as long as this client lives.
    ///
    /// The router's gRPC channels start each connection with Consul's type byte 8, so they work only with a multiplexed server port such as
    /// Consul's. Call any other gRPC server with `proconsul-rpc` or tonic.
    pub fn router(&self) -> &Router {
        &self.0.router
    }
}

impl Inner {
    /// Builds the router's request for a call. The call gets the client's timeout unless it has a timeout already.
    fn request<'a>(&'a self, call: Outgoing<'a>, options: SendOptions<'a>) -> RpcRequest<'a> {
        // Look for the fields of a blocking query only in a msgpack map. The codec also decodes an array as a struct, so the first number
        // of a tuple would be mistaken for `MinQueryIndex`.
        let is_map = matches!(call.body.first(), Some(0x80..=0x8f | 0xde | 0xdf));
        let row = MethodRow { blocking: is_map, ..MethodRow::bare("") };
        let timeout = call.timeout.or_else(|| self.limits.of(&row, call.body)).filter(|limit| !limit.is_zero());
        let call = Outgoing { waits: waits_for_news(&row, call.body), timeout, ..call };
        RpcRequest { runs_max: RUNS_MAX, ..RpcRequest::new(Target::Datacenter(&self.datacenter), call, options) }
    }

    /// The router's future is large, and is boxed so that it does not enlarge the user's futures.
    fn send<'a>(&'a self, request: RpcRequest<'a>) -> BoxFuture<'a, Result<Bytes, SendError>> {
        Box::pin(async move { self.router.send_request(&request).await })
    }

    fn server(&self, name: String) -> Result<ServerMeta, BuildError> {
        let is_valid = name.rsplit_once(':').is_some_and(|(host, port)| {
            let is_host = name.parse::<SocketAddr>().is_ok() || !host.is_empty() && !host.contains([':', '/', ' ']);
            is_host && port.parse::<u16>().is_ok_and(|port| port > 0)
        });
        if !is_valid && !self.has_own_dialler {
            return Err(BuildError::Address(name));
        }
        Ok(named_server(&self.datacenter, &name))
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.maintenance.abort();
    }
}

impl Service<Request> for Client {
    type Response = Reply;
    type Error = CallError;
    type Future = BoxFuture<'static, Result<Reply, CallError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), CallError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request) -> Self::Future {
        let client = self.clone();
        Box::pin(async move { client.send(request).await })
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("servers", &self.servers()).finish_non_exhaustive()
    }
}
