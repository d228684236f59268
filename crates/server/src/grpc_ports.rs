//! gRPC ports. They are bound before the rest of the server exists, and served afterwards.
use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use proconsul_mux::{
    GRPC_PORT, GRPC_TLS_PORT,
    driver::{Listener, Registry, Settings, serve},
};
use proconsul_tls::Tls;
use tokio::{sync::watch, task::JoinSet};

use crate::{
    Config, ListenAt, PortAt, StartError, grpc_routes::GrpcRoutes, grpc_sockets::GrpcSocket, supervisor::Supervisor,
};

/// Time that a client of a gRPC port has to finish its TLS handshake: Consul's since 2.0.3.
pub const GRPC_HANDSHAKE_TIMEOUT: std::time::Duration = proconsul_connections::GRPC_HANDSHAKE_TIMEOUT;

/// Bound gRPC ports, each on every address and unix socket of the configuration.
pub(crate) struct GrpcPorts {
    plain: Vec<Listener>,
    tls: Vec<Listener>,
    sockets: Vec<GrpcSocket>,
}

impl GrpcPorts {
    /// Binds the ports that the configuration turns on.
    pub(crate) fn bind(config: &Config) -> Result<Self, StartError> {
        let at = |several: &[ListenAt], one: IpAddr| {
            if several.is_empty() { vec![ListenAt::Ip(one)] } else { several.to_vec() }
        };
        let (plain, tls) =
            (at(&config.grpc_listen, config.grpc_addr), at(&config.grpc_tls_listen, config.grpc_tls_addr));
        let mut sockets = GrpcSocket::bind_all(config.grpc, "ports.grpc", &plain, false)?;
        sockets.extend(GrpcSocket::bind_all(config.grpc_tls, "ports.grpc_tls", &tls, true)?);
        Ok(Self {
            plain: bind(config.grpc, "ports.grpc", &plain)?,
            tls: bind(config.grpc_tls, "ports.grpc_tls", &tls)?,
            sockets,
        })
    }

    /// First address of the port without TLS, and first address of the port with TLS.
    pub(crate) fn addresses(&self) -> [Option<SocketAddr>; 2] {
        [&self.plain, &self.tls].map(|listeners| listeners.first().map(Listener::address))
    }

    /// True if an address or a socket speaks TLS.
    pub(crate) fn has_tls(&self) -> bool {
        !self.tls.is_empty() || self.sockets.iter().any(|socket| socket.in_tls)
    }

    /// Serves the ports until `stopping` becomes true, and then until their connections have ended.
    pub(crate) fn serve(
        self,
        tls: &Tls,
        registry: &Arc<Registry>,
        routes: &Arc<GrpcRoutes>,
        max_conns_per_client: Option<usize>,
        stopping: &watch::Sender<bool>,
        supervisor: &Supervisor,
    ) -> JoinSet<()> {
        let plain = self.plain.into_iter().map(|listener| (listener, &GRPC_PORT));
        let mut serving = JoinSet::new();
        for (listener, row) in plain.chain(self.tls.into_iter().map(|listener| (listener, &GRPC_TLS_PORT))) {
            let settings = Settings {
                handshake_timeout: GRPC_HANDSHAKE_TIMEOUT,
                max_conns_per_client: max_conns_per_client.unwrap_or(proconsul_mux::CONNECTIONS_PER_CLIENT_MAX),
                tls: Some(tls.clone()),
                only: Some(row),
                ..Settings::default()
            };
            let mut stopping = stopping.subscribe();
            serving.spawn(supervisor.guard(
                "gRPC port",
                serve(listener, settings, Arc::clone(registry), Arc::clone(routes), async move {
                    // A sender that is gone is a server that is gone.
                    let _gone = stopping.wait_for(|stopping| *stopping).await;
                }),
            ));
        }
        for socket in self.sockets {
            serving.spawn(
                supervisor.guard("gRPC socket", socket.serve(tls.clone(), Arc::clone(routes), stopping.subscribe())),
            );
        }
        serving
    }
}

fn bind(at: PortAt, key: &'static str, places: &[ListenAt]) -> Result<Vec<Listener>, StartError> {
    let (mut port, required) = match at {
        PortAt::Off => return Ok(Vec::new()),
        PortAt::At(port) => (port, true),
        PortAt::IfFree(port) => (port, false),
    };
    let mut bound = Vec::new();
    for place in places {
        let ListenAt::Ip(ip) = place else { continue };
        let address = SocketAddr::new(*ip, port);
        match Listener::bind(address) {
            Ok(listener) => {
                // A port that the operating system chose is the same on every address.
                port = listener.address().port();
                bound.push(listener);
            }
            Err(error) if !required && error.kind() == io::ErrorKind::AddrInUse => {
                tracing::warn!(%address, key, "the port is taken; the server runs without it");
            }
            Err(source) => return Err(StartError::BindGrpc { key, address, source }),
        }
    }
    Ok(bound)
}
