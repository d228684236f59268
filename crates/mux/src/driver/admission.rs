//! Admission control for an application's server, which limits its connections in total and for each client.
//!
//! At the total limit, a new connection evicts the oldest "silent" connection, which is one that has not sent a request. So a flood of
//! silent connections cannot lock clients out, and a new connection is rejected only if all others are in use. At one client's limit, a
//! new connection evicts that client's oldest connection that is stalled in its handshake or has never opened a stream.
use std::{
    collections::VecDeque,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    io::AsyncReadExt,
    runtime::Handle,
    sync::Semaphore,
    time::{Instant, sleep, sleep_until, timeout},
};

use super::{
    Entry, Registry,
    accept::{ClientSlot, SharedClientCounts},
    brief_yield::yield_briefly,
    detect::begins_http1,
    lingering_close::{self, LINGERING_CLOSE_MAX},
    own::OWN_ROW,
    registry::Registration,
    reserve::descriptor,
    transport::Transport,
};
use crate::{
    Reason, Route,
    routes::{HTTP2_PREFACE, row_of_byte},
};

/// Maximum number of connections whose protocol is still unknown, for example during a TLS handshake, on a [`Port`](crate::Port) or a
/// `proconsul-rpc` server.
///
/// A connection beyond this number evicts the oldest of them, even if the process has file descriptors to spare.
pub const UNFINISHED_HANDSHAKES_MAX: usize = 10_000;

/// How long a new connection is protected from eviction, so that it can finish its handshake and send its first request.
const FIRST_REQUEST_GRACE: Duration = Duration::from_millis(250);
/// How long to wait for an evicted connection to close, and how often to check whether it has closed.
const GIVE_WAY_MAX: Duration = Duration::from_millis(100);
const GIVE_WAY_PAUSE: Duration = Duration::from_millis(1);
/// Maximum number of rejected connections that are being sent an error response at one time. Each uses a file descriptor beyond the
/// connection limit.
const EXPLAINED_REFUSALS_MAX: usize = 8;
/// Minimum number of file descriptors that are kept free of connections, for the rest of the process.
///
/// The margin is a sixteenth of the process's limit if that is larger, and is never more than half of the limit.
const SPARE_DESCRIPTORS_MIN: u64 = 16;

const TOO_MANY_OF_CLIENT: &str = "this address has as many connections as the server's `connections_per_client` allows";
const TOO_MANY: &str = "the server has as many connections as `connections_max` allows";
const NO_DESCRIPTORS: &str =
    "the server's process is near its limit of open files (`ulimit -n`), which `connections_max` follows";

/// Decides whether a listener has room for a connection.
pub trait Admit: Sync {
    /// Admits and registers a new connection. If there is no room, closes the connection, records the reason, and returns `None`.
    fn admit(&self, arrival: Arrival<'_>) -> impl Future<Output = Option<Admitted>> + Send;

    /// Frees a file descriptor by closing the oldest connection that has sent no request. Returns false if no connection was closed.
    fn close_silent(&self) -> impl Future<Output = bool> + Send {
        async { false }
    }
}

/// A handle to a gRPC or yamux connection, with which admission control can evict the connection if it is unused.
///
/// Such a peer sends frames even when it makes no calls, so byte counts do not show whether the connection is in use.
pub trait Multiplexed: Send + Sync {
    /// Returns true once the peer has opened a stream.
    fn is_used(&self) -> bool;

    /// Asks the connection's task to send a final `GOAWAY` and close, unless the peer has opened a stream by then.
    fn close_if_unused(&self);
}

/// The gRPC and yamux connections of a server.
pub trait MultiplexedConnections: Send + Sync {
    /// Returns the handle for the connection `entry`, or `None` if it is neither a gRPC nor a yamux connection.
    fn find(&self, entry: &Entry) -> Option<Box<dyn Multiplexed>>;
}

/// A connection that was just accepted, with the state of its listener.
pub struct Arrival<'l> {
    pub(super) io: Transport,
    pub(super) peer: SocketAddr,
    pub(super) clients: &'l SharedClientCounts,
    /// Maximum number of connections for each client. Zero means no limit.
    pub(super) limit: usize,
    pub(super) registry: &'l Arc<Registry>,
}

/// A connection that has passed admission control, with its slot in the per-client limit and its entry in the registry.
pub struct Admitted {
    pub(super) io: Transport,
    pub(super) slot: ClientSlot,
    pub(super) registration: Registration,
    pub(super) placement: Placement,
}

/// Selects the runtime on which a new connection's task starts.
pub(super) enum Placement {
    /// A client's connection, which starts on the runtime that serves RPCs.
    Client,
    /// A connection from another server, which starts on Raft's runtime and moves to `calls` unless it carries Raft. `calls` is `None`
    /// if the connection was admitted on capacity reserved for Raft.
    Server { calls: Option<Handle> },
}

/// Decides whether a server has room for another connection, on any of its listeners.
#[derive(Debug)]
pub struct Admission {
    /// The limit on all connections. With `None`, the limit is derived from the process's limit of file descriptors.
    connections_max: Option<usize>,
    /// If a new socket's file descriptor is this number or higher, the server has reached its connection limit.
    descriptors_max: AtomicU64,
    /// The candidates for eviction, oldest first: connections that have not been seen to send a request.
    arrivals: Mutex<VecDeque<Newcomer>>,
    refusals: Arc<Semaphore>,
    multiplexed: OnceLock<Weak<dyn MultiplexedConnections>>,
}

#[derive(Debug)]
struct Newcomer {
    entry: Weak<Entry>,
    arrived: Instant,
    client: ClientKey,
}

/// A listener's id and a client's IP address. The per-client connection limit applies to each such pair.
type ClientKey = (usize, IpAddr);

impl Admission {
    /// Creates admission control that allows `connections_max` connections in total. `Some(0)` means no limit, and `None` derives the
    /// limit from the process's limit of file descriptors.
    pub fn new(connections_max: Option<usize>) -> Self {
        Self {
            connections_max,
            descriptors_max: AtomicU64::new(0),
            arrivals: Mutex::default(),
            refusals: Arc::new(Semaphore::new(EXPLAINED_REFUSALS_MAX)),
            multiplexed: OnceLock::new(),
        }
    }

    /// Registers the server's gRPC and yamux connections, so that those which have never opened a stream can be evicted. Only the first
    /// call has an effect.
    pub fn watch_streams(&self, connections: Weak<dyn MultiplexedConnections>) {
        let _again = self.multiplexed.set(connections);
    }

    fn multiplexed(&self, entry: &Entry) -> Option<Box<dyn Multiplexed>> {
        self.multiplexed.get()?.upgrade()?.find(entry)
    }

    /// Returns the entry if its connection is still open and has not sent a request.
    fn silent(&self, entry: &Weak<Entry>) -> Option<Arc<Entry>> {
        entry.upgrade().filter(|entry| match (self.multiplexed(entry), entry.row()) {
            (Some(connection), _) => !connection.is_used(),
            // In a custom protocol, the server may be the only side that sends, so traffic in either direction counts as use.
            (None, Some(row)) if *row == OWN_ROW => entry.bytes_in() + entry.bytes_out() == 0,
            (None, _) => entry.bytes_in() <= HTTP2_PREFACE.len() as u64,
        })
    }

    /// Evicts a connection that has sent no request, because the limit named `setting` was reached. Returns false if the peer has
    /// opened a stream in the meantime, in which case the connection stays open.
    ///
    /// A gRPC or yamux connection makes the final check in its own task. That avoids a race with a new stream, so its `GOAWAY`
    /// correctly tells the client that no call was processed.
    async fn displace(&self, entry: Arc<Entry>, setting: &str) -> bool {
        entry.note(format!("it had sent no request when the server reached `{setting}`"));
        let connection = self.multiplexed(&entry);
        // Decide whether to wait for the evicted connection's task to end. That frees the socket of a gRPC or yamux connection, or of one
        // whose protocol is still unknown. Any other socket may have been handed to the application, so waiting would not help.
        let ends_with_task = connection.is_some() || entry.row().is_none();
        match &connection {
            Some(connection) => {
                entry.set_displaced(true);
                connection.close_if_unused();
            }
            None => entry.displace(),
        }
        let (weak, until) = (Arc::downgrade(&entry), Instant::now() + GIVE_WAY_MAX);
        // The loop below waits for the last reference to the entry to go away. Drop both references held here: `connection` also
        // contains one.
        drop((entry, connection));
        yield_briefly().await;
        while ends_with_task && weak.strong_count() > 0 && Instant::now() < until {
            if let Some(entry) = weak.upgrade().filter(|entry| self.multiplexed(entry).is_some_and(|it| it.is_used())) {
                entry.set_displaced(false);
                entry.take_note();
                return false;
            }
            sleep(GIVE_WAY_PAUSE).await;
        }
        true
    }

    /// Evicts this client's oldest connection that is stalled in its handshake or has never opened a stream. Returns false if no
    /// connection was closed.
    ///
    /// Connections that are still within `FIRST_REQUEST_GRACE` are skipped. Waiting for them would let one client stall the accept loop
    /// for all others.
    async fn close_stalled_of(&self, client: ClientKey) -> bool {
        let is_stalled = |entry: &Arc<Entry>| entry.row().is_none() || self.multiplexed(entry).is_some();
        let oldest = {
            let (mut arrivals, now) = (self.arrivals.lock(), Instant::now());
            let mut oldest = None;
            arrivals.retain(|newcomer| {
                if oldest.is_some() || newcomer.client != client || now < newcomer.arrived + FIRST_REQUEST_GRACE {
                    return true;
                }
                let Some(entry) = self.silent(&newcomer.entry) else { return false };
                oldest = Some(entry).filter(is_stalled);
                oldest.is_none()
            });
            oldest
        };
        let Some(oldest) = oldest else { return false };
        self.displace(oldest, "connections_per_client").await
    }

    /// Checks that there is room for the new connection `io` when `open` connections exist, and evicts an unused connection if
    /// necessary. The error is the explanation for rejecting `io`.
    async fn make_room(&self, open: usize, io: &mut Transport) -> Result<(), &'static str> {
        let (is_at_bound, refusal) = match self.connections_max {
            Some(max) => (max > 0 && open >= max, TOO_MANY),
            // The kernel assigns the lowest free file descriptor, so the process has at least as many open files as the new socket's
            // number.
            None => (self.exceeds_descriptors(io.tcp().map_or(open as u64, |tcp| descriptor(tcp))), NO_DESCRIPTORS),
        };
        if !is_at_bound || self.close_silent().await { Ok(()) } else { Err(refusal) }
    }

    /// Returns true if `used` file descriptors leave too few for the rest of the process.
    ///
    /// Whenever the cached limit appears to be reached, it is read again, because the program may have raised it.
    fn exceeds_descriptors(&self, used: u64) -> bool {
        if used >= self.descriptors_max.load(Relaxed) {
            let limit = std::fs::read_to_string("/proc/self/limits").ok().as_deref().and_then(open_files_limit);
            match limit {
                Some(limit) => {
                    self.descriptors_max.store(limit - (limit / 16).max(SPARE_DESCRIPTORS_MIN).min(limit / 2), Relaxed)
                }
                // If the limit cannot be read, as outside Linux, assume that there is none. A failing `accept` then reveals that
                // descriptors have run out.
                None => _ = self.descriptors_max.compare_exchange(0, u64::MAX, Relaxed, Relaxed),
            }
        }
        used >= self.descriptors_max.load(Relaxed)
    }

    /// Records a newly registered connection as a candidate for eviction. Also evicts the oldest unfinished handshake if there are too
    /// many.
    fn admitted(&self, entry: &Arc<Entry>, client: ClientKey, registry: &Registry) {
        if let Some(oldest) = registry.oldest_handshake_beyond(UNFINISHED_HANDSHAKES_MAX) {
            oldest.note(format!("its handshake was the oldest of more than {UNFINISHED_HANDSHAKES_MAX}"));
            oldest.displace();
        }
        let open = registry.len();
        let mut arrivals = self.arrivals.lock();
        // Remove connections that have closed or sent a request from the eviction candidates. Do so only once they are the majority of
        // `arrivals`, so that the cost of the scan is amortized.
        if arrivals.len() > 2 * open + 64 {
            arrivals.retain(|newcomer| self.silent(&newcomer.entry).is_some());
        }
        arrivals.push_back(Newcomer { entry: Arc::downgrade(entry), arrived: Instant::now(), client });
    }

    /// Closes a rejected connection. A plaintext HTTP/1 or HTTP/2 client is first sent the explanation `why`. TLS and yamux cannot
    /// carry such a text.
    fn refuse(&self, mut io: Transport, why: &'static str) {
        let Ok(place) = Arc::clone(&self.refusals).try_acquire_owned() else { return };
        tokio::spawn(async move {
            let mut first = [0; HTTP2_PREFACE.len()];
            if let Ok(Ok(count @ 1..)) = timeout(LINGERING_CLOSE_MAX, io.read(&mut first)).await
                && let Some(answer) = answer_to(&first[..count], why)
            {
                lingering_close::close(io, &answer).await;
            }
            drop(place);
        });
    }
}

impl Admit for Admission {
    async fn admit(&self, arrival: Arrival<'_>) -> Option<Admitted> {
        let Arrival { mut io, peer, clients, limit, registry } = arrival;
        let client = (clients.listener(), peer.ip());
        let mut slot = clients.take(peer.ip(), limit);
        if slot.is_none() && self.close_stalled_of(client).await {
            slot = clients.take(peer.ip(), limit);
        }
        let Some(slot) = slot else {
            registry.refused(peer, Reason::TooManyConnections, Some(TOO_MANY_OF_CLIENT));
            self.refuse(io, TOO_MANY_OF_CLIENT);
            return None;
        };
        if let Err(why) = self.make_room(registry.len(), &mut io).await {
            registry.refused(peer, Reason::OutOfDescriptors, Some(why));
            self.refuse(io, why);
            return None;
        }
        let registration = registry.register(peer);
        self.admitted(&registration.entry, client, registry);
        Some(Admitted { io, slot, registration, placement: Placement::Client })
    }

    /// Evicts the oldest connection that has sent no request. If that connection is younger than `FIRST_REQUEST_GRACE`, this first
    /// waits for the grace period to end, and then checks it again.
    async fn close_silent(&self) -> bool {
        loop {
            let Some(Newcomer { entry: oldest, arrived, .. }) = self.arrivals.lock().pop_front() else { return false };
            if self.silent(&oldest).is_none() {
                continue;
            }
            if Instant::now() < arrived + FIRST_REQUEST_GRACE {
                sleep_until(arrived + FIRST_REQUEST_GRACE).await;
            }
            if let Some(entry) = self.silent(&oldest)
                && self.displace(entry, "connections_max").await
            {
                return true;
            }
            if oldest.strong_count() == 0 {
                return true;
            }
        }
    }
}

/// Finds the soft limit of descriptors in the text of Linux's `/proc/self/limits`.
fn open_files_limit(limits: &str) -> Option<u64> {
    limits.lines().find_map(|line| line.strip_prefix("Max open files"))?.split_whitespace().next()?.parse().ok()
}

/// Returns the rejection to send to a client whose first bytes are `first`: a 503 response for HTTP/1, a `GOAWAY` for HTTP/2, and
/// `None` for other protocols.
fn answer_to(first: &[u8], why: &str) -> Option<Vec<u8>> {
    if begins_http1(first) == Some(true) {
        let head = "HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close";
        return Some(format!("{head}\r\n\r\n{why}\n").into());
    }
    let route = row_of_byte(*first.first()?).and_then(|row| row.then.route());
    (HTTP2_PREFACE.starts_with(first) || route == Some(Route::InternalGrpc)).then(|| {
        // Empty `SETTINGS`, then a `GOAWAY` with the last stream 0 and the code `REFUSED_STREAM` (RFC 9113, 6.5 and 6.8).
        let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
        let length = (8 + why.len() as u32).to_be_bytes();
        [&settings, &length[1..], &[7, 0, 0, 0, 0, 0], &[0, 0, 0, 0, 0, 0, 0, 7], why.as_bytes()].concat()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_soft_limit_of_open_files_is_read() {
        let limits = "Limit   Soft Limit   Hard Limit   Units\nMax processes   7   9   processes\nMax open files   1024   524288   files\n";
        assert_eq!(open_files_limit(limits), Some(1024));
        assert_eq!(open_files_limit("Max open files   unlimited   unlimited   files"), None);
        assert_eq!(open_files_limit(""), None);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn the_default_bound_leaves_some_of_the_descriptors() {
        let limit = open_files_limit(&std::fs::read_to_string("/proc/self/limits").unwrap()).unwrap();
        let admission = Admission::new(None);
        assert!(!admission.exceeds_descriptors(limit * 3 / 4));
        assert!(admission.exceeds_descriptors(limit - SPARE_DESCRIPTORS_MIN));
    }
}
