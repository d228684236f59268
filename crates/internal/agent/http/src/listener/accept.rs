//! Accepts connections within the limits.
use std::{
    io,
    net::SocketAddr,
    os::fd::{AsRawFd, RawFd},
    sync::Arc,
    time::Duration,
};

use proconsul_types::internal::backoff::RetryBackoff;
use rustix::process::{Resource, getrlimit};
use tokio::{
    net::{TcpListener, UnixListener},
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{
    certificates::Certificates,
    socket::{BoundSocket, SocketFile},
};
use crate::{
    clients::{Clients, Peer, count_rejection},
    connection::{self, Stream},
    state::State,
};

/// Pause after a failed accept. It doubles up to the maximum.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Number of rejected connections that are kept open until their client has read the response. Further ones are closed at once.
const REJECTIONS_MAX: usize = 32;

/// Shortest time between two warnings of a listener.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

const TOO_MANY_CONNECTIONS: &str = "HTTP/1.1 429 Too Many Requests\r\nContent-Type: text/plain\r\nContent-Length: 81\r\n\
    Connection: close\r\n\r\nYour IP is issuing too many concurrent connections, please rate limit your calls\n";

const NO_DESCRIPTORS: &str = "HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n\
    The server has too many open connections\n";

/// The accept loop of one listener.
pub(super) struct Acceptor {
    state: Arc<State>,
    clients: Arc<Clients>,
    /// `None` for plain HTTP.
    certificates: Option<Arc<Certificates>>,
    /// The kernel hands out the lowest free descriptor, so one from this number on means that the process is running short. The last
    /// quarter is left to RPC, Raft, checks and files.
    first_reserved_descriptor: u64,
    rejections: JoinSet<()>,
    warned_at: Option<Instant>,
}

enum Listener {
    Tcp(TcpListener),
    Unix { listener: UnixListener, _file: SocketFile },
}

impl Listener {
    fn register(socket: BoundSocket) -> io::Result<Self> {
        Ok(match socket {
            BoundSocket::Tcp(listener) => Self::Tcp(TcpListener::from_std(listener)?),
            BoundSocket::Unix(listener, file) => {
                Self::Unix { listener: UnixListener::from_std(listener)?, _file: file }
            }
        })
    }

    async fn accept(&self) -> io::Result<(RawFd, Stream, Option<SocketAddr>)> {
        Ok(match self {
            Self::Tcp(listener) => {
                let (tcp, peer) = listener.accept().await?;
                (tcp.as_raw_fd(), Stream::new(tcp), Some(proconsul_mux::internal::listen::canonical(peer)))
            }
            Self::Unix { listener, .. } => {
                let (unix, _) = listener.accept().await?;
                (unix.as_raw_fd(), Stream::new(unix), None)
            }
        })
    }
}

impl Acceptor {
    pub(super) fn new(state: Arc<State>, clients: Arc<Clients>, certificates: Option<Arc<Certificates>>) -> Self {
        let first_reserved_descriptor = getrlimit(Resource::Nofile).current.map_or(u64::MAX, |limit| limit - limit / 4);
        Self { state, clients, certificates, first_reserved_descriptor, rejections: JoinSet::new(), warned_at: None }
    }

    pub(super) async fn run(mut self, socket: BoundSocket) {
        let listener = match Listener::register(socket) {
            Ok(listener) => listener,
            Err(error) => return tracing::error!(%error, "an HTTP listener cannot be served"),
        };
        let mut backoff = RetryBackoff::new(PAUSE_MIN, PAUSE_MAX);
        loop {
            match listener.accept().await {
                Ok((descriptor, stream, peer)) => {
                    backoff.reset();
                    self.admit(descriptor, stream, peer);
                }
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    if self.may_warn() {
                        tracing::warn!(%error, "cannot accept HTTP connections");
                    }
                    self.clients.close_idle();
                    sleep(backoff.next_pause()).await;
                }
            }
        }
    }

    fn admit(&mut self, descriptor: RawFd, stream: Stream, peer: Option<SocketAddr>) {
        let Some(admission) = self.clients.admit(peer) else {
            count_rejection("connections_per_client");
            if self.may_warn() {
                tracing::warn!(from = %Peer(peer), "rejecting an HTTP client that has reached limits.http_max_conns_per_client");
            }
            return self.reject(stream, TOO_MANY_CONNECTIONS);
        };
        let connection = Arc::clone(&admission.connection);
        if u64::from(descriptor.unsigned_abs()) >= self.first_reserved_descriptor {
            if self.may_warn() {
                tracing::warn!(
                    "file descriptors are running short, so HTTP connections are closed: raise the open file limit"
                );
            }
            // The guard keeps the new connection from being closed as an idle one.
            let _in_flight = connection.begin();
            if self.clients.close_idle() == 0 {
                count_rejection("descriptors");
                return self.reject(stream, NO_DESCRIPTORS);
            }
        }
        let tls = match self.certificates.as_deref().map(Certificates::for_connection) {
            Some(None) => {
                return tracing::debug!(from = %Peer(peer), "closing an HTTPS connection: tls.https has no certificate");
            }
            tls => tls.flatten(),
        };
        let task = tokio::spawn(connection::serve(Arc::clone(&self.state), admission, stream, tls));
        connection.set_task(task.abort_handle());
    }

    /// Sends a response if that needs no TLS handshake, and closes the connection.
    fn reject(&mut self, stream: Stream, response: &'static str) {
        while self.rejections.try_join_next().is_some() {}
        if self.certificates.is_none() && self.rejections.len() < REJECTIONS_MAX {
            self.rejections.spawn(stream.reject(response));
        }
    }

    fn may_warn(&mut self) -> bool {
        let is_due = self.warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
        if is_due {
            self.warned_at = Some(Instant::now());
        }
        is_due
    }
}
