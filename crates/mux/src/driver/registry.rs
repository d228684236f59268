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

/// Registry of the port: live connections, the last closed ones with their reasons, and totals by route and reason.
#[derive(Debug)]
pub struct Registry {
    /// Raft's share of all ports that register here.
    pub(super) reserve: Option<Reserve>,
    live: Mutex<HashMap<u64, Arc<Entry>>>,
    /// Numbers of the live connections that have no route yet.
    handshakes: Mutex<BTreeSet<u64>>,
    next: AtomicU64,
    /// Limit of connections for each client of the server port, if it has changed since the start.
    pub(super) server_port_limit: Mutex<Option<usize>>,
    /// Number of connections accepted for each row, in the order of [`rows`].
    accepted: [AtomicU64; ROW_COUNT],
    left: [AtomicU64; ROW_COUNT],
    past: Mutex<Past>,
    log_limit: Quiet<(Option<IpAddr>, &'static str)>,
    /// Log lines have the advice of their reasons, which is about Consul's routes and configuration.
    logs_advice: bool,
}

#[derive(Debug, Default)]
struct Past {
    history: History,
    reasons: HashMap<Reason, u64>,
}

/// Number of connections of a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RouteCounts {
    /// Row of the route.
    pub row: &'static Row,
    /// Connections since the start.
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

    /// Returns every live connection, ordered by number, the oldest first.
    pub fn entries(&self) -> Vec<Arc<Entry>> {
        let mut entries: Vec<_> = self.live.lock().values().cloned().collect();
        entries.sort_unstable_by_key(|entry| entry.id());
        entries
    }

    /// Returns the live connection with this number.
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

    /// Ends a connection at once, for `Reason::Killed`; its pending calls are dropped. Returns false if there is none with this
    /// number.
    pub fn kill(&self, id: u64) -> bool {
        let entry = self.get(id);
        if let Some(entry) = &entry {
            entry.kill();
        }
        entry.is_some()
    }

    /// Returns the last closed connections of the last peers, the newest first. Those with the same peer, route and reason are
    /// one item, with their count.
    pub fn closed(&self) -> Vec<Closed> {
        self.past.lock().history.closes()
    }

    /// Returns the number of connections of each row of [`ROUTES`](crate::ROUTES), and then of [`PORTS`](crate::PORTS).
    pub fn routes(&self) -> Vec<RouteCounts> {
        let counts = rows().zip(self.accepted.iter().zip(&self.left));
        counts
            .map(|(row, (accepted, left))| {
                // Loaded in this order, so that `accepted` is never less than `left`.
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

    /// Returns the oldest connection without a route if there are more than `max`. It no longer counts as one of them.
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

    /// Records that connections cannot be accepted.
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

    /// Counts, logs and keeps a closed connection.
    fn record(&self, closed: Closed) {
        let reason = closed.reason;
        // Without a peer, no connection was accepted, so none was closed.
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
    /// Creates the registry of an application's port, whose log has no advice on the agent's settings.
    fn without_advice() -> Arc<Self>;

    /// Creates an empty registry whose ports keep a reserve for Raft.
    fn with_reserve(reserve: Reserve) -> Arc<Self>;

    /// Replaces `max_conns_per_client` of the server port, for new connections; 0: no limit.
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

/// Guard of a connection's entry in the registry; removes it on drop.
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
            // The runtime shuts down.
            None => Reason::Stopped,
        };
        self.registry.unregister(&self.entry, reason);
    }
}
