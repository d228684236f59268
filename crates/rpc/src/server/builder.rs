//! Collects the services and the settings of a server, checks them, and starts it.
#[cfg(feature = "grpc")]
mod grpc; // the methods for gRPC and plain HTTP

use std::{
    fmt::{self, Display},
    future::Future,
    io,
    sync::Arc,
};

use futures_util::FutureExt;
use proconsul_mux::{
    GRPC_PORT, GRPC_TLS_PORT,
    driver::{self, Admission, OwnProtocol, Registry, Settings},
};
use proconsul_types::Stop;
use tokio::sync::watch;
use tower_layer::Layer;

use super::{
    Incoming, Listener, OwnConnection, Port, Server,
    guard::Guard,
    listener::{NO_ADDRESS, SharedArrivals},
    netrpc::NetRpc,
    port::{OwnHandler, ServerTls},
};
use crate::{BoxError, BuildError, Limits, Method, Next, Response, Service, layers::Layers};

/// The services and the settings of a server.
///
/// Every server responds to `Status.Ping`. With the feature `grpc` it also has gRPC's health and reflection services.
#[derive(Default)]
#[must_use = "call `bind` or `in_memory` to start the server"]
pub struct ServerBuilder {
    methods: Vec<Method>,
    layers: Layers<Incoming>,
    guard: Option<Arc<dyn Guard>>,
    limits: Limits,
    netrpc: super::netrpc::Settings,
    connections_per_client: usize,
    connections_max: Option<usize>,
    protocols: Vec<(OwnProtocol, OwnHandler)>,
    external_address: Option<String>,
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

    /// Adds a tower layer in front of the handlers of both RPC systems, on all listeners. The first layer is the outermost one.
    ///
    /// A layer's service is created once and cloned for each call, so a concurrency limit holds for the whole server. Its error goes to the
    /// caller, who learns whether the handler had begun. The built-in ping and health services do not pass the layers. They see a
    /// gRPC method as the client has named it, before any `grpc_layer` changes the path. A blocking query
    /// passes them when it arrives and again before it returns a change, but does not wait inside them.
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

    /// Requires TLS on every connection of the listeners. The certificates say whether clients need one too.
    ///
    /// ```
    /// let certificates = proconsul_rpc::Certificates::from_files("ca.pem", "server.pem", "server.key");
    /// let builder = proconsul_rpc::Server::builder().tls(certificates);
    /// ```
    #[cfg(feature = "tls")]
    pub fn tls(self, certificates: crate::Certificates) -> Self {
        Self { certificates: Some(certificates), ..self }
    }

    /// Puts a [guard](crate::guard) in front of the layers, and of all that does not pass them. The server needs mTLS.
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
        Self { guard: Some(guard), ..self }
    }

    /// Serves a protocol of your own on the port, for clients that choose it by a type byte or an ALPN name. Its connections have the
    /// port's TLS policy and limits, but do not pass the layers, which see calls.
    ///
    /// ```
    /// use proconsul_rpc::{OwnProtocol, Server};
    /// use tokio::io::AsyncWriteExt;
    ///
    /// let builder = Server::builder().protocol(OwnProtocol::TypeByte(42), async |mut connection| connection.write_all(b"hello").await);
    /// ```
    pub fn protocol<F>(
        mut self,
        protocol: OwnProtocol,
        handler: impl Fn(OwnConnection) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        self.protocols.push((protocol, Box::new(move |connection| handler(connection).boxed())));
        self
    }

    /// Sets the number of connections that one IP address may have on each listener. The default is 0, no limit: all clients
    /// behind a proxy have one address.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().connections_per_client(1000);
    /// ```
    pub fn connections_per_client(mut self, connections: usize) -> Self {
        self.connections_per_client = connections;
        self
    }

    /// Sets the number of connections of all listeners; 0 is no limit. By default they may take all but a sixteenth of the process's
    /// descriptors. At the limit, a new connection takes the place of the oldest one that has sent no request, or else is refused.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().connections_max(10_000);
    /// ```
    pub fn connections_max(self, connections: usize) -> Self {
        Self { connections_max: Some(connections), ..self }
    }

    /// Runs the calls of a service or method in their connection's task, which saves a task for each call. `name` is `Service`,
    /// `Service.Method`, gRPC's `package.Service` or `package.Service/Method`, or `*` for all.
    ///
    /// Use it only for handlers that are short and never block: while one runs, with its layers, its connection serves nobody else.
    ///
    /// ```
    /// let price = proconsul_rpc::Method::once("Shop.Price", async |_, _item: String| Ok(3));
    /// let builder = proconsul_rpc::Server::builder().service(price).inline("Shop.Price");
    /// ```
    pub fn inline(mut self, name: &'static str) -> Self {
        self.netrpc.inline.push(name);
        self
    }

    /// Limits the bytes of requests, with their headers, that the whole server holds for its handlers. The default is 512 MiB, and the
    /// least 1 MiB.
    ///
    /// From half of the limit on, flow control slows senders: large messages take turns, and one whose sender stalls for 5 s fails. At the
    /// limit, a connection that holds more than 256 KiB has its new calls refused as `NotRun`. Calls that have begun only wait, and may
    /// still fill the windows that they were granted, so the server can hold more than the limit. `docs/develop/reference.md` has the formula.
    ///
    /// Running handlers, the messages that they have asked for, and waiting watches do not count. Unread net/rpc responses do, and at the
    /// limit they make the further calls of their connection wait.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().request_memory_max(2 << 30);
    /// ```
    pub fn request_memory_max(mut self, bytes: usize) -> Self {
        self.netrpc.memory = Arc::new(proconsul_layers::RequestMemory::new(bytes));
        self
    }

    /// Sets the timeouts and the yamux settings of net/rpc connections.
    ///
    /// ```
    /// let limits = proconsul_rpc::Limits { write_timeout: std::time::Duration::from_secs(30), ..Default::default() };
    /// let builder = proconsul_rpc::Server::builder().limits(limits);
    /// ```
    pub fn limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    /// Limits the encoded size of a net/rpc request, and of each item of a stream. The default is
    /// [16 MiB](crate::MESSAGE_BYTES_MAX), and a value above 128 MiB counts as 128 MiB. Clients have the same setting.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().netrpc_message_bytes_max(64 << 20);
    /// ```
    pub fn netrpc_message_bytes_max(mut self, bytes: usize) -> Self {
        self.netrpc.message_bytes_max = bytes.min(crate::codec::MESSAGE_BYTES_CEILING);
        self
    }

    /// Limits the calls with a [`Streaming`](crate::Streaming) that one connection has open. A further one is refused, and has not run.
    /// The default is 1,024.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().netrpc_streams_max(100);
    /// ```
    pub fn netrpc_streams_max(mut self, streams: usize) -> Self {
        self.netrpc.streams_max = streams;
        self
    }

    /// Leaves out the method `Rpc.Schema`, which gives the [`Schema`](crate::Schema) of the net/rpc services to every caller that the layers
    /// admit. `proconsul rpc` cannot call these services then.
    ///
    /// ```
    /// let builder = proconsul_rpc::Server::builder().without_schema();
    /// ```
    pub fn without_schema(mut self) -> Self {
        self.netrpc.has_schema = false;
        self
    }

    /// Listens on `address`, which is `host:port` or `unix://PATH`, and starts to serve. Port 0 is any free port. The file of a Unix
    /// socket must not exist, and is removed at the stop.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> proconsul_rpc::Result<()> {
    /// let server = proconsul_rpc::Server::builder().bind("127.0.0.1:0").await?;
    /// assert_ne!(server.address().port(), 0);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`BuildError`]: two things have one name, a protocol is reserved, the certificates cannot be used, or an address is not free.
    pub async fn bind(self, address: impl Display) -> Result<Server, BuildError> {
        self.start_on(Listener::bind(address.to_string())).await
    }

    /// Starts to serve on a listener of your own: a TCP listener, a Unix socket, or a [stream of connections](Listener::incoming).
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> proconsul_rpc::Result<()> {
    /// let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    /// let server = proconsul_rpc::Server::builder().listen(listener).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`bind`](Self::bind).
    pub async fn listen(self, listener: impl Into<Listener>) -> Result<Server, BuildError> {
        self.start_on(std::future::ready(Ok(listener.into()))).await
    }

    /// Checks the server before it opens `listener`.
    async fn start_on(
        mut self,
        listener: impl Future<Output = Result<Listener, BuildError>>,
    ) -> Result<Server, BuildError> {
        let settings = Settings { max_conns_per_client: self.connections_per_client, ..Settings::default() };
        let tls = self.load_certificates()?;
        let external_address = self.external_address.take();
        #[cfg(feature = "grpc")]
        if external_address.is_none() && !self.grpc.external.is_empty() {
            return Err(BuildError::NoExternalListener);
        }
        let mut server = self.start(tls.is_some(), tls).await?;

        let listener = listener.await?;
        server.address = listener.address;
        if let Some(address) = external_address {
            let listener = Listener::bind(address).await?;
            server.external_address = Some(listener.address);
            let only = Some(if server.port.tls.is_some() { &GRPC_TLS_PORT } else { &GRPC_PORT });
            server.accept(listener, Settings { only, ..settings.clone() });
        }
        #[cfg(feature = "tls")]
        {
            let following =
                Box::pin(crate::certificates::follow_files(server.port.tls.as_ref().and_then(ServerTls::reloadable)));
            let stopping = Box::pin(server.port.asked_to_stop(Stop::Drain));
            server.port.spawn(futures_util::future::select(following, stopping).map(drop));
        }
        server.accept(listener, settings);
        Ok(server)
    }

    /// Starts a server without a socket, for tests. [`Server::client`] joins a client to it. Both work under tokio's paused clock.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> proconsul_rpc::Result<()> {
    /// let server = proconsul_rpc::Server::builder().in_memory().await?;
    /// let client = server.client().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`BuildError`]: two things have one name, or a protocol is reserved.
    pub async fn in_memory(self) -> Result<Server, BuildError> {
        self.start(true, None).await
    }

    async fn start(self, allows_alpn: bool, tls: Option<ServerTls>) -> Result<Server, BuildError> {
        let (own_protocols, own_handlers): (Vec<_>, Vec<_>) = self.protocols.into_iter().unzip();
        check_protocols(&own_protocols, allows_alpn)?;
        #[cfg(feature = "grpc")]
        let grpc_services = self.grpc.names();
        #[cfg(not(feature = "grpc"))]
        let grpc_services = [];
        self.netrpc.inline.check(&Vec::from_iter(self.methods.iter().map(Method::name)), &grpc_services)?;
        proconsul_layers::Standby::start_thread();
        let layers = self.layers.around(Incoming::dispatch);
        let stop = watch::Sender::new(Stop::No);
        #[cfg(feature = "grpc")]
        let is_serving = Box::new(super::grpc::overall_health(&self.grpc.health));
        #[cfg(not(feature = "grpc"))]
        let is_serving = Box::new(|_: &str| true);
        let port = Port {
            #[cfg(feature = "grpc")]
            grpc: super::grpc::Grpc::new(self.grpc, layers.clone(), &self.netrpc, stop.subscribe()).await?,
            netrpc: NetRpc::new(self.methods, layers, self.limits, self.netrpc, is_serving, stop.subscribe())?,
            open: Default::default(),
            drain_signals: Default::default(),
            admission: Admission::new(self.connections_max),
            tls,
            guard: self.guard,
            own_protocols,
            own_handlers,
            stop,
            tasks: watch::Sender::new(()),
            joined: Default::default(),
        };
        Ok(Server {
            port: Arc::new(port),
            address: NO_ADDRESS,
            external_address: None,
            registry: Registry::new(),
            listeners: Vec::new(),
        })
    }

    #[cfg(feature = "tls")]
    fn load_certificates(&mut self) -> Result<Option<ServerTls>, BuildError> {
        let own_names = self.protocols.iter().filter_map(|(protocol, _)| match protocol {
            OwnProtocol::Alpn(name) if protocol.is_free() => Some(*name),
            _ => None,
        });
        let names = proconsul_mux::alpn_names(true).chain(own_names).chain(["http/1.1"]).collect();
        self.certificates.take().map(|certificates| certificates.for_server(names)).transpose()
    }

    #[cfg(not(feature = "tls"))]
    fn load_certificates(&mut self) -> Result<Option<ServerTls>, BuildError> {
        Ok(None)
    }
}

impl Server {
    fn accept(&mut self, listener: Listener, settings: Settings) {
        let arrivals = SharedArrivals::of(listener);
        self.listeners.push(arrivals.clone());
        let stopping = self.port.asked_to_stop(Stop::Drain);
        self.port.spawn(driver::serve_from(
            move |cx| arrivals.poll_next(cx),
            settings,
            Arc::clone(&self.registry),
            Arc::clone(&self.port),
            stopping,
        ));
    }
}

fn check_protocols(protocols: &[OwnProtocol], has_tls: bool) -> Result<(), BuildError> {
    for (position, &protocol) in protocols.iter().enumerate() {
        match protocol {
            _ if !protocol.is_free() => return Err(BuildError::ReservedProtocol(protocol)),
            _ if protocols[..position].contains(&protocol) => return Err(BuildError::DuplicateProtocol(protocol)),
            OwnProtocol::Alpn(name) if !has_tls => return Err(BuildError::AlpnWithoutTls(name)),
            _ => {}
        }
    }
    Ok(())
}

impl fmt::Debug for ServerBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerBuilder").field("methods", &self.methods).finish_non_exhaustive()
    }
}
