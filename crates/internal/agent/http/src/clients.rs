//! The open connections, and the limits on what one client may hold.
mod limited; // tokens that exceed their rates
mod unsent; // large responses that a client has not read yet

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use parking_lot::Mutex;
use proconsul_types::internal::metric;
use tokio::task::AbortHandle;

pub(crate) use self::limited::RecentRefusals;
use self::unsent::UnsentResponses;

/// Bytes of a request's head or body that are buffered without being charged to its client.
const FREE_BUFFER_BYTES: usize = 8 << 10;

/// Bytes of request heads and bodies that one client may have buffered.
const CLIENT_BUFFER_BYTES_MAX: usize = 128 << 20;

/// Bytes of request heads and bodies that all clients together may have buffered.
const TOTAL_BUFFER_BYTES_MAX: usize = 512 << 20;

/// Bytes that a client may have buffered even while others have used up [`TOTAL_BUFFER_BYTES_MAX`].
const GUARANTEED_BUFFER_BYTES: usize = 1 << 20;

/// Number of idle connections that are closed at once when file descriptors run short.
const IDLE_CLOSED_AT_ONCE: usize = 32;

/// Value of [`Connection::in_flight`] once the connection has been chosen for closing.
const CLOSED: usize = usize::MAX;

/// All clients of the HTTP API. A client is an IP address; the users of Unix sockets count as one client.
pub(crate) struct Clients {
    open: Mutex<OpenConnections>,
    connections_per_client_max: AtomicUsize,
    client_buffer_bytes_max: usize,
    buffered_bytes: AtomicUsize,
}

#[derive(Default)]
struct OpenConnections {
    next_id: u64,
    /// The oldest connection comes first.
    by_id: BTreeMap<u64, Arc<Connection>>,
    /// Number of connections and memory use of each client.
    by_client: HashMap<Option<IpAddr>, (usize, Arc<ClientMemory>)>,
}

/// The memory that all connections of one client hold.
#[derive(Default)]
struct ClientMemory {
    buffered_bytes: AtomicUsize,
    unsent: Arc<UnsentResponses>,
    refusals: RecentRefusals,
}

/// A client's address as a log line has it: `@` for a Unix socket.
pub(crate) struct Peer(pub(crate) Option<SocketAddr>);

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(peer) => peer.fmt(f),
            None => f.write_str("@"),
        }
    }
}

/// One open connection.
pub(crate) struct Connection {
    /// Address of the client; `None` on a Unix socket.
    pub(crate) peer: Option<SocketAddr>,
    clients: Arc<Clients>,
    client: Arc<ClientMemory>,
    /// Number of [`InFlight`] guards, or [`CLOSED`].
    in_flight: AtomicUsize,
    /// Number of those guards that belong to a blocking query.
    blocking: AtomicUsize,
    is_closing: AtomicBool,
    task: OnceLock<AbortHandle>,
}

/// A connection's place among its client's connections. Dropping it frees the place.
pub(crate) struct Admission {
    pub(crate) connection: Arc<Connection>,
    id: u64,
}

impl Clients {
    /// `request_bytes_max` is the largest request that the settings allow. A client can always buffer two such requests.
    pub(crate) fn new(connections_per_client_max: usize, request_bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            open: Mutex::default(),
            connections_per_client_max: connections_per_client_max.into(),
            client_buffer_bytes_max: CLIENT_BUFFER_BYTES_MAX.max(request_bytes_max.saturating_mul(2)),
            buffered_bytes: AtomicUsize::new(0),
        })
    }

    /// Sets the limit for new connections. Zero means no limit.
    pub(crate) fn set_connections_per_client_max(&self, limit: usize) {
        self.connections_per_client_max.store(limit, Relaxed);
    }

    /// Registers a new connection; `None` if its client has too many.
    pub(crate) fn admit(self: &Arc<Self>, peer: Option<SocketAddr>) -> Option<Admission> {
        let limit = self.connections_per_client_max.load(Relaxed);
        let open = &mut *self.open.lock();
        let (count, client) = open.by_client.entry(peer.map(|peer| peer.ip())).or_default();
        if limit > 0 && *count >= limit {
            return None;
        }
        *count += 1;
        let connection = Arc::new(Connection {
            peer,
            clients: Arc::clone(self),
            client: Arc::clone(client),
            in_flight: AtomicUsize::new(0),
            blocking: AtomicUsize::new(0),
            is_closing: AtomicBool::new(false),
            task: OnceLock::new(),
        });
        open.next_id += 1;
        open.by_id.insert(open.next_id, Arc::clone(&connection));
        metrics::gauge!(metric::API_HTTP_CONNECTIONS.name).increment(1.0);
        Some(Admission { connection, id: open.next_id })
    }

    /// Closes some of the oldest connections that have no request in flight, and returns their number.
    pub(crate) fn close_idle(&self) -> usize {
        let claim =
            |connection: &&Arc<Connection>| connection.in_flight.compare_exchange(0, CLOSED, Relaxed, Relaxed).is_ok();
        let idle: Vec<_> = self.open.lock().by_id.values().filter(claim).take(IDLE_CLOSED_AT_ONCE).cloned().collect();
        idle.iter().for_each(|connection| connection.abort());
        idle.len()
    }

    /// Closes every connection, whatever it is doing.
    pub(crate) fn close_all(&self) {
        let all: Vec<_> = self.open.lock().by_id.values().cloned().collect();
        all.iter().for_each(|connection| connection.abort());
    }

    /// True if a request is in flight that is not a blocking query.
    pub(crate) fn are_busy(&self) -> bool {
        self.open.lock().by_id.values().any(|connection| connection.in_flight() > connection.blocking.load(Relaxed))
    }

    pub(crate) fn are_gone(&self) -> bool {
        self.open.lock().by_id.is_empty()
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        let client = self.connection.peer.map(|peer| peer.ip());
        let open = &mut *self.connection.clients.open.lock();
        open.by_id.remove(&self.id);
        match open.by_client.get_mut(&client) {
            Some((count, _)) if *count > 1 => *count -= 1,
            _ => drop(open.by_client.remove(&client)),
        }
        metrics::gauge!(metric::API_HTTP_CONNECTIONS.name).decrement(1.0);
    }
}

impl Connection {
    /// Records the task that serves the connection, so that it can be closed from outside.
    pub(crate) fn set_task(&self, task: AbortHandle) {
        self.task.get_or_init(|| task);
    }

    fn abort(&self) {
        if let Some(task) = self.task.get() {
            task.abort();
        }
    }

    /// Marks the connection as in use; `None` if it is being closed for being idle.
    pub(crate) fn begin(self: &Arc<Self>) -> Option<InFlight> {
        self.in_flight.try_update(Relaxed, Relaxed, |count| count.checked_add(1)).ok()?;
        Some(InFlight { connection: Arc::clone(self), is_blocking: false })
    }

    /// Number of [`InFlight`] guards.
    pub(crate) fn in_flight(&self) -> usize {
        Some(self.in_flight.load(Relaxed)).filter(|count| *count != CLOSED).unwrap_or(0)
    }

    /// Charges the body of a response to the client until it is sent; `None` if the client has too much to read already.
    pub(crate) fn charge_response(&self, body: Bytes) -> Option<Bytes> {
        self.client.unsent.charge(body)
    }

    /// Returns true if the client has over a quarter of the connections that it may have.
    pub(crate) fn is_crowded(&self) -> bool {
        let limit = self.clients.connections_per_client_max.load(Relaxed);
        // Each connection has a reference, and so has the table of clients.
        limit > 0 && Arc::strong_count(&self.client) > limit / 4 + 1
    }

    pub(crate) fn refusals(&self) -> &RecentRefusals {
        &self.client.refusals
    }

    /// Makes the current HTTP/1 response the last one, because the start of the next request is unknown.
    pub(crate) fn set_closing(&self) {
        self.is_closing.store(true, Relaxed);
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.is_closing.load(Relaxed)
    }
}

/// Keeps a connection from counting as idle.
pub(crate) struct InFlight {
    pub(crate) connection: Arc<Connection>,
    is_blocking: bool,
}

impl InFlight {
    /// Marks the request as a blocking query, for which a stopping server does not wait.
    pub(crate) fn set_blocking(&mut self) {
        if !std::mem::replace(&mut self.is_blocking, true) {
            self.connection.blocking.fetch_add(1, Relaxed);
        }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.connection.blocking.fetch_sub(self.is_blocking.into(), Relaxed);
        self.connection.in_flight.fetch_sub(1, Relaxed);
    }
}

/// Room for one buffer of a client. Dropping it frees the room.
pub(crate) struct BufferReservation {
    connection: Arc<Connection>,
    charged_bytes: usize,
}

impl BufferReservation {
    pub(crate) fn new(connection: &Arc<Connection>) -> Self {
        Self { connection: Arc::clone(connection), charged_bytes: 0 }
    }

    /// Extends the room to a buffer of `bytes`. Returns false if the client has to drop the buffer.
    pub(crate) fn grow_to(&mut self, bytes: usize) -> bool {
        let more = bytes.saturating_sub(FREE_BUFFER_BYTES + self.charged_bytes);
        if more == 0 {
            return true;
        }
        let Connection { clients, client, .. } = &*self.connection;
        self.charged_bytes += more;
        let own = client.buffered_bytes.fetch_add(more, Relaxed) + more;
        let total = clients.buffered_bytes.fetch_add(more, Relaxed) + more;
        let total_max = TOTAL_BUFFER_BYTES_MAX.max(clients.client_buffer_bytes_max);
        let fits = own <= GUARANTEED_BUFFER_BYTES || (own <= clients.client_buffer_bytes_max && total <= total_max);
        if !fits {
            count_rejection("buffered_bytes");
        }
        fits
    }
}

impl Drop for BufferReservation {
    fn drop(&mut self) {
        if self.charged_bytes > 0 {
            self.connection.client.buffered_bytes.fetch_sub(self.charged_bytes, Relaxed);
            self.connection.clients.buffered_bytes.fetch_sub(self.charged_bytes, Relaxed);
        }
    }
}

/// Counts a connection or request that reached a limit.
pub(crate) fn count_rejection(limit: &'static str) {
    metrics::counter!(metric::API_HTTP_REJECTED.name, "limit" => limit).increment(1);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(last: u8) -> Option<SocketAddr> {
        Some(SocketAddr::from(([192, 0, 2, last], 1)))
    }

    #[test]
    fn the_connection_limit_applies_to_each_client_alone() {
        let clients = Clients::new(2, 0);
        let (first, _second) = (clients.admit(peer(1)).unwrap(), clients.admit(peer(1)).unwrap());
        assert!(clients.admit(peer(1)).is_none());
        assert!(clients.admit(peer(2)).is_some());
        drop(first);
        let _third = clients.admit(peer(1)).unwrap();
        clients.set_connections_per_client_max(0);
        assert!(clients.admit(peer(1)).is_some());
    }

    #[test]
    fn only_idle_connections_are_closed_for_their_descriptors() {
        let clients = Clients::new(0, 0);
        let (idle, busy) = (clients.admit(peer(1)).unwrap(), clients.admit(peer(1)).unwrap());
        let mut request = busy.connection.begin().unwrap();
        assert_eq!(clients.close_idle(), 1);
        assert!(idle.connection.begin().is_none());
        assert!(clients.are_busy());
        request.set_blocking();
        assert!(!clients.are_busy());
        assert_eq!(clients.close_idle(), 0);
    }

    #[test]
    fn clients_that_fill_the_buffers_leave_room_for_the_small_requests_of_others() {
        let clients = Clients::new(0, 0);
        let reserve = |client, bytes| {
            let admission = clients.admit(peer(client)).unwrap();
            let mut reservation = BufferReservation::new(&admission.connection);
            reservation.grow_to(bytes).then_some((admission, reservation))
        };
        let full: Vec<_> = (1..=4).map(|client| reserve(client, CLIENT_BUFFER_BYTES_MAX).unwrap()).collect();
        assert!(reserve(1, GUARANTEED_BUFFER_BYTES).is_none());
        assert!(reserve(1, FREE_BUFFER_BYTES).is_some());
        assert!(reserve(5, GUARANTEED_BUFFER_BYTES).is_some());
        assert!(reserve(5, 2 * GUARANTEED_BUFFER_BYTES).is_none());
        drop(full);
        assert_eq!(clients.buffered_bytes.load(Relaxed), 0);
    }
}
