//! Detects which protocol an accepted connection carries, such as Raft, net/rpc or gRPC, and calls that protocol's handler.
#[cfg(feature = "tls")]
mod over_tls; // detects the route of a connection that starts a TLS handshake

use std::{future::Future, sync::Arc};

use bytes::Bytes;
use proconsul_types::internal::metric;
use tokio::{runtime::Handle, sync::watch, task::JoinSet, time::Instant as Deadline};

#[cfg(feature = "tls")]
use super::handshake_queue::HandshakeQueue;
use super::{
    Accepted, Entry, Registry, Stream,
    accept::ClientSlot,
    admission::{Admitted, Placement},
    detect::{Choice, Failed, read_choice},
    hold, lingering_close,
    own::OWN_ROW,
    registry::Registration,
    rules::PortRules,
    transport::Transport,
};
use crate::{Needs, Reason, Route, Row, Then};

/// The response to a plaintext HTTP/1 request on a port that requires TLS.
const HTTPS_REQUIRED: &str = "HTTP/1.1 400 Bad Request\r\n\
    Content-Type: text/plain; charset=utf-8\r\n\
    Connection: close\r\n\
    \r\n\
    This port requires TLS: use https://.\n";

/// State shared by one listener's connections.
pub(super) struct Dispatcher<R> {
    pub(super) rules: R,
    pub(super) registry: Arc<Registry>,
    /// Set to true when the listener stops. That closes the connections that have not reached a handler.
    pub(super) stopping: watch::Sender<bool>,
    accepted_total: metrics::Counter,
    #[cfg(feature = "tls")]
    handshakes: HandshakeQueue,
}

/// Resources that a connection holds until it ends.
struct ConnectionGuard {
    /// The connection's slot in its client's connection limit. This field is dropped first, so the slot is already free when the
    /// connection disappears from the registry.
    _slot: ClientSlot,
    /// Keeps the connection listed in the registry of open connections.
    registration: Registration,
    /// During shutdown, the accept loop waits until every connection has dropped this receiver.
    _alive: watch::Receiver<()>,
}

impl ConnectionGuard {
    /// Releases the resources, and records `reason` as the cause of the close. If the guard is dropped without this call, as after a
    /// kill or a panic, the registry infers the reason.
    fn end(mut self, reason: Reason) {
        self.registration.reason = Some(reason);
    }
}

impl<R: PortRules> Dispatcher<R> {
    /// Creates the state of a listener whose accept loop runs on the current runtime.
    pub(super) fn new(rules: R, registry: Arc<Registry>) -> Arc<Self> {
        Arc::new(Self {
            #[cfg(feature = "tls")]
            handshakes: HandshakeQueue::new(
                &registry.reserve.as_ref().map_or_else(Handle::current, |reserve| reserve.calls.clone()),
            ),
            // As in Consul, this counter covers only the server port. The gRPC server counts the connections on the gRPC ports.
            accepted_total: match rules.settings().only {
                None => metrics::counter!(metric::RPC_ACCEPT_CONN.name),
                Some(_) => metrics::Counter::noop(),
            },
            rules,
            registry,
            stopping: watch::Sender::new(false),
        })
    }

    /// Spawns the task of a connection, which holds `alive` until it ends.
    pub(super) fn start(self: &Arc<Self>, admitted: Admitted, alive: watch::Receiver<()>) {
        self.accepted_total.increment(1);
        let Admitted { io, slot, registration, placement } = admitted;
        let entry = Arc::clone(&registration.entry);
        let guard = ConnectionGuard { registration, _slot: slot, _alive: alive };
        let task = match placement {
            Placement::Client => self.rules.spawn(Arc::clone(self).serve_connection(io, guard)),
            Placement::Server { calls } => {
                let Ok(io) = io.register_again() else { return guard.end(Reason::Reset) };
                tokio::spawn(Arc::clone(self).serve_server(io, guard, calls))
            }
        };
        entry.set_task(task.abort_handle());
    }

    /// Serves one connection until it ends, then releases `guard`.
    ///
    /// The future that detects the route is boxed, so its memory is freed once the route is known. This function is not an `async fn`,
    /// because such a future would store the arguments twice. As a result, an idle connection needs little more memory than its
    /// handler.
    fn serve_connection(self: Arc<Self>, transport: Transport, guard: ConnectionGuard) -> impl Future<Output = ()> {
        let arriving = Box::pin(Arc::clone(&self).find_route(transport, Arc::clone(&guard.registration.entry)));
        async move {
            let reason = match arriving.await {
                Ok(accepted) => self.rules.serve(accepted).await,
                Err(reason) => reason,
            };
            guard.end(reason);
        }
    }

    /// Serves a connection that comes from another server's IP address.
    ///
    /// A Raft connection stays on the current runtime, which is dedicated to Raft. Any other connection moves to the runtime `calls`.
    /// If `calls` is `None`, the connection was admitted on capacity reserved for Raft, and is rejected unless it selects the Raft
    /// route.
    async fn serve_server(self: Arc<Self>, transport: Transport, guard: ConnectionGuard, calls: Option<Handle>) {
        let found = Arc::clone(&self).find_route(transport, Arc::clone(&guard.registration.entry)).await;
        match (found, calls) {
            (Err(reason), _) => guard.end(reason),
            (Ok(accepted), _) if accepted.route == Route::Raft => guard.end(Box::pin(self.rules.serve(accepted)).await),
            (Ok(_), None) => guard.end(Reason::TooManyConnections),
            (Ok(mut accepted), Some(calls)) => {
                // Register the socket with the I/O driver of the runtime that serves RPCs. If that fails, it stays registered with the
                // current runtime, and still works.
                let _ = accepted.io.move_to(&calls);
                // Dropping a `JoinSet` aborts its tasks. So if an operator kills the current task, the task on the other runtime is
                // aborted too.
                let mut moved = JoinSet::new();
                moved.spawn_on(async move { guard.end(self.rules.serve(accepted).await) }, &calls);
                moved.join_next().await;
            }
        }
    }

    /// Detects a connection's route, and returns the connection for that route's handler.
    ///
    /// `Err` holds the reason why the connection has ended instead. That includes connections of custom protocols and of routes without
    /// a handler, which this function runs until they close.
    async fn find_route(self: Arc<Self>, transport: Transport, entry: Arc<Entry>) -> Result<Accepted, Reason> {
        let entry = &entry;
        #[cfg(feature = "tls")]
        let reloads = self.rules.settings().tls.as_ref().map(proconsul_tls::internal::TlsExt::connection_checks);
        let set_route = |row| {
            self.registry.set_route(entry, row);
            // A reload of the TLS settings checks only connections that already have a route. If a reload happened during detection, it
            // skipped this connection, so check the connection here.
            #[cfg(feature = "tls")]
            if reloads.as_ref().is_some_and(|reloads| reloads.has_changed().unwrap_or(true)) {
                self.recheck(entry).map_err(|why| entry.note(why)).map_err(|()| Reason::TlsReloaded)?;
            }
            Ok::<_, Reason>(())
        };
        let found = tokio::select! {
            biased;
            found = self.detect(transport, entry) => found,
            () = self.stopped() => return Err(Reason::Stopped),
        };
        let (choice, io) = match found {
            Ok(found) => found,
            Err(Failed { reason, detail }) => {
                if let Some(detail) = detail {
                    entry.note(detail);
                }
                return Err(reason);
            }
        };
        let row = match choice {
            Choice::Row(row) => row,
            Choice::Http1(_) if !io.is_tls() && self.rules.posture().require_tls => {
                self.registry.set_route(entry, &OWN_ROW);
                Box::pin(lingering_close::close(io, HTTPS_REQUIRED.as_bytes())).await;
                return Err(Reason::PlaintextForbidden);
            }
            Choice::Own(index) | Choice::TypeByte(index) | Choice::Http1(index) => {
                set_route(&OWN_ROW)?;
                return Err(self.rules.serve_own(index, io, Arc::clone(entry)).await);
            }
            // The client sent a ClientHello, but a reload removed the server's certificate before the handshake could start.
            Choice::ClientHello => return Err(Reason::NoCertificate),
            Choice::Refuse(reason) => return Err(Box::pin(refuse(io, reason)).await),
        };
        set_route(row)?;
        if let Err(reason) = self.authorize(row, &io, entry) {
            return Err(Box::pin(refuse(io, reason)).await);
        }
        // The route behind type byte 7 requires a TLS handshake. A port without a certificate skips the handshake, and must not serve
        // that route in plaintext.
        let lacks_handshake = matches!(row.then, Then::StartTls(_)) && !io.is_tls();
        if let Some(route) = row.then.route().filter(|route| self.rules.serves(*route) && !lacks_handshake) {
            return Ok(Accepted { route, io, peer: entry.peer(), entry: Arc::clone(entry) });
        }
        let held = Box::pin(hold::hold(row, io, self.rules.settings().detection_timeout(), entry));
        tokio::select! {
            biased;
            reason = held => Err(reason),
            () = self.stopped() => Err(Reason::Stopped),
        }
    }

    /// Checks that the client may use the protocol of this route table row.
    ///
    /// Retired protocols are always rejected, some protocols require TLS, and some require a server's certificate if the configuration
    /// enables that check.
    #[cfg_attr(not(feature = "tls"), expect(unused_variables, reason = "only TLS has a note"))]
    fn authorize(&self, row: &Row, io: &Stream, entry: &Entry) -> Result<(), Reason> {
        match (row.needs, &self.rules.settings().tls) {
            _ if row.then == Then::Retired => Err(Reason::Retired),
            (Needs::Tls, _) if !io.is_tls() => Err(Reason::NoCertificate),
            #[cfg(feature = "tls")]
            (Needs::ServerCertificate, Some(tls)) if io.is_tls() => {
                let Err(why) = tls.authorize_server(io.peer_certificates()) else { return Ok(()) };
                entry.note(why.to_string());
                Err(Reason::NotAServer)
            }
            _ => Ok(()),
        }
    }

    /// Waits until the listener stops.
    async fn stopped(&self) {
        // A dropped sender means that the listener has stopped, too.
        let mut stopping = self.stopping.subscribe();
        let _gone = stopping.wait_for(|stopping| *stopping).await;
    }

    /// Reads which protocol the client selects, and performs the TLS handshake if the client starts one.
    async fn detect(&self, mut transport: Transport, entry: &Arc<Entry>) -> Result<(Choice, Stream), Failed> {
        let deadline = self.deadline();
        let (choice, ahead) = match self.rules.settings().only {
            Some(row) => (Choice::Row(row), Bytes::new()),
            None => read_choice(&mut transport, self.rules.posture(), &self.rules, deadline, entry).await?,
        };
        #[cfg(feature = "tls")]
        if let Some(how) = over_tls::handshake_of(choice) {
            // Boxed: the handshake's state is large, and is freed when it ends.
            return Box::pin(self.start_tls((choice, ahead), how, transport, deadline, entry)).await;
        }
        Ok((choice, Stream::plain(ahead, transport, Arc::clone(entry))))
    }

    fn deadline(&self) -> Deadline {
        Deadline::now() + self.rules.settings().detection_timeout()
    }
}

/// Rejects a connection. An HTTP/1 client gets an error response first, and a TLS client gets a clean TLS shutdown.
async fn refuse(io: Stream, reason: Reason) -> Reason {
    let answer = if let Reason::Stray(stray) = reason { stray.answer() } else { None };
    if answer.is_some() || io.is_tls() {
        lingering_close::close(io, answer.unwrap_or_default().as_bytes()).await;
    }
    reason
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::driver::{Serve, Settings, accept::SharedClientCounts, consul_rules::ConsulRules};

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
        let registry = Registry::new();
        let dispatcher =
            Dispatcher::new(ConsulRules::new(Settings::default(), Arc::clone(&registry), Nobody), registry);
        let registration = dispatcher.registry.register(address);
        let entry = Arc::clone(&registration.entry);
        let slot = SharedClientCounts::default().take(address.ip(), 0).expect("a slot");
        let guard = ConnectionGuard { registration, _slot: slot, _alive: watch::channel(()).1 };
        let (one, two) = (TcpStream::connect(address).await, TcpStream::connect(address).await);
        // The test handler's future holds only its `Accepted` argument, whose size is subtracted below.
        let at_rest = size_of_val(&Arc::clone(&dispatcher).serve_connection(one.expect("a connection").into(), guard));
        let arriving = size_of_val(&dispatcher.find_route(two.expect("a connection").into(), entry));
        let at_rest = at_rest - size_of::<Accepted>();
        assert!(at_rest <= 256, "{at_rest} bytes beside the handler's own");
        assert!(arriving <= 1024, "{arriving} bytes until the route is found");
        assert!(size_of::<Entry>() <= 144, "{} bytes in the registry", size_of::<Entry>());
    }
}
