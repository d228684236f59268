//! gRPC connections of the server port, the gRPC ports and their unix sockets.
use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
};

use http::{Request, Response};
use parking_lot::Mutex;
use proconsul_admin::Proxies;
use proconsul_grpc::{Connection, ConnectionError, Handler, Reach, Surface, Surfaces, XdsRoute};
use proconsul_mux::{
    HTTP2_PREFACE, Reason, Route,
    driver::{Accepted, Entry, Serve},
};
use proconsul_netrpc::server::{
    CallDescription, CallState, Description, STREAMS_DESCRIBED_MAX, Stop, StreamDescription,
};
use proconsul_types::RequestSeq;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::body::Body;
use tracing::Instrument;

use crate::GRPC_HANDSHAKE_TIMEOUT;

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
    connections: Mutex<HashMap<u64, Arc<Connection>>>,
    stopping: AtomicBool,
    /// The xDS streams, for the admin listeners. The owner of the service keeps it alive.
    proxies: OnceLock<Weak<dyn Proxies>>,
    /// Number of connections on unix sockets and within the process since the start.
    socket_connections: AtomicU64,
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
            connections: Mutex::default(),
            stopping: AtomicBool::new(false),
            proxies: OnceLock::new(),
            socket_connections: AtomicU64::new(0),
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
        self.connections.lock().len()
    }

    /// Open gRPC connections.
    pub(crate) fn list(&self) -> Vec<Arc<Connection>> {
        self.connections.lock().values().cloned().collect()
    }

    /// Asks every connection to end, including later ones.
    pub(crate) fn stop(&self, how: Stop) {
        self.stopping.store(true, SeqCst);
        self.surfaces.iter().for_each(Surfaces::end_streams);
        for connection in self.connections.lock().values() {
            connection.stop(how);
        }
    }

    /// Describes the calls of the connection with this id; `None`: it is not a gRPC connection.
    pub(crate) fn describe(&self, id: u64) -> Option<Description> {
        let connection = self.connections.lock().get(&id).cloned()?;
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
        let Accepted { route, io, peer, entry } = accepted;
        let Some(surface) = self.surface(route) else { return Reason::NotServed };
        let guard = self.register(entry.id(), Connection::new(peer, self.reach(route, &entry)));
        let seen = Arc::clone(&entry);
        let begun = move || seen.bytes_in() >= HTTP2_PREFACE.len() as u64;
        // HTTP/2's keepalive begins only after the preface.
        let no_preface = async {
            tokio::time::sleep(GRPC_HANDSHAKE_TIMEOUT).await;
            if begun() {
                std::future::pending::<()>().await;
            }
        };
        let served = tokio::select! {
            biased;
            served = Arc::clone(&guard.connection).run(Arc::clone(surface), io, &begun) => served,
            () = no_preface, if route == Route::ExternalGrpc => {
                entry.note(format!("no HTTP/2 preface came on the gRPC port within {GRPC_HANDSHAKE_TIMEOUT:?}"));
                return Reason::PrefaceTimeout;
            }
        };
        match served {
            Ok(()) if self.stopping.load(SeqCst) => Reason::Stopped,
            Ok(()) => Reason::PeerClosed,
            Err(end) => {
                let reason = close_reason(&end);
                if !matches!(reason, Reason::PeerClosed | Reason::Stopped) {
                    entry.note(end.to_string());
                }
                reason
            }
        }
    }

    /// Serves a connection of a unix socket until it ends. `sni` is the server name of its TLS session.
    pub(crate) async fn serve_socket<IO>(&self, io: IO, sni: Option<&str>)
    where
        IO: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let unspecified = SocketAddr::from(([0, 0, 0, 0], 0));
        let connection = Connection::new(unspecified, Reach::of(sni, &self.datacenter));
        // The port's registry does not list this connection, and numbers its own from the low end.
        let guard = self.register(u64::MAX - self.socket_connections.fetch_add(1, SeqCst), connection);
        if let Err(end) = Arc::clone(&guard.connection).run(Arc::clone(&self.external), io, is_begun).await {
            tracing::debug!(%end, "a gRPC connection of a unix socket ended");
        }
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

    fn register(&self, id: u64, connection: Arc<Connection>) -> ConnectionGuard<'_> {
        self.connections.lock().insert(id, Arc::clone(&connection));
        // Read after the insert: a stop that missed this connection has set the flag before.
        if self.stopping.load(SeqCst) {
            connection.stop(Stop::Drain);
        }
        ConnectionGuard { routes: self, id, connection }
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

/// Local connections have no time limit for their preface.
fn is_begun() -> bool {
    true
}

/// Guard of a connection in the list; dropping it removes the connection.
struct ConnectionGuard<'r> {
    routes: &'r GrpcRoutes,
    id: u64,
    connection: Arc<Connection>,
}

impl Drop for ConnectionGuard<'_> {
    fn drop(&mut self) {
        self.routes.connections.lock().remove(&self.id);
    }
}

/// Maps the end of a connection to the reason that the port reports.
fn close_reason(error: &ConnectionError) -> Reason {
    match error {
        ConnectionError::Stopped => Reason::Stopped,
        ConnectionError::TooManyPings => Reason::Http2Pings,
        ConnectionError::KeepaliveTimeout => Reason::Http2Keepalive,
        ConnectionError::Io(error) if error.kind() == io::ErrorKind::UnexpectedEof => Reason::PeerClosed,
        ConnectionError::Io(_) => Reason::Reset,
        _ => Reason::Http2Violation,
    }
}
