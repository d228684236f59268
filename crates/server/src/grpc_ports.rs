//! gRPC ports. They are bound before the rest of the server exists, and served afterwards.
use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    task::Context,
};

use futures_util::FutureExt;
use proconsul_admin::{OwnSocket, bind_unix};
use proconsul_mux::{
    GRPC_PORT, GRPC_TLS_PORT, Row,
    driver::{Listener, Registry, Settings, serve},
    internal::{ConsulRules, Transport, serve_from},
};
use proconsul_tls::Tls;
use tokio::{net::UnixListener, sync::watch, task::JoinSet};

use crate::{
    Config, ListenAt, PortAt, StartError,
    grpc_routes::{GrpcRoutes, SOCKET_PEER},
    supervisor::Supervisor,
};

/// Time that a client of a gRPC port has to finish its TLS handshake: Consul's since 2.0.3.
pub const GRPC_HANDSHAKE_TIMEOUT: std::time::Duration = proconsul_connections::GRPC_HANDSHAKE_TIMEOUT;

/// Bound gRPC ports, each on every address and unix socket of the configuration.
pub(crate) struct GrpcPorts {
    plain: Vec<Listener>,
    tls: Vec<Listener>,
    sockets: Vec<GrpcSocket>,
}

/// A bound unix socket.
struct GrpcSocket {
    listener: UnixListener,
    path: PathBuf,
    row: &'static Row,
    file: OwnSocket,
}

impl GrpcPorts {
    /// Binds the ports that the configuration turns on.
    pub(crate) fn bind(config: &Config) -> Result<Self, StartError> {
        let at = |several: &[ListenAt], one: IpAddr| {
            if several.is_empty() { vec![ListenAt::Ip(one)] } else { several.to_vec() }
        };
        let (plain, tls) =
            (at(&config.grpc_listen, config.grpc_addr), at(&config.grpc_tls_listen, config.grpc_tls_addr));
        let mut sockets = bind_sockets(config.grpc, "ports.grpc", &plain, &GRPC_PORT)?;
        sockets.extend(bind_sockets(config.grpc_tls, "ports.grpc_tls", &tls, &GRPC_TLS_PORT)?);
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
        !self.tls.is_empty() || self.sockets.iter().any(|socket| *socket.row == GRPC_TLS_PORT)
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
        let settings = |row, max_conns_per_client| Settings {
            handshake_timeout: GRPC_HANDSHAKE_TIMEOUT,
            max_conns_per_client,
            tls: Some(tls.clone()),
            only: Some(row),
            ..Settings::default()
        };
        let stop = || {
            let mut stopping = stopping.subscribe();
            // A sender that is gone is a server that is gone.
            async move { drop(stopping.wait_for(|stopping| *stopping).await) }
        };
        let limit = max_conns_per_client.unwrap_or(proconsul_mux::CONNECTIONS_PER_CLIENT_MAX);
        let plain = self.plain.into_iter().map(|listener| (listener, &GRPC_PORT));
        let mut serving = JoinSet::new();
        for (listener, row) in plain.chain(self.tls.into_iter().map(|listener| (listener, &GRPC_TLS_PORT))) {
            let accepting = serve(listener, settings(row, limit), Arc::clone(registry), Arc::clone(routes), stop());
            serving.spawn(supervisor.guard("gRPC port", accepting));
        }
        // The port's registry lists peers by their network addresses, so the sockets share another one.
        let registry = Registry::new();
        for GrpcSocket { listener, path, row, file } in self.sockets {
            tracing::info!(path = %path.display(), tls = *row == GRPC_TLS_PORT, "gRPC over a unix socket");
            let source = move |cx: &mut Context<'_>| {
                listener.poll_accept(cx).map_ok(|(io, _)| (Transport::other(io, ()), SOCKET_PEER))
            };
            let rules = ConsulRules::new(settings(row, 0), Arc::clone(&registry), Arc::clone(routes));
            let accepting = serve_from(source, rules, Arc::clone(&registry), stop());
            serving.spawn(supervisor.guard("gRPC socket", accepting.map(|()| drop(file))));
        }
        serving
    }
}

/// Binds the unix sockets among `places`, unless the port is off.
fn bind_sockets(
    at: PortAt,
    key: &'static str,
    places: &[ListenAt],
    row: &'static Row,
) -> Result<Vec<GrpcSocket>, StartError> {
    let mut bound = Vec::new();
    for place in places.iter().filter(|_| at != PortAt::Off) {
        let ListenAt::Unix(path) = place else { continue };
        let (listener, file) = bind_unix(path, None).map_err(|source| StartError::BindGrpcSocket { key, source })?;
        bound.push(GrpcSocket { listener, path: path.clone(), row, file });
    }
    Ok(bound)
}

fn bind(at: PortAt, key: &'static str, places: &[ListenAt]) -> Result<Vec<Listener>, StartError> {
    let PortAt::At(mut port) = at else { return Ok(Vec::new()) };
    let mut bound = Vec::new();
    for place in places {
        let ListenAt::Ip(ip) = place else { continue };
        let address = SocketAddr::new(*ip, port);
        let listener =
            Listener::bind_dual_stack(address).map_err(|source| StartError::BindGrpc { key, address, source })?;
        // A port that the operating system chose is the same on every address.
        port = listener.address().port();
        bound.push(listener);
    }
    Ok(bound)
}
