//! Hands each connection of a server to the code that serves its protocol. Connections come from a listener, or are created in memory.
//!
//! A connection's *route* is the protocol that was detected from its first bytes or its ALPN name.
use std::{
    future::Future,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::{
    FutureExt,
    future::{BoxFuture, Either},
};
use proconsul_budget::standby;
use proconsul_connections::{OpenConnections, record_end};
#[cfg(feature = "grpc")]
use proconsul_grpc_server::internal::ConnectionExt as _;
use proconsul_mux::{
    Posture, Reason, Route,
    driver::{Accepted, Entry, OwnProtocol, ServingOwn, Settings, Stream},
    internal::{Admission, Admit, Choice, Multiplexed, MultiplexedConnections, PortRules, begins_http1, row_of_alpn},
};
use proconsul_netrpc::{internal::ConnectionExt as _, server::Connection};
use proconsul_types::Stop;
use tokio::{io::DuplexStream, sync::watch, task::JoinHandle};

use super::{
    OwnConnection,
    caller::PeerOrigin,
    drain::{DrainSignal, OWN_PROTOCOL_DRAIN_TIME},
    guard::{ConnectionGuard, Guard},
    listener::unix_peer_of,
    netrpc::NetRpc,
};
use crate::context::Caller;

#[cfg(feature = "tls")]
pub(super) type ServerTls = crate::certificates::ServerTls;
#[cfg(not(feature = "tls"))]
pub(super) type ServerTls = std::convert::Infallible;

/// The buffer size of an in-memory connection, in each direction.
const PIPE_BYTES: usize = 64 * 1024;

/// A sentinel that stands for HTTP/1 where an index into the server's list of custom protocols is expected. No real index can collide with
/// it.
const HTTP1: usize = usize::MAX;

/// The response to any HTTP/1 request if the server was compiled without the feature `grpc`.
#[cfg(not(feature = "grpc"))]
const HTTP1_NOT_SERVED: &str = "HTTP/1.1 400 Bad Request\r\n\
    Content-Type: text/plain; charset=utf-8\r\n\
    Connection: close\r\n\
    \r\n\
    This is an RPC port. To serve HTTP/1 here, the server has to call `ServerBuilder::http`.\n";

type OwnHandler = Box<dyn Fn(OwnConnection) -> BoxFuture<'static, io::Result<()>> + Send + Sync>;

/// A protocol that the user serves on the main listener.
pub(super) struct CustomProtocol {
    pub(super) protocol: OwnProtocol,
    pub(super) handler: OwnHandler,
    /// Only connections with the certificate of a server are admitted.
    #[cfg(feature = "tls")]
    pub(super) is_for_peers: bool,
}

/// Returns what a listener accepts as the first bytes of a connection.
pub(super) fn posture(has_tls: bool) -> Posture {
    Posture { inside_tls: false, native_tls: has_tls, require_tls: has_tls, http2_preface: true }
}

/// Returns true if this crate's server supports `route`, one of the protocols that Consul multiplexes on its RPC port.
/// [`Route::RpcInsecure`] is not supported, because its callers have no certificate.
pub(super) fn serves(route: Route) -> bool {
    matches!(route, Route::RpcSingle | Route::RpcMulti)
        || (cfg!(feature = "grpc") && matches!(route, Route::InternalGrpc | Route::ExternalGrpc))
}

/// The state that all connections of a server share: the services of each protocol, the open connections, the limits and the stop signal.
pub(crate) struct Port {
    pub(super) netrpc: NetRpc,
    /// True if the user has configured the net/rpc keepalive. Only then does the keepalive also apply to connections that are passed to
    /// `Server::serve_connection`.
    pub(super) has_explicit_keepalive: bool,
    /// The open net/rpc connections.
    pub(super) open: OpenConnections<Connection>,
    /// A signal for each open HTTP/1 or custom-protocol connection, which asks that connection to drain.
    pub(super) drain_signals: OpenConnections<DrainSignal>,
    #[cfg(feature = "grpc")]
    pub(super) grpc: super::grpc::Grpc,
    pub(super) admission: Admission,
    /// The time in which a client has to finish its handshake and select a protocol. Zero disables the timeout.
    pub(super) handshake_timeout: Duration,
    pub(super) tls: Option<ServerTls>,
    /// True if the builder was given certificates. An in-memory server does not load them, so this can be true while `tls` is `None`.
    pub(super) requires_tls: bool,
    /// The guards that authorize each call, in the order in which they are checked.
    pub(super) guards: Vec<Arc<dyn Guard>>,
    pub(super) custom_protocols: Vec<CustomProtocol>,
    pub(super) stop: watch::Sender<Stop>,
    /// Each task of the server holds a receiver of this channel, so the channel closes when all tasks have finished.
    pub(super) tasks: watch::Sender<()>,
    /// Counts the connections that did not come from a listener, in order to give each of them a unique ID.
    pub(super) joined: AtomicU64,
}

impl Port {
    pub(super) fn stop(&self, how: Stop) {
        // Notify net/rpc connections before `self.stop` wakes the blocking queries. A client then learns of the shutdown before its
        // blocking query returns.
        self.open.stop(how);
        self.stop.send_replace(how);
        // Notify gRPC connections last. `self.stop` changes the health status to `NOT_SERVING`, and a health watch must be able to send
        // that status before its connection closes the stream.
        #[cfg(feature = "grpc")]
        self.grpc.open.stop(how);
    }

    pub(super) fn caller(&self, entry: &Arc<Entry>, io: &mut Stream) -> Caller {
        let origin = unix_peer_of(io).map(|peer| PeerOrigin { address: None, unix_peer: Some(peer) });
        Caller::new(Some(Arc::clone(entry)), self.stop.subscribe(), self.guard_for(Some(io)), origin)
    }

    pub(super) fn guard_for(&self, io: Option<&Stream>) -> Option<Arc<ConnectionGuard>> {
        (!self.guards.is_empty()).then(|| ConnectionGuard::new(&self.guards, io))
    }

    /// Returns a future that completes once the server's stop level is `how` or more urgent. `Stop::Now` is more urgent than `Stop::Drain`.
    pub(super) fn asked_to_stop(&self, how: Stop) -> impl Future<Output = ()> + Send + use<> {
        let mut stop = self.stop.subscribe();
        async move { drop(stop.wait_for(|stop| *stop as u8 >= how as u8).await) }
    }

    /// Spawns a task, and tracks it so that [`ended`](Self::ended) waits for the task to finish.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let running = self.tasks.subscribe();
        standby::spawn(task.map(move |()| drop(running)));
    }

    pub(super) async fn ended(&self) {
        self.tasks.closed().await;
    }

    /// Opens an in-memory connection to this server for the protocol `route`, and returns the client's end.
    pub(crate) fn join(self: &Arc<Self>, route: Route) -> io::Result<DuplexStream> {
        if self.open.is_stopping() {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let (near, far) = tokio::io::duplex(PIPE_BYTES);
        // IDs of connections from listeners count upwards, so count down from the maximum to avoid collisions.
        let id = u64::MAX - self.joined.fetch_add(1, Relaxed);
        let caller = Caller::new(None, self.stop.subscribe(), self.guard_for(None), None);
        let port = Arc::clone(self);
        match route {
            Route::RpcMulti => self.spawn(async move {
                let connection = port.open.register(id, Connection::new(caller.address()));
                let ended = port.netrpc.server_for(caller).session(far, Arc::clone(&connection)).await;
                tracing::debug!(?ended, "a connection in memory has ended");
            }),
            #[cfg(feature = "grpc")]
            Route::InternalGrpc => self.spawn(async move {
                let connection = port.grpc.open.register(
                    id,
                    proconsul_grpc_server::Connection::new(
                        caller.address(),
                        super::grpc::ConnectInfo::in_memory(caller),
                    ),
                );
                let ended = Arc::clone(&connection).run(Arc::clone(&port.grpc.internal), far, || true).await;
                tracing::debug!(?ended, "a connection in memory has ended");
            }),
            _ => return Err(io::ErrorKind::Unsupported.into()),
        }
        Ok(near)
    }

    /// Serves a connection that does not use yamux: either gRPC, or net/rpc without multiplexing.
    async fn serve_rare(&self, mut accepted: Accepted) -> Reason {
        let caller = self.caller(&accepted.entry, &mut accepted.io);
        #[cfg(feature = "grpc")]
        if accepted.route != Route::RpcSingle {
            let surface = if accepted.route == Route::ExternalGrpc { &self.grpc.external } else { &self.grpc.internal };
            let info = super::grpc::ConnectInfo::of(&self.grpc, caller, &mut accepted.io);
            return proconsul_connections::serve_grpc(
                &self.grpc.open,
                surface,
                info,
                accepted.entry.id(),
                accepted,
                self.handshake_timeout,
            )
            .await;
        }
        let Accepted { io, peer, entry, .. } = accepted;
        let connection = self.open.register(entry.id(), Connection::new(peer));
        let ended = self.netrpc.server_for(caller).single(io, Arc::clone(&connection)).await;
        record_end(&connection, ended, &entry)
    }

    /// Runs the handler of the custom protocol at `index` until the handler returns, a guard denies the connection, the server closes all
    /// connections, or the connection's drain time expires.
    fn serve_own(&self, index: usize, mut io: Stream, entry: Arc<Entry>) -> ServingOwn<'_> {
        Box::pin(async move {
            let Some(custom) = self.custom_protocols.get(index) else { return Reason::NotServed };
            #[cfg(feature = "tls")]
            if custom.is_for_peers && !self.tls.as_ref().is_some_and(|tls| tls.is_peer(&entry)) {
                entry.note(format!(
                    "{:?} is only for servers, and the client's certificate lacks their name",
                    custom.protocol
                ));
                return Reason::NotAServer;
            }
            let caller = self.caller(&entry, &mut io);
            let guard = caller.guard().cloned();
            let drain = self.drain_signals.register(entry.id(), DrainSignal::new());
            let result = tokio::select! {
                biased;
                Some(denied) = async { Some(guard?.revoked(None).await) } => Err(io::Error::other(denied)),
                () = self.asked_to_stop(Stop::Now) => return Reason::Stopped,
                () = drain.asked().then(|()| tokio::time::sleep(OWN_PROTOCOL_DRAIN_TIME)) => return Reason::Stopped,
                // The async block defers the call of `handler` until this branch is polled. The guard's branch is polled first, so the
                // handler is never called for a denied connection.
                result = async { (custom.handler)(OwnConnection { io, caller }).await } => result,
            };
            result.map(|()| Reason::PeerClosed).unwrap_or_else(|error| {
                entry.note(error.to_string());
                Reason::Reset
            })
        })
    }

    #[cfg(feature = "grpc")]
    fn serve_http1(&self, io: Stream, entry: Arc<Entry>) -> ServingOwn<'_> {
        Box::pin(super::grpc::serve_http1(self, io, entry))
    }

    #[cfg(not(feature = "grpc"))]
    fn serve_http1(&self, io: Stream, entry: Arc<Entry>) -> ServingOwn<'_> {
        entry.note("the client speaks HTTP/1, which needs `ServerBuilder::http`");
        Box::pin(proconsul_mux::internal::close_lingering(io, HTTP1_NOT_SERVED.as_bytes()).map(|()| Reason::NotServed))
    }
}

impl MultiplexedConnections for Port {
    fn find(&self, entry: &Entry) -> Option<Box<dyn Multiplexed>> {
        match entry.row()?.then.route()? {
            Route::RpcMulti => Some(Box::new(MultiplexedAdapter(self.open.get(entry.id())?))),
            #[cfg(feature = "grpc")]
            Route::InternalGrpc | Route::ExternalGrpc => {
                Some(Box::new(MultiplexedAdapter(self.grpc.open.get(entry.id())?)))
            }
            _ => None,
        }
    }
}

/// Adapts a connection to the trait `Multiplexed`, through which admission control closes unused connections to make room for new ones.
struct MultiplexedAdapter<C>(Arc<C>);

impl Multiplexed for MultiplexedAdapter<Connection> {
    fn is_used(&self) -> bool {
        self.0.is_used()
    }

    fn close_if_unused(&self) {
        self.0.close_if_unused();
    }
}

#[cfg(feature = "grpc")]
impl Multiplexed for MultiplexedAdapter<proconsul_grpc_server::Connection> {
    fn is_used(&self) -> bool {
        self.0.is_used()
    }

    fn close_if_unused(&self) {
        self.0.close_if_unused();
    }
}

/// Tells the accept loop of one listener how to admit connections, detect their protocols, and serve them.
pub(super) struct ListenerRules {
    pub(super) port: Arc<Port>,
    pub(super) settings: Settings,
}

impl PortRules for ListenerRules {
    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn admission(&self) -> &impl Admit {
        &self.port.admission
    }

    fn spawn(&self, connection: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        standby::spawn(connection)
    }

    fn posture(&self) -> Posture {
        posture(self.port.tls.is_some())
    }

    fn by_first_bytes(&self, ahead: &[u8], on: Posture) -> Option<Choice> {
        let first = OwnProtocol::TypeByte(*ahead.first()?);
        if let Some(index) = self.port.custom_protocols.iter().position(|custom| custom.protocol == first) {
            return Some(Choice::TypeByte(index));
        }
        if begins_http1(ahead)? { Some(Choice::Http1(HTTP1)) } else { Choice::by_table(ahead, on) }
    }

    #[cfg(feature = "grpc")]
    fn by_silence(&self) -> Option<Choice> {
        self.port.grpc.plain_http.is_some().then_some(Choice::Http1(HTTP1))
    }

    /// Selects a protocol by the negotiated ALPN name, and returns `None` to let the first bytes inside TLS decide.
    ///
    /// HTTP/1 is always detected by its first bytes, because the ALPN table has no entry for it and many HTTP/1 clients do not use ALPN.
    fn by_alpn(&self, agreed: Option<&str>) -> Option<Choice> {
        let is_agreed = |it: &CustomProtocol| matches!(it.protocol, OwnProtocol::Alpn(name) if Some(name) == agreed);
        match self.port.custom_protocols.iter().position(is_agreed) {
            Some(index) => Some(Choice::Own(index)),
            None => row_of_alpn(agreed?).map(Choice::Row),
        }
    }

    #[cfg(feature = "tls")]
    fn tls_config(&self, how: proconsul_tls::Incoming) -> Option<Arc<crate::rustls::ServerConfig>> {
        self.port.tls.as_ref()?.config(how)
    }

    fn serves(&self, route: Route) -> bool {
        serves(route)
    }

    /// Serves a connection until it closes.
    ///
    /// Every idle connection keeps the returned future in memory, so the future must be small. An `async fn` would store its argument
    /// twice, which is why this is a plain function. For the same reason, the futures of protocols other than yamux are boxed.
    fn serve(&self, accepted: Accepted) -> impl Future<Output = Reason> + Send {
        let port = &*self.port;
        if accepted.route != Route::RpcMulti {
            return Either::Left(port.serve_rare(accepted).boxed());
        }
        let Accepted { mut io, peer, entry, .. } = accepted;
        let connection = port.open.register(entry.id(), Connection::new(peer));
        let session = port.netrpc.server_for(port.caller(&entry, &mut io)).session(io, Arc::clone(&connection));
        Either::Right(session.map(move |ended| record_end(&connection, ended, &entry)))
    }

    fn serve_own(&self, index: usize, io: Stream, entry: Arc<Entry>) -> ServingOwn<'_> {
        if index == HTTP1 { self.port.serve_http1(io, entry) } else { self.port.serve_own(index, io, entry) }
    }
}
