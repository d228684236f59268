//! Admits connections, and bounds all connections of an application's server.
//!
//! At that bound, a new connection takes the place of the oldest one that has sent no request. So a flood of silent connections locks
//! nobody out, and a connection is refused only if all others are in use. At the bound of one client, it takes the place of that
//! client's oldest stalled handshake, or of its oldest connection without a stream.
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
    accept::{ClientSlot, Clients},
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

/// Connections of a [`Port`](crate::Port) or a server of `proconsul-rpc` that have not chosen a route yet. One more
/// closes the oldest of them, whatever the limit of open files is.
pub const UNFINISHED_HANDSHAKES_MAX: usize = 10_000;

/// Time that a new connection has for its handshake and its first request, before another may take its place.
const FIRST_REQUEST_GRACE: Duration = Duration::from_millis(250);
/// Longest wait for a displaced connection to close, and the pause between two looks at it.
const GIVE_WAY_MAX: Duration = Duration::from_millis(100);
const GIVE_WAY_PAUSE: Duration = Duration::from_millis(1);
/// Refused connections that are told why at the same time. Each holds a descriptor beyond the bound.
const EXPLAINED_REFUSALS_MAX: usize = 8;
/// Descriptors that connections leave to the rest of the process at least. They also leave a sixteenth of all.
const SPARE_DESCRIPTORS_MIN: u64 = 16;

const TOO_MANY_OF_CLIENT: &str = "this address has as many connections as the server's `connections_per_client` allows";
const TOO_MANY: &str = "the server has as many connections as `connections_max` allows";
const NO_DESCRIPTORS: &str =
    "the server's process is near its limit of open files (`ulimit -n`), which `connections_max` follows";

/// Decides whether a listener has room for a connection.
pub trait Admit: Sync {
    /// Registers a connection, or closes it and records why.
    fn admit(&self, arrival: Arrival<'_>) -> impl Future<Output = Option<Admitted>> + Send;

    /// Closes the oldest silent connection to free its descriptor. Returns false if it closes none.
    fn close_silent(&self) -> impl Future<Output = bool> + Send {
        async { false }
    }
}

/// A gRPC or yamux connection. Its peer sends frames without making a call, so only its handler knows whether it is used.
pub trait Multiplexed: Send + Sync {
    /// Returns true once the peer has opened a stream.
    fn is_used(&self) -> bool;

    /// Asks the connection's task to send a final `GOAWAY` and to close, unless the connection is used by then.
    fn close_if_unused(&self);
}

/// The gRPC and yamux connections of a server.
pub trait MultiplexedConnections: Send + Sync {
    /// Returns the handle of a connection, if it has one of those protocols.
    fn find(&self, entry: &Entry) -> Option<Box<dyn Multiplexed>>;
}

/// A connection that was just accepted, with the state of its listener.
pub struct Arrival<'l> {
    pub(super) io: Transport,
    pub(super) peer: SocketAddr,
    pub(super) clients: &'l Clients,
    /// Connections that one client may have.
    pub(super) limit: usize,
    pub(super) registry: &'l Arc<Registry>,
}

/// A connection that has its place.
pub struct Admitted {
    pub(super) io: Transport,
    pub(super) slot: ClientSlot,
    pub(super) registration: Registration,
    pub(super) placement: Placement,
}

/// The runtime on which a connection begins.
pub(super) enum Placement {
    /// The runtime of calls.
    Client,
    /// Raft's runtime. `calls` is `None` if the connection has come in on the reserve.
    Server { calls: Option<Handle> },
}

/// Decides whether a server has room for another connection, on any of its listeners.
#[derive(Debug)]
pub struct Admission {
    /// `None`: the bound follows the descriptors.
    connections_max: Option<usize>,
    /// A connection whose descriptor has this number or a higher one is at the bound.
    descriptors_max: AtomicU64,
    /// Connections that may still be silent, the oldest first.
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

/// A listener and an IP address, which together have one limit.
type ClientKey = (usize, IpAddr);

impl Admission {
    /// Creates a bound of this many connections, where 0 is no bound. Without a number it follows the process's limit of descriptors.
    pub fn new(connections_max: Option<usize>) -> Self {
        Self {
            connections_max,
            descriptors_max: AtomicU64::new(0),
            arrivals: Mutex::default(),
            refusals: Arc::new(Semaphore::new(EXPLAINED_REFUSALS_MAX)),
            multiplexed: OnceLock::new(),
        }
    }

    /// Lets these connections give way for as long as they have opened no stream. Only the first call has an effect.
    pub fn watch_streams(&self, connections: Weak<dyn MultiplexedConnections>) {
        let _again = self.multiplexed.set(connections);
    }

    fn multiplexed(&self, entry: &Entry) -> Option<Box<dyn Multiplexed>> {
        self.multiplexed.get()?.upgrade()?.find(entry)
    }

    /// Returns a connection that is open and has sent no request.
    fn silent(&self, entry: &Weak<Entry>) -> Option<Arc<Entry>> {
        entry.upgrade().filter(|entry| match (self.multiplexed(entry), entry.row()) {
            (Some(connection), _) => !connection.is_used(),
            // In the user's own protocol, the server may be the one who speaks.
            (None, Some(row)) if *row == OWN_ROW => entry.bytes_in() + entry.bytes_out() == 0,
            (None, _) => entry.bytes_in() <= HTTP2_PREFACE.len() as u64,
        })
    }

    /// Closes a silent connection for the sake of this `setting`. Returns false if its first stream has come meanwhile.
    ///
    /// A gRPC or yamux connection decides that in its own task, so its `GOAWAY` truly says that no call has run.
    async fn displace(&self, entry: Arc<Entry>, setting: &str) -> bool {
        entry.note(format!("it had sent no request when the server reached `{setting}`"));
        let connection = self.multiplexed(&entry);
        // A connection that a route has taken may outlive its task.
        let ends_with_task = connection.is_some() || entry.row().is_none();
        match &connection {
            Some(connection) => {
                entry.set_displaced(true);
                connection.close_if_unused();
            }
            None => entry.displace(),
        }
        let (weak, until) = (Arc::downgrade(&entry), Instant::now() + GIVE_WAY_MAX);
        // The handle holds the entry, too.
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

    /// Closes the oldest stalled handshake or unused connection of a client. It does not wait for a young one to have had
    /// its time, because one client must not delay the others. Returns false if it closes none.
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

    /// Makes room for `io` beside `open` connections. The error says why there is none.
    async fn make_room(&self, open: usize, io: &mut Transport) -> Result<(), &'static str> {
        let (is_at_bound, refusal) = match self.connections_max {
            Some(max) => (max > 0 && open >= max, TOO_MANY),
            // The kernel hands out the lowest free number, so the number of a new socket counts all descriptors of the process.
            None => (self.exceeds_descriptors(io.tcp().map_or(open as u64, |tcp| descriptor(tcp))), NO_DESCRIPTORS),
        };
        if !is_at_bound || self.close_silent().await { Ok(()) } else { Err(refusal) }
    }

    /// Reads the limit again whenever it seems to be reached, because the program may have raised it.
    fn exceeds_descriptors(&self, used: u64) -> bool {
        if used >= self.descriptors_max.load(Relaxed) {
            let limit = std::fs::read_to_string("/proc/self/limits").ok().as_deref().and_then(open_files_limit);
            match limit {
                Some(limit) => {
                    self.descriptors_max.store(limit - (limit / 16).max(SPARE_DESCRIPTORS_MIN).min(limit / 2), Relaxed)
                }
                // Where the limit is unknown, only the failure of an accept shows it.
                None => _ = self.descriptors_max.compare_exchange(0, u64::MAX, Relaxed, Relaxed),
            }
        }
        used >= self.descriptors_max.load(Relaxed)
    }

    /// Notes a connection that has just entered `registry`.
    fn admitted(&self, entry: &Arc<Entry>, client: ClientKey, registry: &Registry) {
        if let Some(oldest) = registry.oldest_handshake_beyond(UNFINISHED_HANDSHAKES_MAX) {
            oldest.note(format!("its handshake was the oldest of more than {UNFINISHED_HANDSHAKES_MAX}"));
            oldest.displace();
        }
        let open = registry.len();
        let mut arrivals = self.arrivals.lock();
        if arrivals.len() > 2 * open + 64 {
            arrivals.retain(|newcomer| self.silent(&newcomer.entry).is_some());
        }
        arrivals.push_back(Newcomer { entry: Arc::downgrade(entry), arrived: Instant::now(), client });
    }

    /// Closes a refused connection. A client of HTTP/2 or HTTP/1 in clear is told why; TLS and yamux have no place for a text.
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

    /// Waits until that connection has had its time.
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

/// Returns the refusal of a client that has begun with these bytes.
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
