//! Tracks the open connections of a listening port so that they can be drained or closed together, and classifies why each connection has
//! closed.
//!
//! Both `proconsul-rpc` and `proconsul-server` need this code. It is a separate crate so that an edit of either does
//! not rebuild the other.
#[cfg(feature = "grpc")]
mod grpc; // gRPC connections

use std::{collections::HashMap, error::Error as _, io::ErrorKind, ops::Deref, sync::Arc};

use parking_lot::Mutex;
use proconsul_mux::{Reason, driver::Entry};
use proconsul_netrpc::server::{Connection, End};
use proconsul_router::ErrorChain;
use proconsul_types::{Stop, internal::metric};
use proconsul_yamux::SessionError;

#[cfg(feature = "grpc")]
pub use self::grpc::{GRPC_HANDSHAKE_TIMEOUT, serve_grpc};

/// A connection that can be asked to close.
pub trait Stoppable {
    /// Asks the connection to drain, or to close at once.
    fn stop(&self, how: Stop);
}

impl Stoppable for Connection {
    fn stop(&self, how: Stop) {
        self.stop(how);
    }
}

/// The open connections of a port, by their IDs in the port's registry.
pub struct OpenConnections<C>(Mutex<State<C>>);

struct State<C> {
    open: HashMap<u64, Arc<C>>,
    stop: Stop,
}

impl<C> Default for OpenConnections<C> {
    fn default() -> Self {
        Self(Mutex::new(State { open: HashMap::new(), stop: Stop::No }))
    }
}

impl<C: Stoppable> OpenConnections<C> {
    /// Registers a connection until the guard is dropped. If [`stop`](Self::stop) has already been called, the
    /// connection is stopped at once.
    pub fn register(&self, id: u64, connection: Arc<C>) -> Registered<'_, C> {
        let mut state = self.0.lock();
        state.open.insert(id, Arc::clone(&connection));
        if state.stop != Stop::No {
            connection.stop(state.stop);
        }
        Registered { list: self, id, connection }
    }

    /// Stops every open connection, and every connection that is registered later.
    pub fn stop(&self, how: Stop) {
        let mut state = self.0.lock();
        state.stop = how;
        state.open.values().for_each(|connection| connection.stop(how));
    }

    /// Returns true after [`stop`](Self::stop).
    pub fn is_stopping(&self) -> bool {
        self.0.lock().stop != Stop::No
    }

    /// Returns the number of open connections.
    pub fn count(&self) -> usize {
        self.0.lock().open.len()
    }

    /// Returns the connection with this number.
    pub fn get(&self, id: u64) -> Option<Arc<C>> {
        self.0.lock().open.get(&id).cloned()
    }

    /// Returns all open connections.
    pub fn list(&self) -> Vec<Arc<C>> {
        self.0.lock().open.values().cloned().collect()
    }
}

/// A guard that keeps a connection in [`OpenConnections`] until it is dropped.
pub struct Registered<'l, C> {
    list: &'l OpenConnections<C>,
    id: u64,
    connection: Arc<C>,
}

impl<C> Deref for Registered<'_, C> {
    type Target = Arc<C>;

    fn deref(&self) -> &Arc<C> {
        &self.connection
    }
}

impl<C> Drop for Registered<'_, C> {
    fn drop(&mut self) {
        self.list.0.lock().open.remove(&self.id);
    }
}

/// Returns the reason why a net/rpc connection has closed. After an error, it also notes the error in `entry`, and
/// counts it if it is a fault.
pub fn record_end(connection: &Connection, ended: Result<(), End>, entry: &Entry) -> Reason {
    let end = match ended {
        Ok(()) if connection.stopping() == Stop::No => return Reason::PeerClosed,
        Ok(()) => return Reason::Stopped,
        Err(end) => end,
    };
    let reason = close_reason(&end);
    // Consul's metric counts connections that were closed for a fault. A stop, a network failure or a close by the peer
    // is not one.
    if !matches!(reason, Reason::Stopped | Reason::Reset | Reason::PeerClosed) {
        metrics::counter!(metric::RPC_REQUEST_ERROR.name).increment(1);
    }
    entry.note(with_causes(&end));
    reason
}

fn with_causes(end: &End) -> String {
    // The message of `End::Session` already includes the session's error, so start the chain at that error's source.
    let cause = if let End::Session(error) = end { error.source() } else { end.source() };
    cause.map_or_else(|| end.to_string(), |cause| format!("{end}: {}", ErrorChain(cause)))
}

/// Maps the end of a net/rpc connection to the reason that the port reports.
fn close_reason(end: &End) -> Reason {
    use SessionError::{GoAway, KeepaliveTimeout, OpenTimeout, WriteTimeout};
    match end {
        End::Stopped => Reason::Stopped,
        // A TLS connection was closed without `close_notify`. That is normal, because few peers other than Go's send
        // it.
        End::Io(error) if error.kind() == ErrorKind::UnexpectedEof => Reason::PeerClosed,
        End::Io(_) => Reason::Reset,
        End::SlowReader { .. } | End::Session(WriteTimeout) => Reason::SlowReader,
        End::SlowRequest { .. } => Reason::SlowRequest,
        End::Malformed => Reason::Malformed,
        End::Refused => Reason::RequestRefused,
        End::Session(KeepaliveTimeout | OpenTimeout(_)) => Reason::YamuxKeepalive,
        End::Session(GoAway(_)) => Reason::YamuxGoAway,
        End::Session(_) => Reason::YamuxViolation,
    }
}

#[cfg(test)]
mod tests;
