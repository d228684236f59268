//! Typed calls to one list of servers. The router below makes every decision.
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

/// Most attempts of a read that may have run. A request that crashes its server would do the same to each further server.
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
    /// The user's dialler may take any name, such as a path.
    has_own_dialler: bool,
    /// The task of [`Router::run`].
    maintenance: AbortHandle,
}

impl Client {
    /// Returns a builder whose defaults suit Consul's servers without TLS.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// Calls a read, or a write with an idempotency key. If its server fails or is silent, the call also goes to another server.
    /// At most three of its attempts may run.
    ///
    /// # Errors
    /// The server has returned an error, no attempt has succeeded in time, or the reply is no `R`.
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

    /// Calls a method by its marker, which has the name and the types, and says whether it is a read.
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

    /// Forwards a request that a `proconsul-netrpc` server has received, with any method and the body as it is, and returns the encoded
    /// reply. A repeatable request is sent as by [`read`](Self::read), and any other as by [`write`](Self::write).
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
    /// The body is not checked against the method's type, and Go's decoder can take the end of a mistyped body for another request. So a
    /// gateway that restricts its callers must decode each argument, and use `read` or `write`.
    ///
    /// # Errors
    /// The error for the request's caller: the server's error unchanged, or else the text with which a Consul server reports a call that
    /// it could not forward, so that an agent retries what it may.
    pub async fn forward(&self, request: &proconsul_netrpc::Request, is_repeatable: bool) -> Result<Bytes, Fault> {
        let (method, body) = (request.method(), request.body());
        // Zero would mean no limit.
        let timeout = request.timeout().map(|left| left.max(Duration::from_nanos(1)));
        let call = Outgoing { method, body, repeatable: is_repeatable, timeout, ..Outgoing::default() };
        let sent = self
            .0
            .send(RpcRequest { content: Content::Forwarded(body), ..self.0.request(call, SendOptions::default()) })
            .await;
        sent.map_err(|error| match &error.cause {
            // The server's own bytes need not be UTF-8.
            Cause::Answered(ErrorResponse { received: Some(response), .. }) => Fault::answer(response.error.clone()),
            Cause::Answered(_) | Cause::Refused(_) => Fault::answer(error.cause.message()),
            _ => RouteError::from(error).wire_text().into(),
        })
    }

    /// Connects to a healthy server on another route of its port, such as gRPC or snapshots. The route's type byte is already sent.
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

    /// Returns each server under the name that you gave it, with its latency and health. A DNS name has no `address`.
    pub fn servers(&self) -> Vec<ServerView> {
        let suffix = format!(".{}", self.0.datacenter);
        let as_given = |view: ServerView| {
            let name: Arc<str> = view.name.strip_suffix(&suffix).unwrap_or(&view.name).into();
            ServerView { address: name.parse().ok(), name, ..view }
        };
        self.0.router.view().into_iter().map(as_given).collect()
    }

    /// Returns the router below, for its pool and its gRPC channels. It probes failed servers for as long as this client lives.
    ///
    /// Those channels begin each connection with Consul's type byte 8, so they reach only a server port such as Consul's.
    /// Call any other gRPC server with `proconsul-rpc` or tonic.
    pub fn router(&self) -> &Router {
        &self.0.router
    }
}

impl Inner {
    /// Returns the record of a call with the client's limits, unless it has its own timeout.
    fn request<'a>(&'a self, call: Outgoing<'a>, options: SendOptions<'a>) -> RpcRequest<'a> {
        // The codec also reads a list as a struct, so a tuple that begins with a number would pass for `MinQueryIndex`.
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
