//! A client of a group of equivalent servers.
pub(crate) mod argument; // the argument of a call by name
mod body; // large arguments and replies, without copies
pub(crate) mod builder; // collects servers and settings, and checks them
mod changes; // the client's side of a watch
#[cfg(feature = "grpc")]
mod channel; // the channel for tonic's clients
mod connected; // the wait for a first connection
mod connector; // opens the router's connections, with the dialler or a custom connector
mod dial; // connections over TCP or a Unix socket, with or without TLS
mod discovery; // keeps the router's list of servers current
#[cfg(feature = "grpc")]
mod grpc_settings; // settings of gRPC connections
mod measured; // metrics by method and status
mod method_config; // retries and timeouts of single methods
mod netrpc; // a net/rpc call, from its argument to the router
mod options; // deadline, metadata, token and key of a call
mod outgoing; // a call as layers see it
#[cfg(feature = "tls")]
mod own_dialler; // connections to the custom protocols of other servers
mod streams; // streaming calls
mod target; // parses the addresses of servers
mod time_limits; // the deadlines and timeouts of a call

use std::{
    fmt::{self, Display},
    future::Future,
    sync::{Arc, OnceLock},
};

use parking_lot::RwLock;
use proconsul_router::{Cause, Router, SendError, ServerView};
use proconsul_types::Secret;
use serde::de::DeserializeOwned;
use tokio::task::JoinHandle;

use self::argument::Encode;
#[cfg(feature = "tls")]
pub use self::own_dialler::OwnDialler;
pub use self::{
    builder::{CALL_TIMEOUT, ClientBuilder, TOKEN_BYTES_MAX},
    changes::{Changes, watch},
    connected::ConnectError,
    discovery::LOOKUP_INTERVAL,
    method_config::MethodConfig,
    netrpc::call,
    options::{CallOptions, DeadlineInheritance, METADATA_BYTES_MAX},
    outgoing::Outgoing,
    streams::{Upload, open, upload},
};
#[cfg(feature = "grpc")]
pub use self::{channel::Channel, grpc_settings::GrpcClientSettings};
use self::{method_config::MethodConfigs, netrpc::Head, time_limits::ClientTimeout};
use crate::{BoxError, BuildError, CallError, Message, Next, error::Expired, error_texts};

/// A load-balancing client for a group of servers that offer the same services.
///
/// To call a service trait, pass the client to the generated constructor, as in `GreeterClient::new(&client)`. For gRPC, pass
/// `client.channel()` to the client that tonic has generated.
///
/// The client connects lazily, and multiplexes calls over its connections. Cloning it is cheap. Clones share the connections, which close
/// when the last clone is dropped.
///
/// By default, every call is balanced over the connected, healthy servers. [`Balance`](crate::Balance) lists the other policies, and
/// [the guide to calls](crate::guide::calls) explains the rules.
#[derive(Clone)]
pub struct Client(Arc<Shared>, Option<Arc<CallOptions>>);

struct Shared {
    servers: Arc<Servers>,
    layers: Option<Next<Outgoing>>,
    /// The background task that health-checks the servers, updates the list of servers, and reloads the certificates.
    maintenance: JoinHandle<()>,
    /// Keeps the in-memory server of a [`Client::mock`] running for as long as the client lives.
    mock: OnceLock<crate::Server>,
    /// Set only for a client from [`ClientBuilder::build_on`]. The channel closes when that client's connection is dropped.
    closed: OnceLock<tokio::sync::watch::Receiver<()>>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.maintenance.abort();
    }
}

/// Everything that is needed to send a call once it has passed through the client's layers: the router, which picks a server and retries,
/// and the client's settings.
struct Servers {
    router: Router,
    datacenter: Arc<str>,
    timeout: ClientTimeout,
    /// True if a call's own timeout overrides the client's timeout even if it is longer. See [`ClientBuilder::timeouts_as_defaults`].
    replaces_timeouts: bool,
    inheritance: DeadlineInheritance,
    methods: MethodConfigs,
    token: RwLock<Option<Arc<Secret>>>,
    message_bytes_max: usize,
    cancels_upload_with_replies: bool,
    /// The net/rpc session on the connection that was passed to [`ClientBuilder::build_on`], if the client was built that way.
    given: Option<Arc<proconsul_router::RpcSession>>,
    /// Used to look up a server's proxy, so that a [`ConnectError`] can mention the proxy.
    #[cfg(feature = "http-proxy")]
    dialler: Arc<dial::Dialler>,
    #[cfg(feature = "grpc")]
    grpc: proconsul_router::grpc::GrpcChannel,
    #[cfg(feature = "grpc")]
    grpc_timeout: ClientTimeout,
}

impl Client {
    /// Returns a builder with the default settings and no servers.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// Builds a client with the default settings for one address, such as `host:port`. If the host resolves to several IP addresses, each
    /// of them is a server.
    ///
    /// Like tonic's `connect_lazy`, this opens no connection, so it succeeds even if the server is down. To detect a wrong address or
    /// certificate at start-up, call [`wait_for_connection`](Self::wait_for_connection) next.
    ///
    /// # Errors
    /// Returns [`BuildError::Lookup`] if the address is malformed or cannot be resolved.
    pub fn connect(server: impl Display) -> impl Future<Output = Result<Self, BuildError>> {
        Self::builder().servers([server]).build()
    }

    /// Calls a unary net/rpc method by its name, `Service.Method`, without a generated client. Dropping the future cancels the call.
    ///
    /// The client does not resend a call whose handler may have run, unless a [`MethodConfig`] allows that.
    ///
    /// # Errors
    /// Returns a [`CallError`], whose variant says whether the handler has run.
    pub fn call<'c, R: DeserializeOwned>(
        &'c self,
        method: &'static str,
        argument: &dyn Encode,
    ) -> impl Future<Output = Result<R, CallError>> + Send + use<'c, R> {
        self.call_by_name(Head::plain(method, false), argument)
    }

    /// Like [`call`](Self::call), but for a read, or a write with an idempotency key.
    ///
    /// The call is retried if its connection is lost, and hedged if its server
    /// [stops responding to pings](crate::guide::calls#slow-is-not-dead). The handler may therefore run more than once.
    ///
    /// # Errors
    /// Returns a [`CallError`], whose variant says whether the handler has run.
    pub fn call_repeatable<'c, R: DeserializeOwned>(
        &'c self,
        method: &'static str,
        argument: &dyn Encode,
    ) -> impl Future<Output = Result<R, CallError>> + Send + use<'c, R> {
        self.call_by_name(Head::plain(method, true), argument)
    }

    /// Watches a `#[rpc(watch)]` method by its name, without a generated client. The stream yields the current value, and then its changes.
    pub fn watch<A: Message, V: Message>(&self, method: &'static str, argument: A) -> Changes<V> {
        Changes::new(self.clone(), Head::plain(method, true), Default::default(), argument)
    }

    /// Returns the known servers with their health. If the client avoids a server, [`ServerView::remark`] says why and since when.
    ///
    /// If [`Balance::LatencyAndLoad`](crate::Balance::LatencyAndLoad) avoids a server only because it is slow, there is no remark. Compare
    /// the servers' [`ServerView::latency`] to see that.
    ///
    /// Each server's name ends in `.dc1`. The router groups servers by Consul datacenter, and this client puts all its servers into `dc1`.
    pub fn servers(&self) -> Vec<ServerView> {
        self.0.servers.router.view()
    }

    /// Starts an in-memory server for `service`, and returns a client of it, for tests. The server stops when the last clone of the client
    /// is dropped.
    ///
    /// ```
    /// # use proconsul_rpc::{Client, Method, Result};
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// let client = Client::mock(Method::once("Shop.Price", async |_, _item: String| Ok(3))).await?;
    /// assert_eq!(client.call::<u32>("Shop.Price", &"bread").await?, 3);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails if a method's name is invalid, or if two methods have the same name.
    pub async fn mock(service: impl crate::Service) -> Result<Self, BuildError> {
        let server = crate::Server::builder().service(service).in_memory().await?;
        let client = server.client().await?;
        client.0.mock.get_or_init(|| server);
        Ok(client)
    }
}

impl Servers {
    fn token(&self, options: &CallOptions) -> Option<Arc<Secret>> {
        options.token.clone().or_else(|| self.token.read().clone())
    }
}

/// Converts the router's error to a `CallError`. The variant depends on the last attempt's error, and on whether any attempt may have
/// reached a handler.
fn call_error(error: SendError) -> CallError {
    let may_have_run = error.may_have_run();
    let cause: BoxError = match error.cause {
        // A server returned this error, and the deadline then passed during the backoff before the retry.
        cause @ Cause::Answered(_) if error.is_timeout => Expired(cause).into(),
        Cause::Answered(text) => return error_texts::read(text.as_str()),
        cause @ Cause::TimedOut(_) => cause.into(),
        cause if error.is_timeout => Expired(cause).into(),
        cause => cause.into(),
    };
    if may_have_run { CallError::MayHaveRun(cause) } else { CallError::NotRun(cause) }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("router", &self.0.servers.router).finish_non_exhaustive()
    }
}
