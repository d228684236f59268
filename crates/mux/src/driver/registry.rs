//! Registry of live and recently closed connections.
use std::{
    collections::{BTreeSet, HashMap},
    io,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Instant,
};

use parking_lot::Mutex;
use proconsul_types::internal::metric;

use super::{Closed, Entry, entry::DETECTING, history::History, log::Quiet, reserve::Reserve};
use crate::{
    Reason, Row,
    driver::entry::EntryExt as _,
    routes::{ROW_COUNT, rows},
};

/// Tracks a port's open connections, its recently closed connections with their reasons, and totals by route and by reason.
#[derive(Debug)]
pub struct Registry {
    /// The capacity that is reserved for Raft. It applies to all listeners that share this registry.
    pub(super) reserve: Option<Reserve>,
    live: Mutex<HashMap<u64, Arc<Entry>>>,
    /// The ids of the open connections that have not selected a route yet.
    handshakes: Mutex<BTreeSet<u64>>,
    next: AtomicU64,
    /// Overrides the server port's configured limit of connections per client, once `set_server_port_limit` has been called.
    pub(super) server_port_limit: Mutex<Option<usize>>,
    /// Number of connections accepted for each row of the route table, in the order of [`rows`].
    accepted: [AtomicU64; ROW_COUNT],
    left: [AtomicU64; ROW_COUNT],
    past: Mutex<Past>,
    log_limit: Quiet<(Option<IpAddr>, &'static str)>,
    /// Whether log lines include each reason's advice. The advice refers to Consul's routes and settings, so applications turn it off.
    logs_advice: bool,
}

#[derive(Debug, Default)]
struct Past {
    history: History,
    reasons: HashMap<Reason, u64>,
}

/// The numbers of accepted and of currently open connections for one protocol, such as Raft or gRPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RouteCounts {
    /// The route table's row for the protocol whose connections are counted.
    pub row: &'static Row,
    /// Connections that have selected this route since the registry was created.
    pub accepted: u64,
    /// Connections that are open now.
    pub live: u64,
}

impl Default for Registry {
    fn default() -> Self {
        Self {
            reserve: None,
            live: Mutex::default(),
            handshakes: Mutex::default(),
            next: AtomicU64::new(1),
            server_port_limit: Mutex::default(),
            accepted: [const { AtomicU64::new(0) }; ROW_COUNT],
            left: [const { AtomicU64::new(0) }; ROW_COUNT],
            past: Mutex::default(),
            log_limit: Quiet::default(),
            logs_advice: true,
        }
    }
}

impl Registry {
    /// Creates an empty registry.
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Returns every open connection, the oldest first.
    pub fn entries(&self) -> Vec<Arc<Entry>> {
        let mut entries: Vec<_> = self.live.lock().values().cloned().collect();
        entries.sort_unstable_by_key(|entry| entry.id());
        entries
    }

    /// Returns the open connection with this id.
    pub fn get(&self, id: u64) -> Option<Arc<Entry>> {
        self.live.lock().get(&id).cloned()
    }

    /// Returns the number of live connections.
    pub fn len(&self) -> usize {
        self.live.lock().len()
    }

    /// Returns true if there is no live connection.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Closes a connection immediately with `Reason::Killed`, and cancels its calls in flight. Returns false if no open connection has
    /// this id.
    pub fn kill(&self, id: u64) -> bool {
        let entry = self.get(id);
        if let Some(entry) = &entry {
            entry.kill();
        }
        entry.is_some()
    }

    /// Returns the history of recently closed connections, the newest first. Connections with the same IP address, route and reason are
    /// merged into one item with a count.
    pub fn closed(&self) -> Vec<Closed> {
        self.past.lock().history.closes()
    }

    /// Returns the numbers of accepted and open connections for each protocol: first for the server port ([`ROUTES`](crate::ROUTES)), then
    /// for the gRPC ports ([`PORTS`](crate::PORTS)).
    pub fn routes(&self) -> Vec<RouteCounts> {
        let counts = rows().zip(self.accepted.iter().zip(&self.left));
        counts
            .map(|(row, (accepted, left))| {
                // Load `left`, the count of closed connections, before `accepted`, so that `accepted` is never less than `left`.
                let (left, accepted) = (left.load(Relaxed), accepted.load(Relaxed));
                RouteCounts { row, accepted, live: accepted.saturating_sub(left) }
            })
            .collect()
    }

    /// Returns the number of closed connections for each reason that occurred, the most frequent first.
    pub fn reasons(&self) -> Vec<(Reason, u64)> {
        let mut reasons: Vec<_> = self.past.lock().reasons.iter().map(|(reason, count)| (*reason, *count)).collect();
        reasons.sort_unstable_by_key(|(reason, count)| (std::cmp::Reverse(*count), reason.label()));
        reasons
    }

    pub(super) fn register(self: &Arc<Self>, peer: SocketAddr) -> Registration {
        let entry = Arc::new(Entry::new(self.next.fetch_add(1, Relaxed), peer, Instant::now()));
        self.live.lock().insert(entry.id(), Arc::clone(&entry));
        self.handshakes.lock().insert(entry.id());
        Registration { registry: Arc::clone(self), entry, reason: None }
    }

    /// If more than `max` connections have not selected a route yet, removes the oldest from that set and returns it for the caller to
    /// close.
    pub(super) fn oldest_handshake_beyond(&self, max: usize) -> Option<Arc<Entry>> {
        let mut handshakes = self.handshakes.lock();
        if handshakes.len() > max { self.get(handshakes.pop_first()?) } else { None }
    }

    pub(super) fn set_route(&self, entry: &Entry, row: &'static Row) {
        self.handshakes.lock().remove(&entry.id());
        if let Some(accepted) = self.accepted.get(entry.set_row(row)) {
            accepted.fetch_add(1, Relaxed);
        }
    }

    /// Records a connection that was closed right after it was accepted.
    pub(super) fn refused(&self, peer: SocketAddr, reason: Reason, detail: Option<&str>) {
        let detail = detail.map(Into::into);
        self.record(Closed { peer: Some(peer), route: DETECTING, reason, detail, at: Instant::now(), count: 1 });
    }

    /// Records that `accept` has failed because file descriptors or memory have run out.
    pub(super) fn exhausted(&self, error: &io::Error) {
        let (reason, detail) = (Reason::OutOfDescriptors, Some(error.to_string().into()));
        self.record(Closed { peer: None, route: DETECTING, reason, detail, at: Instant::now(), count: 1 });
    }

    fn unregister(&self, entry: &Entry, reason: Reason) {
        self.handshakes.lock().remove(&entry.id());
        self.live.lock().remove(&entry.id());
        let left = entry.row().and_then(|row| rows().position(|one| one == row));
        if let Some(left) = left.and_then(|index| self.left.get(index)) {
            left.fetch_add(1, Relaxed);
        }
        let (peer, route, detail) = (Some(entry.peer()), entry.label(), entry.take_note());
        self.record(Closed { peer, route, reason, detail, at: Instant::now(), count: 1 });
    }

    /// Counts a closed connection in the metrics, logs it, and adds it to the history.
    fn record(&self, closed: Closed) {
        let reason = closed.reason;
        // A record without a peer describes a failed `accept`, which must not count as a closed connection.
        if closed.peer.is_some() {
            metrics::counter!(metric::RPC_CONN_CLOSED.name, "reason" => reason.label()).increment(1);
        }
        self.log(&closed);
        let mut past = self.past.lock();
        *past.reasons.entry(reason).or_default() += 1;
        past.history.add(closed);
    }

    fn log(&self, closed: &Closed) {
        let (reason, route) = (closed.reason, closed.route);
        let peer = closed.peer.map(tracing::field::display);
        let detail = closed.detail.as_deref();
        if !reason.is_loud() {
            tracing::debug!(peer, route, reason = reason.label(), detail, "connection closed");
            return;
        }
        let key = (closed.peer.map(|peer| peer.ip().to_canonical()), reason.label());
        let Some(repeated) = self.log_limit.pass(key, closed.at) else { return };
        if closed.peer.is_none() {
            tracing::error!(detail, repeated, "failed to accept RPC conn: {reason}");
        } else {
            let text = if self.logs_advice { reason.to_string() } else { reason.what().into() };
            tracing::warn!(peer, route, reason = reason.label(), detail, repeated, "connection closed: {text}");
        }
    }
}

/// The methods of a [`Registry`] for proconsul's own servers.
pub trait RegistryExt {
    /// Creates a registry for an application's port. Its log lines omit the advice, which refers to the Consul agent's settings.
    fn without_advice() -> Arc<Self>;

    /// Creates an empty registry whose listeners reserve capacity for Raft.
    fn with_reserve(reserve: Reserve) -> Arc<Self>;

    /// Changes the server port's `max_conns_per_client`. The limit applies to new connections only, and 0 means no limit.
    fn set_server_port_limit(&self, max_conns_per_client: usize);
}

impl RegistryExt for Registry {
    fn without_advice() -> Arc<Self> {
        Arc::new(Self { logs_advice: false, ..Self::default() })
    }

    fn with_reserve(reserve: Reserve) -> Arc<Self> {
        Arc::new(Self { reserve: Some(reserve), ..Self::default() })
    }

    fn set_server_port_limit(&self, max_conns_per_client: usize) {
        *self.server_port_limit.lock() = Some(max_conns_per_client);
    }
}

/// Keeps a connection in the registry. Dropping this guard removes the entry and records why the connection closed.
pub(super) struct Registration {
    registry: Arc<Registry>,
    pub(super) entry: Arc<Entry>,
    pub(super) reason: Option<Reason>,
}

impl Drop for Registration {
    fn drop(&mut self) {
        let reason = match self.reason {
            None | Some(Reason::Stopped) if self.entry.is_displaced() => Reason::Idle,
            Some(reason) => reason,
            None if self.entry.is_killed() && self.entry.is_distrusted() => Reason::TlsReloaded,
            None if self.entry.is_killed() => Reason::Killed,
            None if std::thread::panicking() => Reason::Internal,
            // The connection's task recorded no close reason, was not killed, and is not panicking. So the runtime dropped it while
            // shutting down.
            None => Reason::Stopped,
        };
        self.registry.unregister(&self.entry, reason);
    }
}
