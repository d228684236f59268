//! Detects a connection's route and calls its handler.
use std::{future::Future, sync::Arc};

use bytes::{Buf, Bytes};
use proconsul_tls::{Incoming, Tls};
use tokio::{net::TcpStream, runtime::Handle, sync::watch, task::JoinSet, time::Instant as Deadline};
use tokio_rustls::rustls::ServerConfig;

use super::{
    Accepted, Entry, Registry, Serve, Settings, Stream,
    accept::ClientSlot,
    detect::{first_bytes, read_verdict},
    handshake_queue::HandshakeQueue,
    hold, lingering_close,
    registry::Registration,
    tls::{Established, Failed, Handshake},
};
use crate::{H2, Needs, Posture, Reason, Route, Row, TlsPolicy, Verdict, by_alpn, row_of_alpn, row_of_byte};

/// State shared by one listener's connections.
pub(super) struct Dispatcher<H> {
    pub(super) settings: Settings,
    pub(super) handler: H,
    pub(super) registry: Arc<Registry>,
    /// Set when the listener stops. Connections without a handler end then.
    pub(super) stopping: watch::Sender<bool>,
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
    /// Route for the handler; `None` if no handler can serve the connection.
    route: Option<Route>,
    io: Stream,
}

/// Start of a TLS handshake.
#[derive(Clone, Copy)]
enum TlsStart {
    /// Byte 3.
    TypeByte,
    /// Byte 7, with its row.
    Insecure(&'static Row),
    /// A ClientHello.
    Alpn,
}

impl TlsStart {
    fn incoming(self) -> Incoming {
        match self {
            Self::TypeByte => Incoming::TypeByte,
            Self::Insecure(_) => Incoming::Insecure,
            Self::Alpn => Incoming::Alpn,
        }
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
        let calls = registry.reserve.as_ref().map_or_else(Handle::current, |reserve| reserve.calls.clone());
        let (stopping, handshakes) = (watch::Sender::new(false), HandshakeQueue::new(&calls));
        Arc::new(Self { settings, handler, registry, stopping, handshakes })
    }

    /// Serves one connection until it ends, then releases `guard`.
    ///
    /// The state of route detection is boxed, and freed once the route is found. This is no `async fn`, because that would keep
    /// its arguments twice. So an idle connection takes little more memory than its handler.
    pub(super) fn serve_connection(
        self: Arc<Self>,
        tcp: TcpStream,
        guard: ConnectionGuard,
    ) -> impl Future<Output = ()> {
        let arriving = Box::pin(Arc::clone(&self).find_route(tcp, Arc::clone(&guard.registration.entry)));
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
    pub(super) async fn serve_server(self: Arc<Self>, tcp: TcpStream, guard: ConnectionGuard, calls: Option<Handle>) {
        let found = Arc::clone(&self).find_route(tcp, Arc::clone(&guard.registration.entry)).await;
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

    /// Finds a connection's route. Returns the reason if it ends before a handler has it.
    async fn find_route(self: Arc<Self>, tcp: TcpStream, entry: Arc<Entry>) -> Result<Accepted, Reason> {
        let entry = &entry;
        let found = tokio::select! {
            biased;
            found = self.detect(tcp, entry) => found,
            () = self.stopped() => return Err(Reason::Stopped),
        };
        let Routed { row, route, mut io } = match found {
            Ok(found) => found,
            Err(refusal) => {
                if let Some(row) = refusal.row {
                    self.registry.set_route(entry, row);
                }
                return Err(Box::pin(refuse(refusal, entry)).await);
            }
        };
        self.registry.set_route(entry, row);
        match route {
            Some(route) if self.handler.serves(route) => {
                if route == Route::RpcMulti {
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

    /// Waits until the listener stops.
    async fn stopped(&self) {
        // A dropped sender means that the listener has stopped, too.
        let mut stopping = self.stopping.subscribe();
        let _gone = stopping.wait_for(|stopping| *stopping).await;
    }

    /// Returns the facts that hold for every connection before its first byte, with the current certificates.
    fn posture(&self) -> Posture {
        let tls = self.settings.tls.as_ref();
        Posture {
            inside_tls: false,
            native_tls: tls.is_some_and(Tls::mutual_tls_capable),
            require_tls: tls.is_some_and(Tls::verify_incoming),
            http2_preface: self.settings.http2_preface,
        }
    }

    /// Detects the route of a connection. The timeouts are Consul's: one covers the first byte and a ClientHello that begins with
    /// it; after byte 3 a new one covers the handshake and the byte inside.
    async fn detect(&self, mut tcp: TcpStream, entry: &Arc<Entry>) -> Result<Routed, Refusal> {
        if let Some(row) = self.settings.only {
            return self.enter_port(row, tcp, entry).await;
        }
        let deadline = self.deadline();
        let (verdict, mut ahead) = read_verdict(&mut tcp, self.posture(), deadline).await?;
        let row = ahead.first().and_then(|byte| row_of_byte(*byte));
        let (start, deadline) = match (verdict, row) {
            (Verdict::StartTls(TlsPolicy::Verify), _) => (TlsStart::TypeByte, self.deadline()),
            (Verdict::StartTls(TlsPolicy::Insecure), Some(row)) => (TlsStart::Insecure(row), self.deadline()),
            (Verdict::NativeTls, _) => (TlsStart::Alpn, deadline),
            _ => return decided(verdict, ahead, |ahead| Stream::plain(ahead, tcp, Arc::clone(entry))),
        };
        if row.is_some() {
            ahead.advance(1);
        }
        let Some(config) = self.settings.tls.as_ref().and_then(|tls| tls.incoming(start.incoming())) else {
            let io = Stream::plain(ahead, tcp, Arc::clone(entry));
            return match row {
                Some(row) => Ok(Routed { row, route: None, io }),
                // The certificate was removed since the verdict.
                None => Err(Refusal { row, reason: Reason::NoCertificate, detail: None, io: Some(Box::new(io)) }),
            };
        };
        // Boxed: the handshake's state is large, and is freed when it ends.
        Box::pin(self.over_tls(start, config, ahead, tcp, deadline, entry)).await
    }

    /// Handles a port with one route. No byte chooses a route, and the row decides whether the port speaks TLS.
    async fn enter_port(&self, row: &'static Row, tcp: TcpStream, entry: &Arc<Entry>) -> Result<Routed, Refusal> {
        let route = row.then.route();
        if row.needs != Needs::Tls {
            return Ok(Routed { row, route, io: Stream::plain(Bytes::new(), tcp, Arc::clone(entry)) });
        }
        let Some((config, all)) = self.settings.tls.as_ref().and_then(|tls| Some((tls.incoming(Incoming::Grpc)?, tls)))
        else {
            return Err(Refusal { row: Some(row), reason: Reason::NoCertificate, detail: None, io: None });
        };
        let Established { io, facts, .. } =
            Box::pin(self.handshake(tcp, Bytes::new(), self.deadline(), entry).accept_any_name(config, all)).await?;
        entry.set_tls(facts);
        Ok(Routed { row, route, io: Stream::tls(Bytes::new(), io, Arc::clone(entry)) })
    }

    async fn over_tls(
        &self,
        start: TlsStart,
        config: Arc<ServerConfig>,
        ahead: Bytes,
        tcp: TcpStream,
        deadline: Deadline,
        entry: &Arc<Entry>,
    ) -> Result<Routed, Refusal> {
        let Established { mut io, facts, deadline } =
            self.handshake(tcp, ahead, deadline, entry).accept(config).await?;
        let name = facts.alpn;
        entry.set_tls(facts);
        let stream = |ahead, io| Stream::tls(ahead, io, Arc::clone(entry));
        let found = match start {
            TlsStart::TypeByte => {
                let on = Posture { inside_tls: true, ..self.posture() };
                let (verdict, ahead) = read_verdict(&mut io, on, deadline).await?;
                decided(verdict, ahead, |ahead| stream(ahead, io))?
            }
            TlsStart::Insecure(row) => Routed { row, route: row.then.route(), io: stream(Bytes::new(), io) },
            TlsStart::Alpn => {
                let (row, io) = (name.and_then(row_of_alpn), stream(Bytes::new(), io));
                match (row, by_alpn(name.unwrap_or_default())) {
                    (Some(row), Verdict::Serve(route)) => Routed { row, route: Some(route), io },
                    (row, Verdict::Refuse(reason)) => {
                        return Err(Refusal { row, reason, detail: None, io: Some(Box::new(io)) });
                    }
                    (row, _) => {
                        return Err(Refusal { row, reason: Reason::NoAlpn, detail: None, io: Some(Box::new(io)) });
                    }
                }
            }
        };
        self.authorize(found)
    }

    /// Prepares a handshake. Servers never wait behind clients, so that a flood of handshakes cannot delay Raft.
    fn handshake(&self, tcp: TcpStream, ahead: Bytes, deadline: Deadline, entry: &Entry) -> Handshake<'_> {
        let is_server = self.registry.reserve.as_ref().is_some_and(|reserve| reserve.is_server(entry.peer().ip()));
        Handshake::new(tcp, ahead, deadline, (!is_server).then_some(&self.handshakes))
    }

    /// Checks that the client may use the route: some are for servers only, if the configuration says so.
    fn authorize(&self, found: Routed) -> Result<Routed, Refusal> {
        if found.row.needs != Needs::ServerCertificate {
            return Ok(found);
        }
        let tls = self.settings.tls.as_ref();
        match tls.and_then(|tls| tls.authorize_server(found.io.peer_certificates()).err()) {
            None => Ok(found),
            Some(why) => Err(Refusal {
                row: Some(found.row),
                reason: Reason::NotAServer,
                detail: Some(why.to_string()),
                io: Some(Box::new(found.io)),
            }),
        }
    }

    fn deadline(&self) -> Deadline {
        Deadline::now() + self.settings.detection_timeout()
    }
}

/// Returns the route of a verdict that needs no handshake.
fn decided(verdict: Verdict, mut ahead: Bytes, stream: impl FnOnce(Bytes) -> Stream) -> Result<Routed, Refusal> {
    let row = match verdict {
        Verdict::Http2 => row_of_alpn(H2),
        _ => ahead.first().and_then(|byte| row_of_byte(*byte)),
    };
    match (verdict, row) {
        (Verdict::Serve(route), Some(row)) => {
            ahead.advance(1);
            Ok(Routed { row, route: Some(route), io: stream(ahead) })
        }
        (Verdict::Http2, Some(row)) => Ok(Routed { row, route: row.then.route(), io: stream(ahead) }),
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
    use tokio::net::TcpListener;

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
        let at_rest = size_of_val(&Arc::clone(&dispatcher).serve_connection(one.expect("a connection"), guard));
        let arriving = size_of_val(&dispatcher.find_route(two.expect("a connection"), entry));
        let at_rest = at_rest - 2 * size_of::<Accepted>();
        assert!(at_rest <= 256, "{at_rest} bytes beside the handler's own");
        assert!(arriving <= 1024, "{arriving} bytes until the route is found");
        assert!(size_of::<Entry>() <= 144, "{} bytes in the registry", size_of::<Entry>());
    }
}
