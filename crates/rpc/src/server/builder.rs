//! Collects the services and the settings of a server, checks them, and starts it.
use std::{
    fmt::{self, Display},
    future::Future,
    io,
    net::SocketAddr,
    sync::Arc,
};

use futures_util::FutureExt;
use proconsul_mux::{
    GRPC_PORT, GRPC_TLS_PORT,
    driver::{self, Listener, OwnProtocol, Registry, Settings, Tls},
};
use proconsul_types::Stop;
use tokio::sync::watch;
use tower_layer::Layer;

use super::{Incoming, OwnConnection, Port, Server, netrpc::NetRpc, port::OwnHandler};
use crate::{BoxError, BuildError, Limits, Method, Next, Response, Service, layers::Layers};

/// The services and the settings of a server. Its defaults are the limits of proconsul's own server.
///
/// Every server responds to `Status.Ping`. With the feature `grpc` it also has gRPC's health and reflection services.
#[derive(Default)]
#[must_use = "call `bind` or `in_memory` to start the server"]
pub struct ServerBuilder {
    methods: Vec<Method>,
    layers: Layers<Incoming>,
    limits: Limits,
    netrpc: super::netrpc::Settings,
    settings: Settings,
    protocols: Vec<(OwnProtocol, OwnHandler)>,
    external_address: Option<String>,
    #[cfg(feature = "grpc")]
    grpc: super::grpc::Services,
    #[cfg(feature = "tls")]
    certificates: Option<crate::Certificates>,
}

impl ServerBuilder {
    /// Adds a net/rpc service, such as `GreeterServer::new(implementation)`.
    pub fn service(mut self, service: impl Service) -> Self {
        self.methods.extend(service.methods());
        self
    }

    /// Adds a tower layer in front of the handlers of both RPC systems, on all listeners. The first layer is the outermost one.
    ///
    /// A layer's service is created once and cloned for each call, so a concurrency limit holds for the whole server. Its error goes to the
    /// caller, who learns whether the handler had begun. The built-in ping and health services do not pass the layers. A blocking query
    /// passes them when it arrives and again before it returns a change, but does not wait inside them.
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

    /// Requires mTLS on every connection of the listeners.
    #[cfg(feature = "tls")]
    pub fn tls(self, certificates: crate::Certificates) -> Self {
        Self { certificates: Some(certificates), ..self }
    }

    /// Serves a protocol of your own on the port, for clients that choose it by a type byte or an ALPN name. Its connections have the
    /// port's TLS policy and limits, but do not pass the layers, which see calls.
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

    /// Sets the number of connections that one IP address may have on each listener. The default is 100, and 0 is no limit.
    pub fn connections_per_client(mut self, connections: usize) -> Self {
        self.settings.max_conns_per_client = connections;
        self
    }

    /// Sets the timeouts and the yamux settings of net/rpc connections.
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

    /// Listens on `address`, which is `host:port`, and starts to serve. Port 0 is any free port.
    ///
    /// # Errors
    /// [`BuildError`]: two things have one name, a protocol is reserved, the certificates cannot be used, or an address is not free.
    pub async fn bind(mut self, address: impl Display) -> Result<Server, BuildError> {
        let address = address.to_string();
        let settings = Settings { tls: self.load_certificates()?, ..self.settings.clone() };
        let external_address = self.external_address.take();
        #[cfg(feature = "grpc")]
        if external_address.is_none() && !self.grpc.external.is_empty() {
            return Err(BuildError::NoExternalListener);
        }
        let mut server = self.start(settings.tls.is_some()).await?;

        let listener = listen(address).await?;
        server.address = listener.address();
        if let Some(address) = external_address {
            let listener = listen(address).await?;
            server.external_address = Some(listener.address());
            let only = Some(if settings.tls.is_some() { &GRPC_TLS_PORT } else { &GRPC_PORT });
            server.accept(listener, Settings { only, ..settings.clone() });
        }
        #[cfg(feature = "tls")]
        {
            let following = Box::pin(crate::certificates::follow_files(settings.tls.clone()));
            let stopping = Box::pin(server.port.asked_to_stop(Stop::Drain));
            server.port.spawn(futures_util::future::select(following, stopping).map(drop));
        }
        server.accept(listener, settings);
        Ok(server)
    }

    /// Starts a server without a socket, for tests. [`Server::client`] joins a client to it. Both work under tokio's paused clock.
    ///
    /// # Errors
    /// [`BuildError`]: two things have one name, or a protocol is reserved.
    pub async fn in_memory(self) -> Result<Server, BuildError> {
        self.start(true).await
    }

    async fn start(self, has_tls: bool) -> Result<Server, BuildError> {
        let (own_protocols, own_handlers): (Vec<_>, Vec<_>) = self.protocols.into_iter().unzip();
        check_protocols(&own_protocols, has_tls)?;
        let layers = self.layers.around(Incoming::dispatch);
        let stop = watch::Sender::new(Stop::No);
        let port = Port {
            #[cfg(feature = "grpc")]
            grpc: super::grpc::Grpc::new(self.grpc, layers.clone()).await?,
            netrpc: NetRpc::new(self.methods, layers, self.limits, self.netrpc, stop.subscribe())?,
            open: Default::default(),
            own_protocols,
            own_handlers,
            stop,
            tasks: watch::Sender::new(()),
            joined: Default::default(),
        };
        let address = SocketAddr::from(([0, 0, 0, 0], 0));
        Ok(Server { port: Arc::new(port), address, external_address: None, registry: Registry::new() })
    }

    #[cfg(feature = "tls")]
    fn load_certificates(&mut self) -> Result<Option<Tls>, BuildError> {
        let own_names = self.protocols.iter().filter_map(|(protocol, _)| match protocol {
            OwnProtocol::Alpn(name) if protocol.is_free() => Some(*name),
            _ => None,
        });
        let names = proconsul_mux::alpn_names(true).chain(own_names).collect();
        self.certificates.take().map(|certificates| certificates.load(names)).transpose()
    }

    #[cfg(not(feature = "tls"))]
    fn load_certificates(&mut self) -> Result<Option<Tls>, BuildError> {
        Ok(None)
    }
}

#[cfg(feature = "grpc")]
impl ServerBuilder {
    /// Adds a server that tonic has generated to the port. Clients reach it by type byte 8, by ALPN, or with plain HTTP/2.
    pub fn grpc<S: proconsul_grpc_server::Handler + tonic::server::NamedService + 'static>(
        mut self,
        service: S,
    ) -> Self {
        self.grpc.internal.push((S::NAME, Arc::new(service)));
        self
    }

    /// Adds a server that tonic has generated to the [external listener](Self::external_listener), and not to the port.
    pub fn external_grpc<S: proconsul_grpc_server::Handler + tonic::server::NamedService + 'static>(
        mut self,
        service: S,
    ) -> Self {
        self.grpc.external.push((S::NAME, Arc::new(service)));
        self
    }

    /// Opens a second listener at `host:port`, which has only the [external gRPC services](Self::external_grpc).
    pub fn external_listener(self, address: impl Display) -> Self {
        Self { external_address: Some(address.to_string()), ..self }
    }

    /// Adds an encoded `FileDescriptorSet` to reflection. Without it, reflection lists a service but cannot describe its messages.
    pub fn descriptors(mut self, file_descriptor_set: &'static [u8]) -> Self {
        self.grpc.descriptors.push(file_descriptor_set);
        self
    }
}

impl Server {
    fn accept(&self, listener: Listener, settings: Settings) {
        let stopping = self.port.asked_to_stop(Stop::Drain);
        self.port.spawn(driver::serve(
            listener,
            settings,
            Arc::clone(&self.registry),
            Arc::clone(&self.port),
            stopping,
        ));
    }
}

async fn listen(address: String) -> Result<Listener, BuildError> {
    let bound = match tokio::net::lookup_host(&address).await {
        Ok(mut found) => {
            found.next().ok_or_else(|| io::Error::other("the host has no address")).and_then(Listener::bind)
        }
        Err(error) => Err(error),
    };
    bound.map_err(|error| BuildError::Listen { address, error })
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
