//! A port whose routes the application defines. It shares its accept loop and TLS handshakes with Consul's server port.
#[cfg(feature = "tls")]
mod certificates; // the TLS configuration: fixed, or one that follows reloads
mod connection; // a connection of a route
mod flusher; // makes a TLS session behave like a socket
mod hand_over; // passes each connection to its route's queue
mod incoming; // the connections of one route
mod source; // the user's listener
mod table; // matches a new connection to a route

use std::{pin::pin, time::Duration};

use proconsul_types::Stop;
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};

#[cfg(feature = "tls")]
pub use self::certificates::PortTls;
pub use self::{
    connection::Connection,
    incoming::Incoming,
    source::Source,
    table::{Match, RouteError},
};
use self::{hand_over::HandOver, table::RouteTable};
use super::{Registry, SERVICE_HANDSHAKE_TIMEOUT, Settings, accept::serve_from, admission::Admission};
use crate::driver::registry::RegistryExt as _;

/// Default of [`Port::grace_period`].
const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// Capacity of each route's queue of accepted connections. When the queue is full, further connections wait in their tasks, limited
/// only by the process's file descriptors.
const QUEUED_CONNECTIONS_MAX: usize = 128;

/// Serves several protocols on one listener. Add a [`route`](Self::route) for each, and then [`run`](Self::run) it.
///
/// ```
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use proconsul_mux::{Dialler, Match, Port};
/// use tokio::io::{AsyncReadExt, AsyncWriteExt};
///
/// let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
/// let address = listener.local_addr()?;
/// let mut port = Port::new(listener);
/// let mut numbers = port.route("numbers", [Match::Byte(1)]);
/// tokio::spawn(port.run(std::future::pending::<()>()));
///
/// Dialler::new(Match::Byte(1)).connect(address).await?.write_u32(7).await?;
/// let mut connection = numbers.accept().await.ok_or("the port has stopped")?;
/// assert_eq!(connection.read_u32().await?, 7);
/// # Ok(()) }
/// ```
#[derive(Debug)]
#[must_use = "a port accepts nothing until it is run"]
pub struct Port {
    source: Source,
    handler: HandOver,
    queues: Vec<mpsc::Sender<Connection>>,
    grace_period: Duration,
    stop: watch::Sender<Stop>,
}

impl Port {
    /// Creates a port without routes or TLS on a `TcpListener`, a `UnixListener`, or any other [`Source`].
    pub fn new(listener: impl Into<Source>) -> Self {
        let stop = watch::Sender::new(Stop::No);
        let handler = HandOver {
            settings: Settings {
                handshake_timeout: SERVICE_HANDSHAKE_TIMEOUT,
                max_conns_per_client: 0,
                ..Settings::default()
            },
            table: RouteTable::default(),
            queues: Vec::new(),
            #[cfg(feature = "tls")]
            tls: None,
            requires_tls: false,
            admission: Admission::new(None),
            stop: stop.subscribe(),
        };
        Self { source: listener.into(), handler, queues: Vec::new(), grace_period: GRACE_PERIOD, stop }
    }

    /// Requires TLS on every connection. `config` decides whether clients need certificates.
    ///
    /// `config` is either a rustls `ServerConfig` or a [reloadable `Tls`](PortTls). For a `ServerConfig`, the port disables early data
    /// (0-RTT) and session resumption.
    ///
    /// The port removes the HTTP names from the ALPN list in `config`, and then appends the ALPN names of its routes. If a handshake
    /// does not negotiate any route's name, the first bytes inside TLS select the route.
    #[cfg(feature = "tls")]
    pub fn tls(mut self, config: impl Into<PortTls>) -> Self {
        self.handler.settings.tls = self.handler.tls.insert(config.into()).reloadable();
        self.handler.table.has_tls = true;
        self.handler.requires_tls = true;
        self
    }

    /// Like [`tls`](Self::tls), but also serves plaintext connections. Plaintext clients are not authenticated, even if `config`
    /// requires client certificates.
    #[cfg(feature = "tls")]
    pub fn optional_tls(mut self, config: impl Into<PortTls>) -> Self {
        self.handler.table.has_tls_conflict |= self.handler.requires_tls;
        let mut port = self.tls(config);
        port.handler.requires_tls = false;
        port
    }

    /// Also accepts a TLS handshake after this type byte: 3 for Consul's clients, and 4 for Nomad's.
    /// The first bytes inside TLS then choose the route.
    #[cfg(feature = "tls")]
    pub fn tls_after_byte(mut self, byte: u8) -> Self {
        self.handler.table.tls_byte = Some(byte);
        self
    }

    /// Sets the time in which a client has to finish its handshake and choose a route. The default is 120 s, as in
    /// grpc-go; 0 is no limit.
    ///
    /// To make room for a new connection, the port closes the oldest unfinished handshake before its timeout if
    /// [10,000](super::UNFINISHED_HANDSHAKES_MAX) handshakes are unfinished, or if the process is near its limit of open files.
    pub fn handshake_timeout(mut self, limit: Duration) -> Self {
        self.handler.settings.handshake_timeout = limit;
        self
    }

    /// Limits the open connections of each IP address. The default, 0, is no limit.
    pub fn connections_per_client(mut self, limit: usize) -> Self {
        self.handler.settings.max_conns_per_client = limit;
        self
    }

    /// Sets how long a graceful shutdown waits for open connections before it closes them. The default is 10 s.
    pub fn grace_period(self, grace_period: Duration) -> Self {
        Self { grace_period, ..self }
    }

    /// Adds a route, and returns the stream of connections that match any of `matches`. `name` appears in logs and errors.
    pub fn route(&mut self, name: impl Into<String>, matches: impl IntoIterator<Item = Match>) -> Incoming {
        let (queue, incoming) = mpsc::channel(QUEUED_CONNECTIONS_MAX);
        self.handler.table.routes.push((name.into(), matches.into_iter().collect()));
        self.handler.queues.push(queue.downgrade());
        self.queues.push(queue);
        Incoming(incoming)
    }

    /// Returns a future that completes when the port begins to shut down. You can pass it to tonic's `serve_with_incoming_shutdown`.
    pub fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        reached(self.stop.subscribe(), Stop::Drain)
    }

    /// Accepts connections until `stop` is ready, and then stops gracefully.
    ///
    /// The listener closes, the streams of the routes end, and the futures of `stopping` become ready. The port then waits
    /// until every [`Connection`] is dropped. After the [grace period](Self::grace_period), or if this future is dropped,
    /// it closes the remaining connections, whose reads and writes fail from then on.
    ///
    /// # Errors
    /// Two routes overlap, a route cannot be reached, or the TLS settings conflict. The port then fails at once, and accepts nothing.
    pub async fn run(self, stop: impl Future) -> Result<(), RouteError> {
        let (stopping, table) = (self.stopping(), &self.handler.table);
        // Log the error too, because a program that spawns this future may never look at its result.
        table.check().inspect_err(|error| tracing::error!(%error, "a port cannot start"))?;
        let mut serving = pin!(serve_from(self.source.0, self.handler, Registry::without_advice(), stopping));
        tokio::select! {
            () = &mut serving => return Ok(()),
            _ = stop => {}
        }
        self.stop.send_replace(Stop::Drain);
        drop(self.queues);
        if timeout(self.grace_period, &mut serving).await.is_err() {
            tracing::info!(grace_period = ?self.grace_period, "a port closes its remaining connections");
            self.stop.send_replace(Stop::Now);
            serving.await;
        }
        Ok(())
    }
}

/// Waits until the port's shutdown has reached the stage `urgency` or a later one, or until the port is dropped.
async fn reached(mut stop: watch::Receiver<Stop>, urgency: Stop) {
    let _gone = stop.wait_for(|stop| *stop as u8 >= urgency as u8).await;
}
