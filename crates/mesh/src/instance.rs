//! The handle of a running server that is registered in Consul, and its shutdown.
pub(crate) mod registrar; // keeps the registration and its check current

use std::{
    fmt, io,
    net::SocketAddr,
    sync::{Arc, Weak},
    time::Duration,
};

use proconsul_rpc::{Server, guard::Guard};
use tokio::{
    sync::oneshot,
    task::{JoinHandle, JoinSet},
    time::{sleep, timeout},
};
use tracing::Instrument;

use self::registrar::Registrar;
use crate::intentions::Intentions;

/// How long a graceful stop waits for the agent to deregister the instance.
const DEREGISTER_TIMEOUT: Duration = Duration::from_secs(5);

/// The delay between deregistering the instance and closing its port. Sidecar proxies do not retry a refused call, so they need time to
/// learn that the instance is gone.
const PROPAGATION_PAUSE: Duration = Duration::from_millis(500);

/// The grace period that [`Instance::run_until_signal`] gives calls in flight after a stop signal.
const SIGNAL_GRACE: Duration = Duration::from_secs(10);

/// A running server that is registered in Consul. Its health check passes while the [server's overall health](Server::health), the status
/// of the service `""`, is `SERVING`.
///
/// Keep this handle. Dropping it closes the server at once, and deregisters it in the background. Use [`stop`](Self::stop) for a graceful
/// shutdown.
#[must_use = "a server stops when it is dropped"]
pub struct Instance {
    server: Arc<Server>,
    id: String,
    /// Dropping this sender tells the background task that maintains the registration to deregister the instance.
    stay: oneshot::Sender<()>,
    /// The task that maintains the registration and its health check, or `None` if another program has registered the server.
    registrar: Option<JoinHandle<()>>,
    /// The task that runs [`close_while_outdated`]. It holds a `Weak` to `server` and upgrades it at times, so it must be stopped before
    /// the server can be taken out of its `Arc`.
    closers: JoinSet<()>,
    /// The tasks that keep the intentions (authorization rules) current. They keep running until the server has drained its calls.
    watches: JoinSet<()>,
}

impl Instance {
    pub(crate) fn new(
        server: Server,
        registrar: Option<Registrar>,
        intentions: Option<Arc<Intentions>>,
        watches: JoinSet<()>,
    ) -> Self {
        let server = Arc::new(server);
        let id = registrar.as_ref().map(Registrar::id).unwrap_or_default().to_owned();
        let (stay, leave) = oneshot::channel();
        let span = tracing::info_span!("registration", id);
        let registrar = registrar.map(|registrar| tokio::spawn(registrar.run(leave).instrument(span)));
        let mut closers = JoinSet::new();
        if let Some(intentions) = intentions {
            closers.spawn(close_while_outdated(Arc::downgrade(&server), intentions));
        }
        Self { server, id, stay, registrar, closers, watches }
    }

    /// Returns the instance's service ID in Consul. It is empty if
    /// [another program has registered the instance](crate::Registration::already_registered).
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the address of the listener.
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// Returns the server, for example to set its health or to list its connections.
    ///
    /// ```
    /// # async fn example(instance: proconsul_mesh::Instance) {
    /// instance.server().health().set_service_status("", proconsul_rpc::ServingStatus::NotServing).await;
    /// # }
    /// ```
    pub fn server(&self) -> &Server {
        &self.server
    }

    /// Deregisters the instance, gives clients half a second to notice, and then [stops the server](Server::stop) with the grace period
    /// `grace`.
    ///
    /// If the agent does not respond within 5 s, the server stops anyway, and its health check turns critical when the TTL expires.
    ///
    /// ```
    /// # async fn example(instance: proconsul_mesh::Instance) {
    /// instance.stop(std::time::Duration::from_secs(30)).await;
    /// # }
    /// ```
    pub async fn stop(mut self, grace: Duration) {
        drop(self.stay);
        if let Some(registrar) = self.registrar
            && timeout(DEREGISTER_TIMEOUT, registrar).await.is_err()
        {
            tracing::warn!(id = self.id, "the agent does not respond, so the server stops while it is registered");
        }
        sleep(PROPAGATION_PAUSE.min(grace)).await;
        self.closers.shutdown().await;
        if let Some(server) = Arc::into_inner(self.server) {
            server.stop(grace).await;
        }
        drop(self.watches);
    }

    /// Serves until the process gets SIGINT or SIGTERM, and then [stops](Self::stop) with a grace period of 10 s. A second
    /// signal closes the server at once.
    ///
    /// ```
    /// # async fn example(instance: proconsul_mesh::Instance) -> std::io::Result<()> {
    /// instance.run_until_signal().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails if the signal handlers cannot be installed.
    pub async fn run_until_signal(self) -> io::Result<()> {
        let mut signals = StopSignals::install()?;
        signals.next().await;
        tokio::select! {
            () = self.stop(SIGNAL_GRACE) => {}
            () = signals.next() => tracing::warn!("a second signal closes the server without waiting for its calls"),
        }
        Ok(())
    }
}

/// Listens for the signals that stop the server: Ctrl-C, and on Unix also SIGTERM.
struct StopSignals {
    #[cfg(unix)]
    signals: [tokio::signal::unix::Signal; 2],
    #[cfg(windows)]
    signals: [tokio::signal::windows::CtrlC; 1],
}

impl StopSignals {
    #[cfg(unix)]
    fn install() -> io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        Ok(Self { signals: [signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?] })
    }

    #[cfg(windows)]
    fn install() -> io::Result<Self> {
        Ok(Self { signals: [tokio::signal::windows::ctrl_c()?] })
    }

    async fn next(&mut self) {
        futures_util::future::select_all(self.signals.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
    }
}

impl fmt::Debug for Instance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Instance").field("id", &self.id).field("address", &self.address()).finish_non_exhaustive()
    }
}

/// Closes all of a server's connections whenever its intentions (authorization rules) cannot be kept current, usually because the agent
/// rejects its ACL token.
///
/// In that state the server denies every call, and without a valid token it cannot mark its health check as critical. New TLS handshakes
/// fail too, so closing the connections makes every kind of client fail over to other instances.
async fn close_while_outdated(server: Weak<Server>, intentions: Arc<Intentions>) {
    let mut changes = intentions.changes();
    loop {
        if intentions.is_outdated()
            && let Some(server) = server.upgrade()
        {
            for connection in server.connections().entries() {
                server.connections().kill(connection.id());
            }
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}
