//! Collects the servers and the settings of a client.
mod balancing; // splits, balancers, faults and retries
pub(crate) mod ext; // the settings of `proconsul-mesh`
mod given; // `build_on`, and the keepalive of net/rpc connections
mod start; // checks the settings, and starts the client
mod transport; // selects the transport, TLS and the HTTP proxy

use std::{
    fmt::{self, Display},
    future::Future,
    io,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{FutureExt, Stream, StreamExt, TryFutureExt};
use proconsul_mux::Route;
use proconsul_router::{
    Balance, Balancer, FinalStatus, Io, PoolOptions, RouterOptions, internal::SERVICE_DIAL_TIMEOUT,
};
use proconsul_types::Secret;
use tokio::io::{AsyncRead, AsyncWrite};
use tower_layer::Layer;

use super::{
    Client, Outgoing,
    connector::Open,
    dial::Dialler,
    discovery::{Lists, one_split, unnamed, unweighted},
    method_config::MethodConfigs,
    options::DeadlineInheritance,
    time_limits::ClientTimeout,
};
use crate::{BoxError, BuildError, Next, Response, Server, layers::Layers, server::Port};

/// The default timeout of a net/rpc call, including all its attempts. See [`ClientBuilder::timeout`].
pub const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The maximum length of a [token](ClientBuilder::token), in bytes.
pub const TOKEN_BYTES_MAX: usize = 8 * 1024;

/// The largest value that `ClientBuilder::connect_timeout` accepts. Larger values are clamped.
const CONNECT_TIMEOUT_MAX: Duration = Duration::from_secs(3600);

/// A user's function that decides, instead of [`is_server_fault`](crate::is_server_fault), whether a status counts against its server.
type FaultTest = Box<dyn Fn(&FinalStatus<'_>) -> bool + Send + Sync>;

/// Configures and builds a [`Client`]. It is the counterpart of tonic's `Endpoint`, but takes any number of servers.
#[must_use = "call `build` to get the client"]
pub struct ClientBuilder {
    names: Vec<String>,
    lists: Option<Lists>,
    starts_empty: bool,
    service_name: Option<Arc<str>>,
    in_memory: Vec<Weak<Port>>,
    open: Option<Open>,
    given: Option<Arc<proconsul_router::RpcSession>>,
    session: proconsul_router::RpcSessionOptions,
    has_explicit_keepalive: bool,
    without_standby: bool,
    dialler: Dialler,
    #[cfg(feature = "http-proxy")]
    proxy: Option<super::dial::proxy::ProxySetting>,
    layers: Layers<Outgoing>,
    token: Option<Arc<Secret>>,
    timeout: ClientTimeout,
    replaces_timeouts: bool,
    inheritance: DeadlineInheritance,
    /// `None` if the user has not called `grpc_timeout`, and `Some(None)` if the user has disabled the timeout.
    #[cfg(feature = "grpc")]
    grpc_timeout: Option<Option<Duration>>,
    message_bytes_max: usize,
    cancels_upload_with_replies: bool,
    options: RouterOptions,
    balance: Option<Balance>,
    balancer: Option<Arc<dyn Balancer>>,
    fault_test: Option<FaultTest>,
    retry_budget: Option<(f64, u32)>,
    methods: MethodConfigs,
    #[cfg(feature = "grpc")]
    grpc: super::GrpcClientSettings,
    #[cfg(feature = "tls")]
    certificates: Option<crate::Certificates>,
}

impl Default for ClientBuilder {
    fn default() -> Self {
        Self {
            names: Vec::new(),
            lists: None,
            starts_empty: false,
            service_name: None,
            in_memory: Vec::new(),
            open: None,
            given: None,
            session: given::default_session(),
            has_explicit_keepalive: false,
            without_standby: false,
            dialler: Dialler::default(),
            #[cfg(feature = "http-proxy")]
            proxy: None,
            layers: Layers::default(),
            token: None,
            timeout: ClientTimeout { limit: Some(CALL_TIMEOUT), is_default: true },
            replaces_timeouts: false,
            inheritance: DeadlineInheritance::default(),
            #[cfg(feature = "grpc")]
            grpc_timeout: None,
            message_bytes_max: crate::MESSAGE_BYTES_MAX,
            cancels_upload_with_replies: false,
            options: RouterOptions {
                pool: PoolOptions {
                    idle_max: Duration::MAX,
                    connect_timeout: SERVICE_DIAL_TIMEOUT,
                    ..PoolOptions::default()
                },
                ..RouterOptions::default()
            },
            balance: None,
            balancer: None,
            fault_test: None,
            retry_budget: None,
            methods: MethodConfigs::default(),
            #[cfg(feature = "grpc")]
            grpc: Default::default(),
            #[cfg(feature = "tls")]
            certificates: None,
        }
    }
}

impl ClientBuilder {
    /// Adds servers, each as `host:port`, `http://host:port`, `https://host:port` or `unix://PATH`.
    ///
    /// Each IP address of a DNS name counts as a server, and names are [resolved periodically](crate::LOOKUP_INTERVAL). An `https://` URL
    /// enables TLS for all servers of the client, by default with the system's root certificates.
    ///
    /// This differs from the `Client` of `proconsul-router`, which treats a name as one server however many addresses it has.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().servers(["billing.internal:7000", "10.0.0.7:7000"]);
    /// ```
    pub fn servers(mut self, servers: impl IntoIterator<Item: Display>) -> Self {
        self.names.extend(servers.into_iter().map(|server| server.to_string()));
        self
    }

    /// Takes the servers from your own service discovery. Each item of the stream is a complete list, which replaces the previous list.
    ///
    /// When a server is removed, its calls in flight finish, and its watches move to another server. While the list is empty, calls
    /// [wait for a server](Self::hold). If the client has no other servers, [`build`](Self::build) waits up to 10 s for the first list,
    /// unless you set [`start_empty`](Self::start_empty).
    ///
    /// ```
    /// let (lists, mut received) = tokio::sync::mpsc::channel(1);
    /// let builder = proconsul_rpc::Client::builder().discover(futures_util::stream::poll_fn(move |cx| received.poll_recv(cx)));
    /// lists.try_send(vec![([10, 0, 0, 7], 7000).into()]).unwrap();
    /// ```
    pub fn discover(self, lists: impl Stream<Item = Vec<SocketAddr>> + Send + 'static) -> Self {
        Self { lists: Some(lists.map(|list| unnamed(one_split(unweighted(list)))).boxed()), ..self }
    }

    /// Like [`discover`](Self::discover), but with a weight for each server.
    ///
    /// The default policy becomes [`Balance::RoundRobin`], which divides the calls in proportion to the weights. A server of weight 0 gets
    /// calls only if no other server is healthy.
    ///
    /// If an address is listed twice, its first weight applies. If the list is so long that the client uses only a
    /// [subset](crate::guide::calls#balancers) of the servers, the subset is chosen according to the weights.
    ///
    /// ```
    /// let stable = ([10, 0, 0, 7], 7000).into();
    /// let canary = ([10, 0, 0, 8], 7000).into();
    /// let lists = futures_util::stream::iter([vec![(stable, 95), (canary, 5)]]);
    /// let builder = proconsul_rpc::Client::builder().discover_weighted(lists);
    /// ```
    pub fn discover_weighted(self, lists: impl Stream<Item = Vec<(SocketAddr, u32)>> + Send + 'static) -> Self {
        self.discover_splits(lists.map(one_split))
    }

    /// Lets [`build`](Self::build) succeed before any server is known.
    ///
    /// `build` then does not wait for the first list of [`discover`](Self::discover), and accepts DNS names that do not resolve yet.
    /// Meanwhile, calls [wait for a server](Self::hold).
    ///
    /// ```
    /// # let lists = futures_util::stream::pending();
    /// let builder = proconsul_rpc::Client::builder().discover(lists).start_empty();
    /// ```
    pub fn start_empty(self) -> Self {
        Self { starts_empty: true, ..self }
    }

    /// Sets the name of the called service. It is the label `grpc.target` of the client's [metrics](crate::guide::metrics), and appears in
    /// errors such as `no server of "billing" is known`.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().service_name("billing");
    /// ```
    pub fn service_name(self, name: impl Into<String>) -> Self {
        Self { service_name: Some(name.into().into()), ..self }
    }

    /// Adds a server in the same process, which the client reaches without a socket or TLS. To test failover, call this once for each
    /// server.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> proconsul_rpc::Result<()> {
    /// let server = proconsul_rpc::Server::builder().in_memory().await?;
    /// let client = proconsul_rpc::Client::builder().in_memory(&server).build().await?;
    /// # Ok(()) }
    /// ```
    pub fn in_memory(mut self, server: &Server) -> Self {
        self.in_memory.push(Arc::downgrade(&server.port));
        self
    }

    /// Sets whether this client starts the [standby thread](crate::guide::reference#handlers-that-compute-or-block),
    /// which keeps connections running while your code blocks a worker thread. The default is true.
    ///
    /// All servers and clients of a process share that thread. To run without the thread, disable it on every server and client.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().standby_thread(false);
    /// ```
    pub fn standby_thread(self, enabled: bool) -> Self {
        Self { without_standby: !enabled, ..self }
    }

    /// Connects to all servers with TLS.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().tls(proconsul_rpc::Certificates::system_roots());
    /// ```
    #[cfg(feature = "tls")]
    pub fn tls(self, certificates: crate::Certificates) -> Self {
        Self { certificates: Some(certificates), ..self }
    }

    /// Sets the timeout for opening a connection, up to an hour. The default is 20 s, as in gRPC.
    ///
    /// The timeout covers connecting, the TLS handshake and the wait for the server's first frame. On net/rpc, the wait for that frame is
    /// timed separately, with the same timeout.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().connect_timeout(std::time::Duration::from_secs(2));
    /// ```
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.dialler.timeout = timeout.min(CONNECT_TIMEOUT_MAX);
        self.options.pool.connect_timeout = self.dialler.timeout;
        self
    }

    /// Sets the source IP address of connections. It is ignored for a server of the other IP version. A loopback address is also ignored
    /// for a server on another machine.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().local_address([10, 0, 0, 7]);
    /// ```
    pub fn local_address(mut self, address: impl Into<IpAddr>) -> Self {
        self.dialler.source = Some(address.into());
        self
    }

    /// Sets the keepalive, the flow-control windows and the limits of gRPC connections.
    ///
    /// ```
    /// use proconsul_rpc::{Client, GrpcClientSettings};
    ///
    /// let builder = Client::builder().grpc_settings(GrpcClientSettings::default().stream_window(4 << 20));
    /// ```
    #[cfg(feature = "grpc")]
    pub fn grpc_settings(self, settings: super::GrpcClientSettings) -> Self {
        Self { grpc: settings, ..self }
    }

    /// Sets a custom connector, for example for a tunnel. `open` gets the server's address and the protocol: [`Route::RpcMulti`] for
    /// net/rpc, or [`Route::InternalGrpc`] for gRPC.
    ///
    /// **Without TLS, `open` must write the *type byte***, the first byte of a connection, which selects the protocol. Servers of
    /// `proconsul-rpc` and of Consul expect the byte 4 for net/rpc. Ordinary gRPC servers expect no type byte. With TLS, `open` must not
    /// write anything: the client sends the type bytes and performs the handshake on the returned stream.
    ///
    /// ```
    /// use proconsul_rpc::{Client, Route};
    /// use tokio::{io::AsyncWriteExt, net::TcpStream};
    ///
    /// let builder = Client::builder().connect_with(async |address, route| {
    ///     let mut tunnel = TcpStream::connect(address).await?;
    ///     if route == Route::RpcMulti {
    ///         tunnel.write_u8(4).await?;
    ///     }
    ///     Ok(tunnel)
    /// });
    /// // These servers speak only gRPC, and expect no type byte.
    /// let builder = proconsul_rpc::Client::builder().connect_with(|address, _route| tokio::net::TcpStream::connect(address));
    /// ```
    pub fn connect_with<IO, F>(self, open: impl Fn(SocketAddr, Route) -> F + Send + Sync + 'static) -> Self
    where
        IO: AsyncRead + AsyncWrite + Send + Unpin + 'static,
        F: Future<Output = io::Result<IO>> + Send + 'static,
    {
        let open: Open =
            Box::new(move |address, route| open(address, route).map_ok(|io| Box::new(io) as Box<dyn Io>).boxed());
        Self { open: Some(open), ..self }
    }

    /// Sets a custom connector that resolves names itself, such as a SOCKS proxy.
    ///
    /// `open` gets `host:port`, and the client uses the returned stream like a TCP connection, with TLS on top if that is enabled. The
    /// client makes no DNS lookup, so each name counts as one server.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().servers(["shop.internal:7000"]).connect_with_name(tokio::net::TcpStream::connect);
    /// ```
    pub fn connect_with_name<IO, F>(mut self, open: impl Fn(String) -> F + Send + Sync + 'static) -> Self
    where
        IO: AsyncRead + AsyncWrite + Send + Unpin + 'static,
        F: Future<Output = io::Result<IO>> + Send + 'static,
    {
        self.dialler.tunnel = Some(Box::new(move |target, _, _| {
            open(target.host_and_port()).map_ok(|io| Box::new(io) as Box<dyn Io>).boxed()
        }));
        self
    }

    /// Sends an authentication token with every call, which the server reads with [`Context::token`](crate::Context::token).
    ///
    /// On gRPC, the token is sent as the metadata `x-consul-token`, unless the request already has that metadata. Use [`Client::set_token`]
    /// to replace the token later.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().token("s3cret");
    /// ```
    pub fn token(self, token: impl Into<Box<str>>) -> Self {
        Self { token: Some(Arc::new(Secret::new(token))), ..self }
    }

    /// Sets the timeout of calls, or disables it with `None`.
    ///
    /// The timeout covers all attempts and the time spent in the client's layers. For a streaming call, it covers only the time until the
    /// stream opens. If a call also has its own deadline, the shorter limit applies.
    ///
    /// For a gRPC call, it covers the time until the response headers arrive, and `grpc_timeout` overrides it. If you do not call this
    /// method, net/rpc calls that have no deadline of their own get [`CALL_TIMEOUT`], and gRPC calls have no timeout.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().timeout(std::time::Duration::from_secs(5));
    /// ```
    pub fn timeout(self, timeout: impl Into<Option<Duration>>) -> Self {
        Self { timeout: ClientTimeout { limit: timeout.into(), is_default: false }, ..self }
    }

    /// Sets the timeout of gRPC calls, including all attempts, in place of [`timeout`](Self::timeout). `None` disables the timeout for
    /// gRPC.
    ///
    /// If a call also has its own deadline, the shorter limit applies.
    ///
    /// As in tonic, the timeout covers the time until the response's headers arrive. So it does not limit a stream of responses.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().grpc_timeout(std::time::Duration::from_secs(5));
    /// ```
    #[cfg(feature = "grpc")]
    pub fn grpc_timeout(self, timeout: impl Into<Option<Duration>>) -> Self {
        Self { grpc_timeout: Some(timeout.into()), ..self }
    }

    /// Lets a call's own timeout override the client's [`timeout`](Self::timeout), `grpc_timeout` and `MethodConfig::timeout`, even if it
    /// is longer.
    ///
    /// Likewise, a later [`CallOptions::timeout`](crate::CallOptions::timeout) overrides an earlier one. By default, the shortest timeout
    /// applies.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().timeout(std::time::Duration::from_secs(5)).timeouts_as_defaults();
    /// ```
    pub fn timeouts_as_defaults(self) -> Self {
        Self { replaces_timeouts: true, ..self }
    }

    /// Sets how a handler's deadline propagates to the calls that the handler makes with this client.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().inherit_deadlines(proconsul_rpc::DeadlineInheritance::Off);
    /// ```
    pub fn inherit_deadlines(self, inheritance: DeadlineInheritance) -> Self {
        Self { inheritance, ..self }
    }

    /// Closes a connection that has had no calls for this time. By default, an idle connection stays open while its server is listed.
    ///
    /// The connections across which the client balances its calls are closed only when all of them are idle.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().idle_timeout(std::time::Duration::from_secs(120));
    /// ```
    pub fn idle_timeout(mut self, timeout: impl Into<Option<Duration>>) -> Self {
        self.options.pool.idle_max = timeout.into().unwrap_or(Duration::MAX);
        self
    }

    /// Limits the encoded size of a net/rpc request, and of each item of a stream. The default is 16 MiB, and the maximum is 128 MiB. If
    /// you raise it, raise [the server's limit](crate::ServerBuilder::netrpc_message_bytes_max) too.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().netrpc_message_bytes_max(64 << 20);
    /// ```
    pub fn netrpc_message_bytes_max(self, bytes: usize) -> Self {
        Self { message_bytes_max: bytes.min(crate::codec::MESSAGE_BYTES_CEILING), ..self }
    }

    /// Cancels a bidirectional net/rpc call as soon as you drop its replies. By default, the client first sends the remaining requests.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().netrpc_cancel_upload_with_replies();
    /// ```
    pub fn netrpc_cancel_upload_with_replies(self) -> Self {
        Self { cancels_upload_with_replies: true, ..self }
    }

    /// Sets how long a call waits for a usable server after its first failure, like gRPC's wait-for-ready. The default is 7 s. Raise it if
    /// all servers can be down for longer during a restart.
    ///
    /// If `hold` is zero, a call fails at once when all servers refuse connections. A call that has been sent is then retried only if it
    /// has a [`RetryPolicy`](crate::RetryPolicy).
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().hold(std::time::Duration::from_secs(30));
    /// ```
    pub fn hold(mut self, hold: Duration) -> Self {
        self.options.hold = hold;
        self
    }

    /// Sets the load-balancing policy for gRPC and net/rpc. The default, [`Balance::LeastRequest`], balances every call.
    ///
    /// If your servers keep state between a client's calls, set [`Balance::StickyWrites`], or route the calls by a
    /// [key](crate::CallOptions::key).
    ///
    /// ```
    /// use proconsul_rpc::{Balance, Client};
    ///
    /// let builder = Client::builder().servers(["primary:7000", "standby:7000"]).balance(Balance::FirstListed);
    /// ```
    pub fn balance(self, balance: Balance) -> Self {
        Self { balance: Some(balance), balancer: None, ..self }
    }

    /// Adds a tower layer around gRPC and net/rpc calls. The first layer is the outermost one.
    ///
    /// Balancing and retries happen after the layers, so a layer sees each call once. An open stream or a waiting watch has already left
    /// the layers, and so does not count towards a layer's concurrency limit.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().layer(tower::limit::ConcurrencyLimitLayer::new(100));
    /// ```
    pub fn layer<L>(mut self, layer: L) -> Self
    where
        L: Layer<Next<Outgoing>, Service: Clone + Send + Sync + 'static> + Send + 'static,
        L::Service: tower_service::Service<
                Outgoing,
                Response = Response,
                Error: Into<BoxError> + 'static,
                Future: Send + 'static,
            >,
    {
        self.layers.push(layer);
        self
    }

    /// Resolves the servers' addresses, and returns the client. It does not connect yet: see [`Client::wait_for_connection`].
    ///
    /// The connections run on the current tokio runtime. While that runtime runs, you can call the client from any thread or executor.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> proconsul_rpc::Result<()> {
    /// let client = proconsul_rpc::Client::builder().servers(["192.0.2.1:7000"]).build().await?;
    /// assert_eq!(client.servers().len(), 1);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails if no server has an address, if the certificates, the token or the proxy are invalid, or if two ways to connect are configured.
    pub async fn build(self) -> Result<Client, BuildError> {
        self.start().await
    }
}

impl fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientBuilder").field("servers", &self.names).finish_non_exhaustive()
    }
}
