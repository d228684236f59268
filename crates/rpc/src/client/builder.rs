//! Collects the servers and the settings of a client, checks them, and builds it.
mod balancing; // splits, balancers, faults and retries
mod given; // a connection that the program already has, and the keepalive of the others

use std::{
    fmt::{self, Display},
    future::{Future, ready},
    io,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{FutureExt, Stream, StreamExt, TryFutureExt, stream};
use proconsul_mux::Route;
use proconsul_router::{
    Balance, Balancer, Directory, FinalStatus, Io, Order, Policy, PoolOptions, Router, RouterOptions,
};
use proconsul_types::Secret;
use tokio::io::{AsyncRead, AsyncWrite};
use tower_layer::Layer;

use super::{
    Client, Outgoing, Servers, Shared,
    connector::{Connector, Open},
    dial::Dialler,
    discovery::{Discovery, Lists, one_split, unnamed, unweighted},
    method_config::MethodConfigs,
    options::{ClientTimeout, DeadlineInheritance, is_sendable},
    target::{Scheme, Target},
};
use crate::{BoxError, BuildError, Next, Response, Server, layers::Layers, server::Port};

/// Default time limit of a net/rpc call with all its attempts, as in Consul's agents.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Length of the longest token. It has to fit into the header of each request.
pub const TOKEN_BYTES_MAX: usize = 8 * 1024;

/// Most connections of a client, for both RPC systems and up to 256 servers.
const CONNECTIONS_MAX: usize = 2048;

/// Longest time limit of a connection that can be set.
const CONNECT_TIMEOUT_MAX: Duration = Duration::from_secs(3600);

/// The router's name for the servers.
const DATACENTER: &str = "dc1";

/// The user's replacement of [`is_server_fault`](crate::is_server_fault).
type FaultTest = Box<dyn Fn(&FinalStatus<'_>) -> bool + Send + Sync>;

/// The servers and the settings of a client.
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
    dialler: Dialler,
    layers: Layers<Outgoing>,
    token: Option<Arc<Secret>>,
    timeout: ClientTimeout,
    replaces_timeouts: bool,
    inheritance: DeadlineInheritance,
    #[cfg(feature = "grpc")]
    grpc_timeout: Option<Duration>,
    message_bytes_max: usize,
    cancels_upload_with_replies: bool,
    options: RouterOptions,
    balance: Option<Balance>,
    balancer: Option<Arc<dyn Balancer>>,
    fault_test: Option<FaultTest>,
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
            session: Default::default(),
            dialler: Dialler::default(),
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
                pool: PoolOptions { idle_max: Duration::MAX, ..PoolOptions::default() },
                ..RouterOptions::default()
            },
            balance: None,
            balancer: None,
            fault_test: None,
            methods: MethodConfigs::default(),
            #[cfg(feature = "grpc")]
            grpc: Default::default(),
            #[cfg(feature = "tls")]
            certificates: None,
        }
    }
}

impl ClientBuilder {
    /// Adds servers as `host:port`, `http://host:port`, `https://host:port` or `unix://PATH`. An `https://` URL turns on TLS for the whole
    /// client, by default with the system's roots.
    /// Each address of a DNS name is a server, and names are [looked up again](crate::LOOKUP_INTERVAL).
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().servers(["billing.internal:7000", "10.0.0.7:7000"]);
    /// ```
    pub fn servers(mut self, servers: impl IntoIterator<Item: Display>) -> Self {
        self.names.extend(servers.into_iter().map(|server| server.to_string()));
        self
    }

    /// Takes servers from a stream, whose each item replaces the item before it. A server that is no longer listed finishes its calls,
    /// and loses its watches. While the list is empty, also at the start, calls are [held](Self::hold).
    /// Without other servers, [`build`](Self::build) waits up to 10 s for the first item, unless the client [starts empty](Self::start_empty).
    ///
    /// ```
    /// let (lists, mut received) = tokio::sync::mpsc::channel(1);
    /// let builder = proconsul_rpc::Client::builder().discover(futures_util::stream::poll_fn(move |cx| received.poll_recv(cx)));
    /// lists.try_send(vec![([10, 0, 0, 7], 7000).into()]).unwrap();
    /// ```
    pub fn discover(self, lists: impl Stream<Item = Vec<SocketAddr>> + Send + 'static) -> Self {
        Self { lists: Some(lists.map(|list| unnamed(one_split(unweighted(list)))).boxed()), ..self }
    }

    /// As [`discover`](Self::discover), with a weight for each server. The default policy becomes [`Balance::RoundRobin`], which spreads all
    /// calls in proportion to the weights. A server of weight 0 gets calls only if no other server is healthy.
    ///
    /// An address that is listed twice has its first weight. Of more than 256 servers, each client uses a random 256 for its calls
    /// without a key; a heavy server is among them, and keeps its share.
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

    /// Lets [`build`](Self::build) return without the first list of [`discover`](Self::discover), and although no name has an address yet.
    /// Calls are [held](Self::hold) until there is a server.
    ///
    /// ```
    /// # let lists = futures_util::stream::pending();
    /// let builder = proconsul_rpc::Client::builder().discover(lists).start_empty();
    /// ```
    pub fn start_empty(self) -> Self {
        Self { starts_empty: true, ..self }
    }

    /// Names the service in the error of a call that finds the list empty: `no server of "billing" is known`.
    /// The name is also the label `grpc.target` of the client's [metrics](crate::guide::metrics).
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().service_name("billing");
    /// ```
    pub fn service_name(self, name: impl Into<String>) -> Self {
        Self { service_name: Some(name.into().into()), ..self }
    }

    /// Adds a server of this process, which is reached without a socket and without TLS. Call it again for a test with several servers.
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

    /// Connects to all servers with TLS.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().tls(proconsul_rpc::Certificates::system_roots());
    /// ```
    #[cfg(feature = "tls")]
    pub fn tls(self, certificates: crate::Certificates) -> Self {
        Self { certificates: Some(certificates), ..self }
    }

    /// Sets the time limit of a connection with its TLS handshake, and of the wait for the server's first frame. The defaults are 10 s and
    /// 15 s, and the most is an hour.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().connect_timeout(std::time::Duration::from_secs(2));
    /// ```
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.dialler.timeout = timeout.min(CONNECT_TIMEOUT_MAX);
        self.options.pool.connect_timeout = self.dialler.timeout;
        self
    }

    /// Connects from this local address to the servers that it can reach: those of its IP version and, for a loopback address, on this
    /// machine.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().local_address([10, 0, 0, 7]);
    /// ```
    pub fn local_address(mut self, address: impl Into<IpAddr>) -> Self {
        self.dialler.source = Some(address.into());
        self
    }

    /// Sets the keepalive, the windows and the limits of gRPC connections.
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

    /// Lets `open` make the connections, for tunnels and for servers with other type bytes. It returns a stream on which the server
    /// expects yamux for [`Route::RpcMulti`], or HTTP/2 for [`Route::InternalGrpc`]. The client writes no type byte, so for a server of this
    /// crate or of Consul, `open` must write the byte 4 before yamux. That does not hold for a client with TLS, which sends the type
    /// bytes and makes the handshake on that stream as it does over TCP.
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

    /// Lets `open` make the connections by name, for a proxy or a tunnel that resolves names itself. No name is looked up here, so each is
    /// one server. `open` gets `host:port`, and returns a stream that the client uses as it would a TCP connection, also for TLS.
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

    /// Sends a token with every call of both RPC systems, for [`Context::token`](crate::Context::token).
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().token("s3cret");
    /// ```
    pub fn token(self, token: impl Into<Box<str>>) -> Self {
        Self { token: Some(Arc::new(Secret::new(token))), ..self }
    }

    /// Sets the time limit of a net/rpc call with all its attempts; `None` is no limit. It includes the time in the layers. If the call has a
    /// deadline too, the shorter limit counts.
    ///
    /// Without this setting, a call that has no deadline gets [`CALL_TIMEOUT`]. The server learns the limit. gRPC calls have `grpc_timeout`.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().timeout(std::time::Duration::from_secs(5));
    /// ```
    pub fn timeout(self, timeout: impl Into<Option<Duration>>) -> Self {
        Self { timeout: ClientTimeout { limit: timeout.into(), is_default: false }, ..self }
    }

    /// Sets the time limit of a gRPC call with all its attempts. By default there is none. If the call has a deadline too, the shorter
    /// limit counts.
    ///
    /// The limit ends with the response's headers, as tonic's does. So it includes an upload, and cuts no stream of responses.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().grpc_timeout(std::time::Duration::from_secs(5));
    /// ```
    #[cfg(feature = "grpc")]
    pub fn grpc_timeout(self, timeout: impl Into<Option<Duration>>) -> Self {
        Self { grpc_timeout: timeout.into(), ..self }
    }

    /// Lets a call's own time limit replace the client's [`timeout`](Self::timeout) and `grpc_timeout`, and a later
    /// [`CallOptions::timeout`](crate::CallOptions::timeout) an earlier one, even if it is longer.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().timeout(std::time::Duration::from_secs(5)).timeouts_as_defaults();
    /// ```
    pub fn timeouts_as_defaults(self) -> Self {
        Self { replaces_timeouts: true, ..self }
    }

    /// Sets what the deadline of a handler means for the calls that it makes with this client.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().inherit_deadlines(proconsul_rpc::DeadlineInheritance::Off);
    /// ```
    pub fn inherit_deadlines(self, inheritance: DeadlineInheritance) -> Self {
        Self { inheritance, ..self }
    }

    /// Closes a connection that has had no call for this time. By default it stays for as long as its server is listed.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().idle_timeout(std::time::Duration::from_secs(120));
    /// ```
    pub fn idle_timeout(mut self, timeout: impl Into<Option<Duration>>) -> Self {
        self.options.pool.idle_max = timeout.into().unwrap_or(Duration::MAX);
        self
    }

    /// Limits the encoded size of a net/rpc request, and of each item of a stream, as
    /// [on the server](crate::ServerBuilder::netrpc_message_bytes_max).
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().netrpc_message_bytes_max(64 << 20);
    /// ```
    pub fn netrpc_message_bytes_max(self, bytes: usize) -> Self {
        Self { message_bytes_max: bytes.min(crate::codec::MESSAGE_BYTES_CEILING), ..self }
    }

    /// Cancels a net/rpc call as soon as its stream of replies is dropped. By default its requests go on until they end.
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().netrpc_cancel_upload_with_replies();
    /// ```
    pub fn netrpc_cancel_upload_with_replies(self) -> Self {
        Self { cancels_upload_with_replies: true, ..self }
    }

    /// Sets how long a call keeps trying after its first failure, such as while all servers restart. The default is 7 s. With zero, a
    /// call has further attempts only by its [`RetryPolicy`](crate::RetryPolicy).
    ///
    /// ```
    /// let builder = proconsul_rpc::Client::builder().hold(std::time::Duration::from_secs(30));
    /// ```
    pub fn hold(mut self, hold: Duration) -> Self {
        self.options.hold = hold;
        self
    }

    /// Sets the policy that chooses a server for each call of both RPC systems.
    ///
    /// ```
    /// use proconsul_rpc::{Balance, Client};
    ///
    /// let builder = Client::builder().servers(["primary:7000", "standby:7000"]).balance(Balance::FirstListed);
    /// ```
    pub fn balance(self, balance: Balance) -> Self {
        Self { balance: Some(balance), balancer: None, ..self }
    }

    /// Adds a tower layer to the calls of both RPC systems. The first layer is the outermost one. A layer sees a call once, with all the
    /// attempts of the router behind it. Streams and watches pass the layers, but do not wait inside them.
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

    /// Finds the first servers, and returns the client. It does not connect yet. Its connections will live on the current runtime, so the
    /// client can be called from any thread or executor while this runtime runs.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> proconsul_rpc::Result<()> {
    /// let client = proconsul_rpc::Client::builder().servers(["192.0.2.1:7000"]).build().await?;
    /// assert_eq!(client.servers().len(), 1);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`BuildError`]: there is no server, or the certificates or the token cannot be used.
    pub async fn build(mut self) -> Result<Client, BuildError> {
        if self.token.as_ref().is_some_and(|token| !is_sendable(token.reveal())) {
            return Err(BuildError::Token);
        }
        proconsul_layers::Standby::start_thread();
        self.load_certificates()?;
        let looks_up = self.dialler.tunnel.is_none();
        self.choose_transport()?;
        let in_memory = self.in_memory.len() + usize::from(self.given.is_some());
        self.join_in_memory();
        if self.starts_empty {
            self.lists = self.lists.map(|lists| stream::iter([Vec::new()]).chain(lists).boxed());
        }

        let datacenter = Arc::<str>::from(DATACENTER);
        let observer = super::measured::observer(self.service_name.as_deref(), &self.names);
        let mut directory = Directory::new(&datacenter, "", Order::Balanced, fastrand::u64(..))
            .with_balance(self.balance.unwrap_or_default())
            .with_service_name(self.service_name);
        if let Some(balancer) = self.balancer {
            directory = directory.with_balancer(balancer);
        }
        if let Some(is_fault) = self.fault_test {
            directory = directory.with_server_faults(is_fault);
        }
        self.options.pool.connections_max = CONNECTIONS_MAX;
        #[cfg(feature = "grpc")]
        let health = super::channel::HealthClient::default();
        #[cfg(feature = "grpc")]
        let http2 = self.grpc.into_http2(self.dialler.has_tls(), self.options.pool.connect_timeout, &health);
        #[cfg(feature = "tls")]
        let tls = self.dialler.tls.as_ref().and_then(crate::certificates::ClientTls::reloadable);
        let connector = Connector {
            open: self.open,
            dialler: Arc::new(self.dialler),
            given: self.given.clone(),
            session: self.session,
        };
        let router = Router::with_policy(directory, connector, self.options, Policy::SERVICE);
        router.observe_calls(observer);
        let discovery = Discovery::new(router.clone(), Arc::clone(&datacenter), self.names, looks_up);
        discovery.add_in_memory(in_memory);
        discovery.start(self.lists.as_mut(), self.starts_empty).await?;

        let servers = Arc::new(Servers {
            #[cfg(feature = "grpc")]
            grpc: router.grpc(&datacenter, http2),
            #[cfg(feature = "grpc")]
            grpc_timeout: ClientTimeout { limit: self.grpc_timeout, is_default: self.replaces_timeouts },
            router: router.clone(),
            datacenter,
            timeout: ClientTimeout { is_default: self.timeout.is_default || self.replaces_timeouts, ..self.timeout },
            replaces_timeouts: self.replaces_timeouts,
            inheritance: self.inheritance,
            methods: self.methods,
            token: self.token.into(),
            message_bytes_max: self.message_bytes_max,
            cancels_upload_with_replies: self.cancels_upload_with_replies,
            given: self.given,
            runtime: tokio::runtime::Handle::current(),
        });
        let dispatching = Arc::clone(&servers);
        let layers = self.layers.around(move |call: Outgoing| call.dispatch(Arc::clone(&dispatching)));
        let bound = router.bind_to_runtime();
        let maintenance = tokio::spawn(async move {
            let _bound = bound;
            #[cfg(feature = "tls")]
            let files = crate::certificates::follow_files(tls);
            #[cfg(not(feature = "tls"))]
            let files = ready(());
            // Discovery is boxed, so that a client with fixed addresses gets its memory back.
            tokio::join!(router.run(), Box::pin(async move { discovery.follow(self.lists).await }), files);
        });
        let client = Client(
            Arc::new(Shared { servers, layers, maintenance, mock: Default::default(), closed: Default::default() }),
            None,
        );
        #[cfg(feature = "grpc")]
        health.set(&client);
        Ok(client)
    }

    /// Checks that there is only one way to connect, and puts the function of `connect_with` beneath TLS.
    fn choose_transport(&mut self) -> Result<(), BuildError> {
        let is_in_memory = !self.in_memory.is_empty();
        let ways =
            [is_in_memory, self.open.is_some(), self.dialler.tunnel.is_some(), self.first_with(Scheme::Unix).is_some()];
        if ways.into_iter().filter(|is_used| *is_used).count() > 1 || is_in_memory && self.dialler.has_tls() {
            return Err(BuildError::TwoTransports);
        }
        if let Some(open) = self.open.take_if(|_| self.dialler.has_tls()) {
            self.dialler.tunnel = Some(Box::new(move |_, address, route| open(address, route)));
        }
        Ok(())
    }

    /// Connects to the servers in memory, by the addresses of [`Discovery::add_in_memory`].
    fn join_in_memory(&mut self) {
        let ports = std::mem::take(&mut self.in_memory);
        if ports.is_empty() {
            return;
        }
        self.open = Some(Box::new(move |address, route| {
            let port = ports.get(usize::from(address.port()).wrapping_sub(1)).and_then(Weak::upgrade);
            let joined = port.ok_or(io::ErrorKind::ConnectionRefused.into()).and_then(|port| port.join(route));
            ready(joined.map(|io| Box::new(io) as Box<dyn Io>)).boxed()
        }));
    }

    /// Decides whether the client uses TLS. It does so for all servers or for none, so that no call goes out in clear by mistake.
    fn load_certificates(&mut self) -> Result<(), BuildError> {
        #[cfg(feature = "tls")]
        {
            let implied = self.first_with(Scheme::Https).map(|_| crate::Certificates::system_roots());
            self.dialler.tls = self.certificates.take().or(implied).map(crate::Certificates::for_client).transpose()?;
        }
        let (excluded, why) = if self.dialler.has_tls() {
            (Scheme::Http, "is in clear, and this client uses TLS: write https://, or use a second client")
        } else {
            (Scheme::Https, "needs TLS: turn on the feature `tls` of proconsul-rpc")
        };
        self.first_with(excluded).map_or(Ok(()), |url| Err(BuildError::Certificates(format!("{url} {why}").into())))
    }

    fn first_with(&self, scheme: Scheme) -> Option<&String> {
        self.names.iter().find(|name| Target::parse(name).is_ok_and(|target| target.scheme == scheme))
    }
}

impl fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientBuilder").field("servers", &self.names).finish_non_exhaustive()
    }
}
