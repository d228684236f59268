//! Limits the memory of the calls that wait for the tower layers of a server from `Server::builder` to become ready.
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use crate::Fault;

/// Default of [`ServerBuilder::waiting_bytes_max`](super::ServerBuilder::waiting_bytes_max).
pub const WAITING_BYTES_MAX: usize = 128 * 1024 * 1024;

/// The bytes of waiting calls that each connection may have even when the server is over its limit.
///
/// So overload rejects calls on the connections that caused it, while small calls on other connections can still queue.
const CONNECTION_SHARE_BYTES: usize = 64 * 1024;

/// The estimated memory of a waiting call in addition to its request, for its task and its bookkeeping.
const CALL_OVERHEAD_BYTES: usize = 1024;

/// Counts the bytes of waiting calls, for a whole server and for one of its connections.
#[derive(Clone)]
pub(super) struct WaitingBytes {
    limit: usize,
    of_server: Arc<AtomicUsize>,
    of_connection: Arc<AtomicUsize>,
}

/// A guard for a call that is queued until the tower service is ready. It counts the call's bytes towards the server's and the connection's
/// totals until it is dropped.
pub(super) struct WaitingCharge {
    counts: WaitingBytes,
    bytes: usize,
}

impl WaitingBytes {
    pub(super) fn new(limit: usize) -> Self {
        Self { limit, of_server: Arc::default(), of_connection: Arc::default() }
    }

    pub(super) fn for_new_connection(&self) -> Self {
        Self { of_connection: Arc::default(), ..self.clone() }
    }

    /// Counts a call's request towards the memory limit for calls that are queued until the tower service is ready. A request of any size
    /// is admitted while the server is below that limit.
    ///
    /// # Errors
    /// The server is over the limit, and this call would take the bytes that its connection has queued above [`CONNECTION_SHARE_BYTES`].
    pub(super) fn charge(&self, request_bytes: usize) -> Result<WaitingCharge, Fault> {
        let bytes = request_bytes + CALL_OVERHEAD_BYTES;
        let in_server = self.of_server.fetch_add(bytes, Relaxed);
        let in_connection = self.of_connection.fetch_add(bytes, Relaxed) + bytes;
        let charge = WaitingCharge { counts: self.clone(), bytes };
        if in_server > self.limit && in_connection > CONNECTION_SHARE_BYTES {
            tracing::debug!(
                waiting_bytes = in_server,
                "a call is refused, because too many bytes of calls are waiting"
            );
            return Err(Fault::answer(format!(
                "rpc: server is overloaded: more than {} bytes of calls are waiting; call later, or raise its waiting_bytes_max",
                self.limit
            )));
        }
        Ok(charge)
    }
}

impl Drop for WaitingCharge {
    fn drop(&mut self) {
        self.counts.of_server.fetch_sub(self.bytes, Relaxed);
        self.counts.of_connection.fetch_sub(self.bytes, Relaxed);
    }
}
