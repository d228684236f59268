//! Collects the services and the settings of a server.
#[cfg(feature = "grpc")]
mod grpc; // the methods for gRPC and plain HTTP
mod protocols; // the methods for custom protocols
mod start; // checks the settings, and starts the server

use std::{
    fmt::{self, Display},
    sync::Arc,
    time::Duration,
};

use tower_layer::Layer;

use self::start::Endpoint;
use super::{HealthReporter, Incoming, Listener, Server, guard::Guard, keepalive::Keepalive, port::CustomProtocol};
use crate::{BoxError, BuildError, Limits, Method, Next, Response, Service, layers::Layers};

/// Configures and starts a [`Server`]. One listener serves service traits (net/rpc) and, with the feature `grpc`, gRPC and plain HTTP.
///
/// Every server has the net/rpc method `Status.Ping`, which clients use as a health check. With the feature `grpc`, gRPC's health and
/// reflection services are built in too.
#[derive(Default)]
#[must_use = "call `bind` or `in_memory` to start the server"]
pub struct ServerBuilder {
    methods: Vec<Method>,
    layers: Layers<Incoming>,
    guards: Vec<Arc<dyn Guard>>,
    limits: Limits,
    keepalive: Option<Keepalive>,
    keeps_consuls_keepalive: bool,
    netrpc: super::netrpc::Settings,
    connections_per_client: usize,
    connections_max: Option<usize>,
    handshake_timeout: Option<Duration>,
    without_standby: bool,
    protocols: Vec<CustomProtocol>,
    external_address: Option<String>,
    health: HealthReporter,
    #[cfg(feature = "grpc")]
    grpc: super::grpc::Services,
    #[cfg(feature = "tls")]
    certificates: Option<crate::Certificates>,
}

impl ServerBuilder {
    /// Adds a net/rpc service, such as `GreeterServer::new(implementation)`.
    ///
    /// ```
    /// let price = proconsul_rpc::Method::once("Shop.Price", async |_, _item: String| Ok(3));
    /// let builder = proconsul_rpc::Server::builder().service(price);
    /// ```
    pub fn service(mut self, service: impl Service) -> Self {
        self.methods.extend(service.methods());
        self
    }

    /// Adds a tower layer around all gRPC, net/rpc and plain HTTP handlers, on all listeners. The first layer is the outermost one.
    ///
    /// - The layer's service is created once and cloned for each call, so a concurrency limit applies to the whole server.
    /// - The caller gets the text of a layer's error, without its sources. Return [`Denied`](crate::Denied) to deny a caller.
    /// - Paths registered with `public_http`, custom protocols, and the built-in ping and health services bypass the layers.
    /// - A layer sees the gRPC path that the client has sent, even if a `grpc_layer` rewrites it later.
    /// - A watch is a long poll. It passes through the layers when the request arrives, and again before it returns a change. While it
    ///   waits for a change, it is not inside any layer.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().layer(tower::limit::ConcurrencyLimitLayer::new(100));
    /// ```
    pub fn layer<L>(mut self, layer: L) -> Self
    where
        L: Layer<Next<Incoming>, Service: Clone + Send + Sync + 'static> + Send + 'static,
        L::Service: tower_service::Service<
                Incoming,
                Response = Response,
                Error: Into<BoxError> + 'static,
                Future: Send + 'static,
            >,
    {
        self.layers.push(layer);
        self
    }

    /// Requires TLS on all listeners. Whether clients must present a certificate depends on the constructor of `certificates`.
    ///
    /// ```
    /// let certificates = proconsul_rpc::Certificates::from_files("ca.pem", "server.pem", "server.key");
    /// let builder = proconsul_rpc::Server::builder().tls(certificates);
    /// ```
    #[cfg(feature = "tls")]
    pub fn tls(self, certificates: crate::Certificates) -> Self {
        Self { certificates: Some(certificates), ..self }
    }

    /// Adds a [guard](crate::guard), which authorizes each call before the layers.
    ///
    /// Unlike a layer, a guard also covers public HTTP paths, gRPC health checks and custom protocols. The server must use mTLS, or every
    /// call is denied.
    ///
    /// If there are several guards, all of them must allow a call. The guard that was added last is checked first, and provides the name of
    /// the [calling service](crate::Context::calling_service).
    ///
    /// ```
    /// # use proconsul_rpc::{Certificates, Server, ServerBuilder, guard::Guard};
    /// fn guarded(certificates: Certificates, guard: std::sync::Arc<dyn Guard>) -> ServerBuilder {
    ///     Server::builder().tls(certificates).guard(guard)
    /// }
    /// ```
    #[cfg(all(feature = "grpc", feature = "tls"))]
    pub fn guard(mut self, guard: Arc<dyn Guard>) -> Self {
        self.grpc.is_guarded = true;
        self.guards.insert(0, guard);
        self
    }

    /// Makes the server report the [health statuses](Server::health) of `reporter`.
    ///
    /// Keep a clone of the reporter to set statuses before the server starts, or from handlers. A service without a status starts as
    /// `SERVING`.
    ///
    /// ```
    /// # #[tokio::main] async fn main() {
    /// use proconsul_rpc::{HealthReporter, Server, ServingStatus};
    ///
    /// let health = HealthReporter::new();
    /// health.set_service_status("", ServingStatus::NotServing).await;
    /// let builder = Server::builder().health(health.clone());
    /// # }
    /// ```
    pub fn health(self, reporter: HealthReporter) -> Self {
        Self { health: reporter, ..self }
    }

    /// Limits the connections from one IP address to each listener. The default is 0, which means no limit. Note that all clients behind a
    /// proxy share one address.
    ///
    /// When an address is at the limit, the server makes room for a new connection by closing another connection from that address, if one
    /// is stalled in its handshake, or is a gRPC or net/rpc connection that has never made a call.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().connections_per_client(1000);
    /// ```
    pub fn connections_per_client(mut self, connections: usize) -> Self {
        self.connections_per_client = connections;
        self
    }

    /// Limits the total number of connections on all listeners, where 0 means no limit. The default is 15/16 of the process's limit on open
    /// files.
    ///
    /// At the limit, the server makes room for a new connection by closing the oldest connection that has not sent a request. If that
    /// connection uses gRPC or yamux, it gets a `GOAWAY` first. If every connection has sent a request, the new connection is rejected.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().connections_max(10_000);
    /// ```
    pub fn connections_max(self, connections: usize) -> Self {
        Self { connections_max: Some(connections), ..self }
    }

    /// Sets the time in which a client has to finish its TLS handshake and select a protocol.
    ///
    /// A gRPC client then has the same amount of time again to send the HTTP/2 connection preface. The default is 120 s, as in grpc-go, and
    /// zero means no limit.
    ///
    /// If 10,000 handshakes are in progress, or the server is at [`connections_max`](Self::connections_max), the oldest unfinished
    /// handshake is closed to make room for a new connection. A graceful shutdown does not wait for handshakes.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().handshake_timeout(std::time::Duration::from_secs(10));
    /// ```
    pub fn handshake_timeout(self, timeout: Duration) -> Self {
        Self { handshake_timeout: Some(timeout), ..self }
    }

    /// Runs the calls of a service or a method in their connection's task, and not in tasks of their own.
    ///
    /// `name` is `Service` or `Service.Method` for net/rpc, `package.Service` or `package.Service/Method` for gRPC, or `*` for all methods.
    ///
    /// Use it only for short handlers that never block. While such a handler or its layers compute, the connection's other calls wait.
    ///
    /// ```
    /// let price = proconsul_rpc::Method::once("Shop.Price", async |_, _item: String| Ok(3));
    /// let builder = proconsul_rpc::Server::builder().service(price).inline("Shop.Price");
    /// ```
    pub fn inline(mut self, name: &'static str) -> Self {
        self.netrpc.inline.push(name);
        self
    }

    /// Sets whether this server starts the [standby thread](crate::guide::reference#handlers-that-compute-or-block),
    /// which keeps connections running while your code blocks a worker thread. The default is true.
    ///
    /// All servers and clients of a process share that thread. To run without the thread, disable it on every server and client.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().standby_thread(false);
    /// ```
    pub fn standby_thread(self, enabled: bool) -> Self {
        Self { without_standby: !enabled, ..self }
    }

    /// Limits the memory of requests that handlers have not read yet, in bytes, across the whole server. The default is 512 MiB, and the
    /// minimum is 1 MiB.
    ///
    /// - Once half of the limit is in use, flow control slows senders down, and a call fails if its sender stalls for 5 s in the middle of
    ///   a message.
    /// - At the limit, new calls fail with `NotRun` on each connection that holds more than 256 KiB. Calls that are already in flight wait
    ///   instead of failing.
    ///
    /// The counter `rpc.request_memory.refused` counts both kinds of failure.
    ///
    /// This is not a hard limit, because open calls can still fill their flow-control windows.
    /// [The reference](crate::guide::reference#memory-under-overload) describes the worst case.
    ///
    /// The limit does not count requests that running handlers hold or have begun to read, nor watches that are waiting for a change, so
    /// set a concurrency limit too. It does count net/rpc responses that a client has not read yet. At the limit, such unread responses
    /// delay further calls on the same connection.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().request_memory_max(2 << 30);
    /// ```
    pub fn request_memory_max(mut self, bytes: usize) -> Self {
        self.netrpc.memory = Arc::new(proconsul_layers::internal::RequestMemory::new(bytes));
        self
    }

    /// Sets the read and write timeouts of net/rpc connections, and the settings of yamux, the protocol that multiplexes their calls.
    ///
    /// To configure the keepalive, prefer [`netrpc_keepalive`](Self::netrpc_keepalive), which overrides the keepalive in `limits`. If the
    /// keepalive does come from `limits`, the server extends its timeout so that a client may be silent for at least 120 s. The timeout is
    /// not extended if you set the interval or the timeout below yamux's default.
    ///
    /// ```
    /// let limits = proconsul_rpc::Limits { write_timeout: std::time::Duration::from_secs(30), ..Default::default() };
    /// let builder = proconsul_rpc::Server::builder().limits(limits);
    /// ```
    pub fn limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    /// Sets the keepalive of net/rpc connections, and leaves all other limits unchanged. For gRPC, use `grpc_settings`.
    ///
    /// The server pings a client that has been silent for `interval`. If the client then stays silent for `timeout`, the server closes the
    /// connection, and cancels its calls. The defaults are 30 s and 90 s, and the minimum of both is 100 ms. An interval of `None` disables
    /// these pings.
    ///
    /// For a connection to survive a network outage, both this keepalive and
    /// [the client's keepalive](crate::ClientBuilder::netrpc_keepalive) must be longer than the outage.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let builder = proconsul_rpc::Server::builder().netrpc_keepalive(Duration::from_secs(30), Duration::from_secs(10));
    /// ```
    pub fn netrpc_keepalive(self, interval: impl Into<Option<Duration>>, timeout: Duration) -> Self {
        Self { keepalive: Some(Keepalive::new(interval.into(), timeout)), ..self }
    }

    /// Limits the encoded size of a net/rpc request, and of each item of a stream. The default is [16 MiB](crate::MESSAGE_BYTES_MAX), and a
    /// value above 128 MiB is clamped. If you raise it, raise [the client's limit](crate::ClientBuilder::netrpc_message_bytes_max) too.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().netrpc_message_bytes_max(64 << 20);
    /// ```
    pub fn netrpc_message_bytes_max(mut self, bytes: usize) -> Self {
        self.netrpc.message_bytes_max = bytes.min(crate::codec::MESSAGE_BYTES_CEILING);
        self
    }

    /// Limits the open streaming calls on each net/rpc connection. The default is 1,024. A call beyond the limit is rejected with `NotRun`.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().netrpc_streams_max(100);
    /// ```
    pub fn netrpc_streams_max(mut self, streams: usize) -> Self {
        self.netrpc.streams_max = streams;
        self
    }

    /// Disables the built-in method `Rpc.Schema`, which is net/rpc's counterpart of gRPC reflection.
    ///
    /// By default, that method returns the [`Schema`](crate::Schema) to every caller that the layers admit. The command `proconsul rpc`
    /// needs the schema to call your services.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().without_schema();
    /// ```
    pub fn without_schema(mut self) -> Self {
        self.netrpc.has_schema = false;
        self
    }

    /// Listens on `host:port` or `unix://PATH`, and returns the running server. Unlike tonic's `serve`, it returns as soon as the listener
    /// is open.
    ///
    /// `0.0.0.0` listens on IPv4 only, and `[::]` on IPv4 and IPv6.
    ///
    /// Port 0 selects a free port. The file of a Unix socket is removed when the server stops. A stale socket file that a killed server has
    /// left behind is replaced. Binding fails if another server still listens on the socket, or if the path is any other kind of file.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> proconsul_rpc::Result<()> {
    /// let server = proconsul_rpc::Server::builder().bind("127.0.0.1:0").await?;
    /// assert_ne!(server.address().port(), 0);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails if the address cannot be bound, if the certificates are invalid, or if the configuration is inconsistent, for example because
    /// two services have the same name.
    pub async fn bind(self, address: impl Display) -> Result<Server, BuildError> {
        self.start(Endpoint::Address(address.to_string())).await
    }

    /// Like [`bind`](Self::bind), but with your own TCP listener, Unix listener or [stream of connections](Listener::incoming).
    ///
    /// The server does not change the listener's accept backlog. tokio's `TcpListener::bind` uses a backlog of 128, whereas
    /// [`bind`](Self::bind) uses 1,024. If more clients than that connect at once over a link that loses packets, some handshakes fail.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> proconsul_rpc::Result<()> {
    /// let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    /// let server = proconsul_rpc::Server::builder().listen(listener).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails in the same cases as [`bind`](Self::bind).
    pub async fn listen(self, listener: impl Into<Listener>) -> Result<Server, BuildError> {
        self.start(Endpoint::Listener(listener.into())).await
    }

    /// Starts a server without a listener.
    ///
    /// In a test, connect to it with [`Server::client`], which needs no TLS and also works under tokio's paused clock. If the server has no
    /// certificates, you can also pass it connections with [`Server::serve_connection`].
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> proconsul_rpc::Result<()> {
    /// let server = proconsul_rpc::Server::builder().in_memory().await?;
    /// let client = server.client().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails if the configuration is inconsistent, for example because two services have the same name.
    pub async fn in_memory(self) -> Result<Server, BuildError> {
        self.start(Endpoint::InMemory).await
    }
}

/// Additional methods of [`ServerBuilder`] that only `proconsul-mesh` uses.
pub trait ServerBuilderExt {
    /// Returns true if [`tls`](ServerBuilder::tls) was called.
    #[cfg(feature = "tls")]
    fn has_tls(&self) -> bool;

    /// Uses Consul's default keepalive, which closes a connection after 40 s of silence, instead of this crate's default of 120 s.
    #[must_use]
    fn keep_consuls_keepalive(self) -> Self;
}

impl ServerBuilderExt for ServerBuilder {
    #[cfg(feature = "tls")]
    fn has_tls(&self) -> bool {
        self.certificates.is_some()
    }

    fn keep_consuls_keepalive(self) -> Self {
        Self { keeps_consuls_keepalive: true, ..self }
    }
}

impl fmt::Debug for ServerBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerBuilder").field("methods", &self.methods).finish_non_exhaustive()
    }
}
