//! Detects a connection's route and calls its handler.
#[cfg(feature = "tls")]
mod over_tls; // connections that begin a handshake
#[cfg(not(feature = "tls"))]
mod without_tls; // the same in a build without TLS

use std::{future::Future, sync::Arc};

use bytes::{Buf, Bytes};
use tokio::{runtime::Handle, sync::watch, task::JoinSet, time::Instant as Deadline};

#[cfg(feature = "tls")]
use super::handshake_queue::HandshakeQueue;
use super::{
    Accepted, Entry, Registry, Serve, Settings, Stream, Transport,
    accept::ClientSlot,
    application::HTTPS_REQUIRED,
    detect::{Choice, Failed, first_bytes, read_verdict},
    hold, lingering_close,
    own::OWN_ROW,
    port::RouteTable,
    registry::Registration,
};
use crate::{H2, Needs, Reason, Route, Row, Verdict, row_of_alpn, row_of_byte};

/// State shared by one listener's connections.
pub(super) struct Dispatcher<H> {
    pub(super) settings: Settings,
    pub(super) handler: H,
    pub(super) registry: Arc<Registry>,
    /// Set when the listener stops. Connections without a handler end then.
    pub(super) stopping: watch::Sender<bool>,
    #[cfg(feature = "tls")]
    handshakes: HandshakeQueue,
}

/// Resources that a connection holds until it ends.
pub(super) struct ConnectionGuard {
    /// Entry in the registry.
    pub(super) registration: Registration,
    /// Slot in the limit of the client.
    pub(super) _slot: ClientSlot,
    /// Dropped with the connection. The listener waits until all are gone.
    pub(super) _alive: watch::Receiver<()>,
}

impl ConnectionGuard {
    /// Releases the resources and records `reason`. A guard dropped without this belongs to a killed connection or a handler that
    /// panicked.
    pub(super) fn end(mut self, reason: Reason) {
        self.registration.reason = Some(reason);
    }
}

/// A connection whose route is known.
struct Routed {
    row: &'static Row,
    to: Destination,
    io: Stream,
}

enum Destination {
    Route(Route),
    /// The embedder's protocol at this position.
    Own(usize),
    /// An application's service for HTTP/1.
    Http1,
    /// No handler can serve the connection.
    Nobody,
}

impl Routed {
    /// Sends a connection where its row leads.
    fn by(row: &'static Row, io: Stream) -> Self {
        Self { row, to: row.then.route().map_or(Destination::Nobody, Destination::Route), io }
    }

    fn own(index: usize, io: Stream) -> Self {
        Self { row: &OWN_ROW, to: Destination::Own(index), io }
    }
}

/// A refused connection.
struct Refusal {
    /// Row of the route, if it is known.
    row: Option<&'static Row>,
    reason: Reason,
    detail: Option<String>,
    /// The connection, if the client can still be answered.
    io: Option<Box<Stream>>,
}

impl From<Failed> for Refusal {
    fn from(Failed { reason, detail }: Failed) -> Self {
        Self { row: None, reason, detail, io: None }
    }
}

impl<H: Serve> Dispatcher<H> {
    /// Creates the state of a listener whose accept loop runs on the current runtime.
    pub(super) fn new(settings: Settings, handler: H, registry: Arc<Registry>) -> Arc<Self> {
        for protocol in handler.own_protocols().iter().filter(|own| !own.is_available(&handler, &settings)) {
            tracing::error!(?protocol, "an own protocol is never served: TLS or a served route has its byte or name");
        }
        Arc::new(Self {
            #[cfg(feature = "tls")]
            handshakes: HandshakeQueue::new(
                &registry.reserve.as_ref().map_or_else(Handle::current, |reserve| reserve.calls.clone()),
            ),
            settings,
            handler,
            registry,
            stopping: watch::Sender::new(false),
        })
    }

    /// Serves one connection until it ends, then releases `guard`.
    ///
    /// The state of route detection is boxed, and freed once the route is found. This is no `async fn`, because that would keep
    /// its arguments twice. So an idle connection takes little more memory than its handler.
    pub(super) fn serve_connection(
        self: Arc<Self>,
        transport: Transport,
        guard: ConnectionGuard,
    ) -> impl Future<Output = ()> {
        let arriving = Box::pin(Arc::clone(&self).find_route(transport, Arc::clone(&guard.registration.entry)));
        async move {
            let reason = match arriving.await {
                Ok(accepted) => self.handler.serve(accepted).await,
                Err(reason) => reason,
            };
            guard.end(reason);
        }
    }

    /// Serves a connection from a server's address. Raft's stays on this runtime; any other moves to `calls`, or is refused if
    /// that is `None` because the connection came in on the reserve.
    pub(super) async fn serve_server(
        self: Arc<Self>,
        transport: Transport,
        guard: ConnectionGuard,
        calls: Option<Handle>,
    ) {
        let found = Arc::clone(&self).find_route(transport, Arc::clone(&guard.registration.entry)).await;
        match (found, calls) {
            (Err(reason), _) => guard.end(reason),
            (Ok(accepted), _) if accepted.route == Route::Raft => {
                guard.end(Box::pin(self.handler.serve(accepted)).await)
            }
            (Ok(_), None) => guard.end(Reason::TooManyConnections),
            (Ok(mut accepted), Some(calls)) => {
                let _works_where_it_is = accepted.io.move_to(&calls);
                // The set ends the task when an operator kills this one.
                let mut moved = JoinSet::new();
                moved.spawn_on(async move { guard.end(self.handler.serve(accepted).await) }, &calls);
                moved.join_next().await;
            }
        }
    }

    /// Finds a connection's route. Returns the reason if it ends before the handler of a route has it.
    async fn find_route(self: Arc<Self>, transport: Transport, entry: Arc<Entry>) -> Result<Accepted, Reason> {
        let entry = &entry;
        let found = tokio::select! {
            biased;
            found = self.detect(transport, entry) => found,
            () = self.stopped() => return Err(Reason::Stopped),
        };
        let Routed { row, to, mut io } = match found {
            Ok(found) => found,
            Err(refusal) => {
                if let Some(row) = refusal.row {
                    self.registry.set_route(entry, row);
                }
                return Err(Box::pin(refuse(refusal, entry)).await);
            }
        };
        self.registry.set_route(entry, row);
        match to {
            Destination::Own(index) => Err(self.handler.serve_own(index, io, Arc::clone(entry)).await),
            Destination::Http1 => Err(match self.handler.application() {
                Some(application) if io.is_tls() || !application.requires_tls() => {
                    application.serve_http1(io, Arc::clone(entry)).await
                }
                _ => {
                    Box::pin(lingering_close::close(io, HTTPS_REQUIRED.as_bytes())).await;
                    Reason::PlaintextForbidden
                }
            }),
            Destination::Route(route) if self.handler.serves(route) => {
                // An application's usual client writes a request as one segment, so deferring would only cost a system call.
                if route == Route::RpcMulti && self.handler.application().is_none() {
                    io.socket_mut().defer_acks();
                }
                Ok(Accepted { route, io, peer: entry.peer(), entry: Arc::clone(entry) })
            }
            _ => {
                let held = Box::pin(hold::hold(row, io, self.settings.detection_timeout(), entry));
                tokio::select! {
                    biased;
                    reason = held => Err(reason),
                    () = self.stopped() => Err(Reason::Stopped),
                }
            }
        }
    }

    /// Returns the routes that replace Consul's table, if the handler has any.
    pub(super) fn own_routes(&self) -> Option<&RouteTable> {
        self.handler.application()?.routes()
    }

    /// Waits until the listener stops.
    async fn stopped(&self) {
        // A dropped sender means that the listener has stopped, too.
        let mut stopping = self.stopping.subscribe();
        let _gone = stopping.wait_for(|stopping| *stopping).await;
    }

    /// Detects the route of a connection.
    async fn detect(&self, mut transport: Transport, entry: &Arc<Entry>) -> Result<Routed, Refusal> {
        match self.settings.only {
            Some(row) if row.needs == Needs::Tls => return self.enter_tls_port(row, transport, entry).await,
            Some(row) => return Ok(Routed::by(row, Stream::plain(Bytes::new(), transport, Arc::clone(entry)))),
            None => {}
        }
        let deadline = self.deadline();
        match read_verdict(&mut transport, self.posture(), self, deadline).await? {
            (Choice::Table(verdict @ (Verdict::StartTls(_) | Verdict::NativeTls)), ahead) => {
                // Boxed: the handshake's state is large, and is freed when it ends.
                Box::pin(self.start_tls(verdict, ahead, transport, deadline, entry)).await
            }
            (choice, ahead) => decided(choice, ahead, |ahead| Stream::plain(ahead, transport, Arc::clone(entry))),
        }
    }

    fn deadline(&self) -> Deadline {
        Deadline::now() + self.settings.detection_timeout()
    }
}

/// Returns the route of a verdict that needs no handshake.
fn decided(choice: Choice, mut ahead: Bytes, stream: impl FnOnce(Bytes) -> Stream) -> Result<Routed, Refusal> {
    let verdict = match choice {
        Choice::Table(verdict) => verdict,
        Choice::Http1 => return Ok(Routed { row: &OWN_ROW, to: Destination::Http1, io: stream(ahead) }),
        Choice::Recognized(index) => return Ok(Routed::own(index, stream(ahead))),
        Choice::Own(index) => return Ok(Routed::own(index, stream(ahead.split_off(1)))),
    };
    let row = match verdict {
        Verdict::Http2 => row_of_alpn(H2),
        _ => ahead.first().and_then(|byte| row_of_byte(*byte)),
    };
    match (verdict, row) {
        (Verdict::Serve(_), Some(row)) => {
            ahead.advance(1);
            Ok(Routed::by(row, stream(ahead)))
        }
        (Verdict::Http2, Some(row)) => Ok(Routed::by(row, stream(ahead))),
        (Verdict::Refuse(reason), row) => {
            let row = row.filter(|_| reason == Reason::Retired);
            Err(Refusal { row, reason, detail: first_bytes(&ahead), io: Some(Box::new(stream(Bytes::new()))) })
        }
        // Not reached: handshakes are handled by the caller, and every verdict to serve has a row.
        (_, row) => Err(Refusal { row, reason: Reason::UnknownByte, detail: first_bytes(&ahead), io: None }),
    }
}

/// Refuses a connection: answers the client if it can read that, then closes.
async fn refuse(refusal: Refusal, entry: &Entry) -> Reason {
    if let Some(detail) = refusal.detail {
        entry.note(detail);
    }
    if let Some(io) = refusal.io {
        match refusal.reason {
            Reason::Stray(stray) if stray.answer().is_some() => {
                lingering_close::close(*io, stray.answer().unwrap_or_default().as_bytes()).await;
            }
            _ if io.is_tls() => lingering_close::close(*io, &[]).await,
            _ => {}
        }
    }
    refusal.reason
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    struct Nobody;

    impl Serve for Nobody {
        fn serves(&self, _: Route) -> bool {
            true
        }

        async fn serve(&self, _: Accepted) -> Reason {
            Reason::PeerClosed
        }
    }

    #[tokio::test]
    async fn a_connection_at_rest_is_little_more_than_its_handler() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let dispatcher = Dispatcher::new(Settings::default(), Nobody, Registry::new());
        let registration = dispatcher.registry.register(address);
        let entry = Arc::clone(&registration.entry);
        let slot = ClientSlot::take(&Arc::default(), address.ip(), 0).expect("a slot");
        let guard = ConnectionGuard { registration, _slot: slot, _alive: watch::channel(()).1 };
        let (one, two) = (TcpStream::connect(address).await, TcpStream::connect(address).await);
        // The handler in this test is its argument, kept twice.
        let at_rest = size_of_val(&Arc::clone(&dispatcher).serve_connection(one.expect("a connection").into(), guard));
        let arriving = size_of_val(&dispatcher.find_route(two.expect("a connection").into(), entry));
        let at_rest = at_rest - 2 * size_of::<Accepted>();
        assert!(at_rest <= 256, "{at_rest} bytes beside the handler's own");
        assert!(arriving <= 1024, "{arriving} bytes until the route is found");
        assert!(size_of::<Entry>() <= 144, "{} bytes in the registry", size_of::<Entry>());
    }
}
