//! Checks a builder's settings, puts the server together, and starts its listeners.
use std::{future::ready, sync::Arc, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use proconsul_mux::{
    GRPC_PORT, GRPC_TLS_PORT,
    driver::{Registry, SERVICE_HANDSHAKE_TIMEOUT, Settings},
    internal::{Admission, RegistryExt as _},
};
use proconsul_types::Stop;
use tokio::sync::watch;

#[cfg(feature = "tls")]
use super::ServerBuilderExt as _;
use super::{ServerBuilder, protocols};
#[cfg(feature = "grpc")]
use crate::server::grpc::overall_health;
#[cfg(not(feature = "grpc"))]
use crate::server::health::overall_health;
use crate::{
    BuildError, Limits, Method,
    server::{
        Incoming, Listener, Port, Server,
        keepalive::{KEEPALIVE_TIME, Keepalive},
        listener::{NO_ADDRESS, SharedArrivals},
        netrpc::NetRpc,
        port::{ListenerRules, ServerTls},
    },
};

/// Where a server gets its connections from.
pub(super) enum Endpoint {
    Address(String),
    Listener(Listener),
    InMemory,
}

impl ServerBuilder {
    /// Starts the server. The future is boxed, because every crate that awaits an `async fn` compiles it again, with all that it spawns.
    pub(super) fn start(self, endpoint: Endpoint) -> BoxFuture<'static, Result<Server, BuildError>> {
        match endpoint {
            Endpoint::Address(address) => Box::pin(self.start_on(Listener::bind(address).boxed())),
            Endpoint::Listener(listener) => Box::pin(self.start_on(ready(Ok(listener)).boxed())),
            Endpoint::InMemory => Box::pin(self.assemble(true, None)),
        }
    }

    /// Starts the server on `listener`. The future `listener` is awaited only after the configuration has been validated, so an invalid
    /// configuration never opens a port.
    async fn start_on(mut self, listener: BoxFuture<'_, Result<Listener, BuildError>>) -> Result<Server, BuildError> {
        let max_conns_per_client = self.connections_per_client;
        let tls = self.load_certificates()?;
        let external_address = self.external_address.take();
        #[cfg(feature = "grpc")]
        if external_address.is_none() && !self.grpc.external.is_empty() {
            return Err(BuildError::NoExternalListener);
        }
        let mut server = self.assemble(tls.is_some(), tls).await?;
        let handshake_timeout = server.port.handshake_timeout;
        let settings = Settings { handshake_timeout, max_conns_per_client, ..Settings::default() };

        let listener = listener.await?;
        server.address = listener.address;
        if let Some(address) = external_address {
            let listener = Listener::bind(address).await?;
            server.external_address = Some(listener.address);
            let only = Some(if server.port.tls.is_some() { &GRPC_TLS_PORT } else { &GRPC_PORT });
            server.accept(listener, Settings { only, ..settings.clone() });
        }
        // Until the server stops, reload changed certificate files, and drain connections whose client certificates have become invalid.
        #[cfg(feature = "tls")]
        if let Some(tls) = &server.port.tls {
            let (tls, port, registry) = (tls.reloadable(), Arc::clone(&server.port), Arc::clone(&server.registry));
            let following = Box::pin(async move {
                crate::certificates::follow(tls, || port.drain_refused_clients(&registry)).await;
            });
            let stopping = Box::pin(server.port.asked_to_stop(Stop::Drain));
            server.port.spawn(futures_util::future::select(following, stopping).map(drop));
        }
        server.accept(listener, settings);
        Ok(server)
    }

    async fn assemble(self, allows_alpn: bool, tls: Option<ServerTls>) -> Result<Server, BuildError> {
        // An in-memory server does not load its certificates, so `tls` is `None` even if the user has configured TLS.
        #[cfg(feature = "tls")]
        let requires_tls = tls.is_some() || self.has_tls();
        #[cfg(not(feature = "tls"))]
        let requires_tls = false;
        protocols::check(&self.protocols, allows_alpn, requires_tls)?;
        #[cfg(feature = "grpc")]
        let grpc_services = self.grpc.names();
        #[cfg(not(feature = "grpc"))]
        let grpc_services = [];
        self.netrpc.inline.check(&Vec::from_iter(self.methods.iter().map(Method::name)), &grpc_services)?;
        if !self.without_standby {
            proconsul_layers::internal::Standby::start_thread();
        }
        let layers = self.layers.around(Incoming::dispatch);
        let stop = watch::Sender::new(Stop::No);
        let is_serving = Box::new(overall_health(&self.health));
        let yamux = &self.limits.yamux;
        let has_explicit_keepalive =
            self.keepalive.is_some() || yamux.keepalive_interval != Some(proconsul_yamux::KEEPALIVE_INTERVAL);
        let time_min = if self.keeps_consuls_keepalive { Duration::ZERO } else { KEEPALIVE_TIME };
        let yamux = self.keepalive.unwrap_or_else(|| Keepalive::of(yamux, time_min)).apply(yamux);
        let limits = Limits { yamux, ..self.limits };
        let port = Arc::new(Port {
            #[cfg(feature = "grpc")]
            grpc: crate::server::grpc::Grpc::new(
                self.grpc,
                &self.health,
                layers.clone(),
                &self.netrpc,
                stop.subscribe(),
            )
            .await?,
            netrpc: NetRpc::new(self.methods, layers, limits, self.netrpc, is_serving, stop.subscribe())?,
            has_explicit_keepalive,
            open: Default::default(),
            drain_signals: Default::default(),
            admission: Admission::new(self.connections_max),
            handshake_timeout: self.handshake_timeout.unwrap_or(SERVICE_HANDSHAKE_TIMEOUT),
            tls,
            requires_tls,
            guards: self.guards,
            custom_protocols: self.protocols,
            stop,
            tasks: watch::Sender::new(()),
            joined: Default::default(),
        });
        port.admission.watch_streams(Arc::<Port>::downgrade(&port));
        Ok(Server {
            port,
            address: NO_ADDRESS,
            external_address: None,
            registry: Registry::without_advice(),
            health: self.health,
            listeners: Vec::new(),
            without_standby: self.without_standby,
        })
    }

    #[cfg(feature = "tls")]
    fn load_certificates(&mut self) -> Result<Option<ServerTls>, BuildError> {
        let names = protocols::alpn_names(&self.protocols);
        let tls = self.certificates.take().map(|certificates| certificates.for_server(names)).transpose()?;
        if self.protocols.iter().any(|custom| custom.is_for_peers)
            && tls.as_ref().is_none_or(|tls| tls.peer_name.is_none())
        {
            return Err(BuildError::PeersWithoutName);
        }
        Ok(tls)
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
        let rules = ListenerRules { port: Arc::clone(&self.port), settings };
        let registry = Arc::clone(&self.registry);
        self.port.spawn(proconsul_mux::internal::serve_from(
            move |cx| arrivals.poll_next(cx),
            rules,
            registry,
            stopping,
        ));
    }
}
