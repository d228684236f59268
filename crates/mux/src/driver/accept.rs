//! Binds listening sockets, and runs the accept loop, which applies the connection limits and starts a task for each connection.
use std::{
    future::{Future, poll_fn},
    io,
    net::{IpAddr, SocketAddr},
    pin::pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use parking_lot::Mutex;
use proconsul_types::internal::{backoff::RetryBackoff, metric};
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    net::TcpListener,
    runtime::Handle,
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    Registry, Serve, Settings,
    admission::{Admit, Arrival},
    client_counts::ClientCounts,
    consul_rules::ConsulRules,
    dispatch::Dispatcher,
    rules::PortRules,
    transport::Transport,
};
use crate::internal::listen;

/// Number of connections that the kernel queues until they are accepted.
const BACKLOG: i32 = 1024;

/// Interval of TCP keepalive probes. It equals Go's default, so that half-open connections are detected as in Consul.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// The value for `TCP_NOTSENT_LOWAT`, which limits the unsent bytes that the kernel queues for a socket. 16 KiB is customary for
/// HTTP/2.
///
/// Without the limit, a fast transfer fills the send buffer with megabytes, and a small call on the same connection waits behind them.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 16 << 10;

/// Peers without an IP address, as on a Unix socket, cannot be told apart. They share one connection limit, which is this multiple of
/// the per-client limit.
const CLIENTS_WITHOUT_ADDRESS: usize = 100;

/// The range of the exponential backoff between calls of `accept` when file descriptors or memory have run out.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Number of immediate, consecutive `accept` errors, other than resource exhaustion, that are retried without a pause.
///
/// A full backlog of aborted connections can cause this many errors. After each further error the loop sleeps for `FAILURE_PAUSE`, so
/// that a permanently broken listener does not spin.
const FAILURES_IN_A_ROW_MAX: u32 = BACKLOG as u32;
const FAILURE_PAUSE: Duration = Duration::from_millis(1);

/// `ENFILE` and `EMFILE`, which have the same numbers on every Unix.
const OUT_OF_DESCRIPTORS: &[i32] = if cfg!(windows) { &[10024] } else { &[23, 24] };
/// The operating system's error number for `ENOBUFS` (no buffer space available).
const OUT_OF_BUFFERS: i32 = if cfg!(windows) {
    10055
} else if cfg!(any(target_os = "linux", target_os = "android")) {
    105
} else {
    55
};

/// A listening socket, before connections are accepted.
#[derive(Debug)]
pub struct Listener {
    tcp: TcpListener,
    address: SocketAddr,
}

impl Listener {
    /// Binds `address`. Connections that it accepts inherit `TCP_NODELAY` and keepalive from it. `0.0.0.0` listens on
    /// IPv4 alone, and `[::]` on IPv4 and IPv6.
    ///
    /// # Errors
    /// An error of the operating system.
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        Self::new(listen::tcp_exactly(address, BACKLOG)?, address)
    }

    /// Like [`bind`](Self::bind), but `0.0.0.0` also listens on IPv6, as Consul's ports do.
    ///
    /// # Errors
    /// An error of the operating system.
    pub fn bind_dual_stack(address: SocketAddr) -> io::Result<Self> {
        Self::new(listen::tcp(address, BACKLOG)?, address)
    }

    fn new(tcp: std::net::TcpListener, mut address: SocketAddr) -> io::Result<Self> {
        let tcp = TcpListener::from_std(tcp)?;
        configure_tcp(&tcp)?;
        address.set_port(tcp.local_addr()?.port());
        Ok(Self { tcp, address })
    }

    /// Registers the socket with the I/O driver of `runtime`, so that an accept loop can run on that runtime.
    ///
    /// # Errors
    /// An error of the operating system.
    pub fn move_to(self, runtime: &Handle) -> io::Result<Self> {
        let _entered = runtime.enter();
        Ok(Self { tcp: TcpListener::from_std(self.tcp.into_std()?)?, ..self })
    }

    /// Returns the bound address, with the port that the operating system chose if none was asked for.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the socket, for a [`Port`](crate::Port) or an accept loop of your own.
    pub fn into_tcp(self) -> TcpListener {
        self.tcp
    }
}

/// Turns on `TCP_NODELAY` and, unless they are set already, TCP's keepalive and Linux's `TCP_NOTSENT_LOWAT`.
///
/// # Errors
/// An error of the operating system.
pub fn configure_tcp<'s>(socket: impl Into<SockRef<'s>>) -> io::Result<()> {
    let socket = socket.into();
    if !socket.keepalive()? {
        socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE))?;
    }
    send_promptly(&*socket)
}

/// Reduces the time that small messages wait in the kernel, by turning on `TCP_NODELAY` and, unless it is set already, Linux's
/// `TCP_NOTSENT_LOWAT`.
///
/// # Errors
/// An error of the operating system.
pub fn send_promptly<'s>(socket: impl Into<SockRef<'s>>) -> io::Result<()> {
    let socket = socket.into();
    // Set the option only if it can be read, because some sandboxes do not support `TCP_NOTSENT_LOWAT`.
    #[cfg(target_os = "linux")]
    if socket.tcp_notsent_lowat().is_ok_and(|bytes| bytes == 0) {
        socket.set_tcp_notsent_lowat(UNSENT_BYTES_MAX)?;
    }
    socket.set_tcp_nodelay(true)
}

/// Accepts connections until `stop` completes, and then waits until all open connections have closed.
///
/// This function does not close the connections that `handler` is serving. The handler must close them itself at shutdown.
///
/// Detection and handshakes run in each connection's own task. A slow handshake delays no other connection, nor the accept loop.
pub async fn serve<H: Serve>(
    listener: Listener,
    settings: Settings,
    registry: Arc<Registry>,
    handler: H,
    stop: impl Future<Output = ()>,
) {
    let rules = ConsulRules::new(settings, Arc::clone(&registry), handler);
    let calls = rules.lane().map(|reserve| reserve.calls.clone());
    let source = move |cx: &mut Context<'_>| {
        // tokio registers an accepted socket with the runtime that is currently entered. Enter the runtime that serves RPCs, because
        // most connections run there.
        let _entered = calls.as_ref().map(Handle::enter);
        listener.tcp.poll_accept(cx).map_ok(|(tcp, peer)| (tcp.into(), peer))
    };
    serve_from(source, rules, registry, stop).await;
}

/// Like [`serve`], but takes connections and their peer addresses from `source`. For a peer without an address, `source` yields
/// `0.0.0.0:0`.
pub async fn serve_from(
    mut source: impl FnMut(&mut Context<'_>) -> Poll<io::Result<(Transport, SocketAddr)>>,
    rules: impl PortRules,
    registry: Arc<Registry>,
    stop: impl Future<Output = ()>,
) {
    let dispatcher = Dispatcher::new(rules, Arc::clone(&registry));
    let (admission, limit) = (dispatcher.rules.admission(), dispatcher.rules.settings().max_conns_per_client);
    let clients = SharedClientCounts::default();
    let failed = metrics::counter!(metric::RPC_ACCEPT_FAILED.name);
    // Every connection's task holds a receiver. `closed` returns when the last one is dropped.
    let (alive, receiver) = watch::channel(());
    #[cfg(feature = "tls")]
    let _reloads = dispatcher.follow_reloads();
    let mut stop = pin!(stop);
    let mut backoff = RetryBackoff::new(PAUSE_MIN, PAUSE_MAX);
    let mut failures = 0_u32;
    loop {
        let asked = Instant::now();
        let accepted = tokio::select! {
            biased;
            () = &mut stop => break,
            accepted = poll_fn(&mut source) => accepted,
        };
        let (io, peer) = match accepted {
            Ok((io, peer)) => (io, listen::canonical(peer)),
            Err(error) => {
                failed.increment(1);
                if !is_exhaustion(&error) {
                    failures = if asked.elapsed() > FAILURE_PAUSE { 1 } else { failures.saturating_add(1) };
                    after_failure(&error, failures).await;
                    continue;
                }
                if is_out_of_descriptors(&error) && admission.close_silent().await {
                    continue;
                }
                registry.exhausted(&error);
                tokio::select! {
                    biased;
                    () = &mut stop => break,
                    () = sleep(backoff.next_pause()) => {}
                }
                continue;
            }
        };
        backoff.reset();
        failures = 0;
        if let Some(admitted) =
            admission.admit(Arrival { io, peer, clients: &clients, limit, registry: &registry }).await
        {
            dispatcher.start(admitted, receiver.clone());
        }
    }
    dispatcher.stopping.send_replace(true);
    drop((source, receiver));
    alive.closed().await;
}

/// Logs an `accept` error that affects only one connection. Sleeps briefly if `in_a_row`, the number of consecutive errors, is too
/// high.
async fn after_failure(error: &io::Error, in_a_row: u32) {
    if in_a_row == FAILURES_IN_A_ROW_MAX {
        tracing::warn!(%error, in_a_row, "failed to accept RPC conn: the listener yields only errors");
    } else {
        tracing::debug!(%error, "failed to accept RPC conn");
    }
    if in_a_row > FAILURES_IN_A_ROW_MAX {
        sleep(FAILURE_PAUSE).await;
    }
}

/// Returns true if the system is out of descriptors or memory, so that the next accept would fail too.
fn is_exhaustion(error: &io::Error) -> bool {
    is_out_of_descriptors(error)
        || error.kind() == io::ErrorKind::OutOfMemory
        || error.raw_os_error() == Some(OUT_OF_BUFFERS)
}

fn is_out_of_descriptors(error: &io::Error) -> bool {
    error.raw_os_error().is_some_and(|code| OUT_OF_DESCRIPTORS.contains(&code))
}

/// The number of connections of each client.
#[derive(Default)]
pub(super) struct SharedClientCounts(Arc<Mutex<ClientCounts>>);

impl SharedClientCounts {
    /// Returns an id that distinguishes this listener from the server's other listeners.
    pub(super) fn listener(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }

    /// Counts a new connection from `client`, and returns a guard that releases it. Returns `None` if the client has reached its limit.
    pub(super) fn take(&self, client: IpAddr, max: usize) -> Option<ClientSlot> {
        let max = if client.is_unspecified() { max.saturating_mul(CLIENTS_WITHOUT_ADDRESS) } else { max };
        self.0.lock().admit(client, max).then(|| ClientSlot { counts: Arc::clone(&self.0), client })
    }
}

/// Counts one connection against its client's connection limit until it is dropped.
pub(super) struct ClientSlot {
    counts: Arc<Mutex<ClientCounts>>,
    client: IpAddr,
}

impl Drop for ClientSlot {
    fn drop(&mut self) {
        self.counts.lock().release(self.client);
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn connections_inherit_a_limit_on_unsent_bytes_and_the_users_limit_stays() {
        for (configured, expected) in [(0, UNSENT_BYTES_MAX), (1 << 20, 1 << 20)] {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            SockRef::from(&listener).set_tcp_notsent_lowat(configured).unwrap();
            configure_tcp(&listener).unwrap();
            let _client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (accepted, _) = listener.accept().unwrap();
            assert_eq!(SockRef::from(&accepted).tcp_notsent_lowat().unwrap(), expected);
        }
    }

    #[tokio::test]
    async fn a_dialled_connection_has_the_same_limit() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let dialled = crate::driver::dial::tcp::connect_from(None, listener.local_addr().unwrap()).await.unwrap();
        assert_eq!(SockRef::from(&dialled).tcp_notsent_lowat().unwrap(), UNSENT_BYTES_MAX);
    }
}
