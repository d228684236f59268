//! gRPC connections of the server port, the gRPC ports and their unix sockets.
use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use http::{Request, Response};
use proconsul_admin::Proxies;
use proconsul_connections::{GRPC_HANDSHAKE_TIMEOUT, OpenConnections, serve_grpc};
use proconsul_grpc::{Connection, Handler, Reach, Surface, SurfaceExt as _, Surfaces, XdsRoute};
use proconsul_mux::{
    Reason, Route,
    driver::{Accepted, Entry, Serve},
};
use proconsul_netrpc::{
    internal::{CallDescription, CallState, Description, STREAMS_DESCRIBED_MAX, StreamDescription},
    server::Stop,
};
use proconsul_types::RequestSeq;
use tonic::body::Body;
use tracing::Instrument;

/// Stands for the address of a peer on a unix socket.
pub(crate) const SOCKET_PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// Serves gRPC connections and lists them.
pub(crate) struct GrpcRoutes {
    /// Services of the gRPC ports.
    external: Arc<Surface>,
    /// The place of xDS in `external`.
    xds: XdsRoute,
    /// All services of a server; `None`: the node is a client agent.
    surfaces: Option<Surfaces>,
    /// Datacenter of the node.
    datacenter: Box<str>,
    /// Connections by their id in the port's registry.
    connections: OpenConnections<Connection>,
    /// The xDS streams, for the admin listeners. The owner of the service keeps it alive.
    proxies: OnceLock<Weak<dyn Proxies>>,
}

impl GrpcRoutes {
    pub(crate) fn new(surfaces: Surfaces, datacenter: &str) -> Self {
        let routes = Self::of_client(Arc::clone(&surfaces.external), surfaces.xds().clone(), datacenter);
        Self { surfaces: Some(surfaces), ..routes }
    }

    /// Creates the routes of a client agent, which has the gRPC ports only.
    pub(crate) fn of_client(external: Arc<Surface>, xds: XdsRoute, datacenter: &str) -> Self {
        Self {
            external,
            xds,
            surfaces: None,
            datacenter: datacenter.into(),
            connections: OpenConnections::default(),
            proxies: OnceLock::new(),
        }
    }

    /// Serves xDS with `service` for as long as the service exists.
    pub(crate) fn serve_xds<S: Handler + Proxies>(&self, service: &Arc<S>) {
        let service: Weak<S> = Arc::downgrade(service);
        self.xds.serve(service.clone());
        self.proxies.get_or_init(|| service);
    }

    /// The xDS streams; `None`: xDS is not served.
    pub(crate) fn proxies(&self) -> Option<Arc<dyn Proxies>> {
        self.proxies.get()?.upgrade()
    }

    /// Returns true if the route carries gRPC.
    pub(crate) const fn carries(route: Route) -> bool {
        matches!(route, Route::InternalGrpc | Route::ExternalGrpc | Route::RaftForwarding)
    }

    /// Number of open gRPC connections.
    pub(crate) fn connections(&self) -> usize {
        self.connections.count()
    }

    /// Open gRPC connections.
    pub(crate) fn list(&self) -> Vec<Arc<Connection>> {
        self.connections.list()
    }

    /// Asks every connection to end, including later ones.
    pub(crate) fn stop(&self, how: Stop) {
        self.surfaces.iter().for_each(Surfaces::end_streams);
        self.connections.stop(how);
    }

    /// Describes the calls of the connection with this id; `None`: it is not a gRPC connection.
    pub(crate) fn describe(&self, id: u64) -> Option<Description> {
        let connection = self.connections.get(id)?;
        let calls = connection.calls();
        let (begun, refused) = connection.counts();
        let stream = |call: &proconsul_grpc::CallDescription| StreamDescription {
            id: None,
            calls: 1,
            errors: 0,
            current: Some(CallDescription {
                method: call.row.row.name,
                seq: RequestSeq(0),
                age: call.age,
                state: if call.streams { CallState::Parked } else { CallState::Running },
            }),
            receiving: false,
            put_off: false,
        };
        Some(Description {
            calls: begun,
            errors: refused,
            streams_total: calls.len(),
            streams: calls.iter().take(STREAMS_DESCRIBED_MAX).map(stream).collect(),
            ..Description::default()
        })
    }

    fn surface(&self, route: Route) -> Option<&Arc<Surface>> {
        match route {
            Route::InternalGrpc => Some(&self.surfaces.as_ref()?.internal),
            Route::ExternalGrpc => Some(&self.external),
            Route::RaftForwarding => Some(&self.surfaces.as_ref()?.raft_forwarding),
            _ => None,
        }
    }

    /// Methods that a connection may call. The server port does not restrict them: it asks for certificates instead.
    fn reach(&self, route: Route, entry: &Entry) -> Reach {
        match route {
            Route::ExternalGrpc => Reach::of(entry.tls().and_then(|tls| tls.sni.as_deref()), &self.datacenter),
            _ => Reach::All,
        }
    }

    /// Serves a connection until it ends.
    pub(crate) async fn serve_accepted(&self, accepted: Accepted) -> Reason {
        let Some(surface) = self.surface(accepted.route) else { return Reason::NotServed };
        let reach = self.reach(accepted.route, &accepted.entry);
        let id = accepted.entry.id();
        let (id, preface_timeout) = match accepted.route {
            // Unix sockets have a registry of their own, so they count from the high end. Their preface has no limit.
            _ if accepted.peer == SOCKET_PEER => (u64::MAX - id, Duration::ZERO),
            Route::ExternalGrpc => (id, GRPC_HANDSHAKE_TIMEOUT),
            _ => (id, Duration::ZERO),
        };
        serve_grpc(&self.connections, surface, reach, id, accepted, preface_timeout).await
    }

    /// Serves a unary call within the process, on behalf of the client at `peer`.
    pub(crate) async fn call_locally(
        &self,
        request: Request<Body>,
        peer: SocketAddr,
        is_internal: bool,
    ) -> Response<Body> {
        let (surface, reach) = match self.surface(Route::InternalGrpc).filter(|_| is_internal) {
            Some(internal) => (internal, Reach::All),
            None => (&self.external, Reach::of(None, &self.datacenter)),
        };
        surface.call_locally(request, peer, reach).await
    }
}

impl Serve for GrpcRoutes {
    fn serves(&self, route: Route) -> bool {
        self.surface(route).is_some()
    }

    fn serve(&self, accepted: Accepted) -> impl Future<Output = Reason> + Send {
        let span = tracing::debug_span!("conn", peer = %accepted.peer, route = accepted.entry.label());
        Box::pin(self.serve_accepted(accepted)).instrument(span)
    }
}
