//! The limit on the request bytes that a whole server holds, for both RPC systems.
//!
//! Memory is limited by flow control and by admission control. A connection never stops reading, and accepts every byte
//! within a window that it has granted. It [charges](MemoryCharge) the bytes that no handler has taken yet. The sum of
//! all charges decides whether more window is granted, and whether new calls are admitted:
//!
//! | charged | a message beyond its stream's window | a new call |
//! |---|---|---|
//! | below half of the limit | gets window as it arrives | begins |
//! | from half on ([tight](RequestMemory::is_tight)) | waits for a [`Reservation`] | begins |
//! | at the limit ([full](RequestMemory::is_full)) | the same | is [refused](ConnectionMemory::refuses_calls), if its connection exceeds its allowance |
//!
//! Slowing all senders equally would deadlock, because only a complete message frees memory. So a quarter of the limit
//! is a reserve, from which a message reserves all its missing bytes at once. Reservations are taken and released by
//! the connection's task, through its [`PartialMessages`], and never by a handler. A handler that is no longer polled
//! therefore cannot block other handlers.
mod growth; // accounts for the growth of receive windows
mod partial; // the unfinished messages of one connection
mod reserve; // the queue for the reserve
#[cfg(test)]
mod tests;

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use proconsul_types::internal::metric;

use self::reserve::Reserve;
pub use self::{
    growth::WindowGrowth,
    partial::{MessageProgress, Pace, PartialMessages},
    reserve::Reservation,
};

/// The request bytes that all connections of a server hold.
pub struct RequestMemory {
    bytes_max: usize,
    charged: AtomicUsize,
    /// The total bytes by which the receive windows of all connections have grown: the sum of all [`WindowGrowth`].
    growth: AtomicUsize,
    reserve: Mutex<Reserve>,
}

impl RequestMemory {
    /// The default limit on the request bytes that a server holds in memory.
    pub const DEFAULT_BYTES_MAX: usize = 512 * 1024 * 1024;
    /// Bytes that a connection may hold even while the server is full, so that small calls are served.
    pub const CONNECTION_ALLOWANCE_BYTES: usize = 256 * 1024;
    /// The bytes of an incomplete request message that must arrive to reset its stall detection.
    ///
    /// Every flow-control window is larger than this, so a smaller message never has to wait for the server to reserve memory for it.
    pub const PROGRESS_BYTES: usize = 16 * 1024;
    /// The error for a request whose sender makes no progress.
    pub const STALLED: &str = "the request has stalled while the server is short of memory (`request_memory_max`)";
    /// The error for a call that is refused at the limit.
    pub const FULL: &str = "the server holds as many request bytes as `request_memory_max` allows";

    /// Creates a limit, which is at least 1 MiB.
    pub fn new(bytes_max: usize) -> Self {
        let bytes_max = bytes_max.max(1024 * 1024);
        Self {
            bytes_max,
            charged: AtomicUsize::new(0),
            growth: AtomicUsize::new(0),
            reserve: Mutex::new(Reserve::new(bytes_max / 4)),
        }
    }

    /// Creates the account in which one connection's request bytes are counted towards this limit.
    pub fn connection(self: &Arc<Self>) -> ConnectionMemory {
        ConnectionMemory(Arc::new(Account { server: Arc::clone(self), charged: AtomicUsize::new(0) }))
    }

    /// Returns a [`MemoryCharge`] of zero bytes that counts towards the server's limit, but not towards any existing
    /// connection.
    pub fn charge(self: &Arc<Self>) -> MemoryCharge {
        self.connection().charge(0)
    }

    /// Returns the limit.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Returns the request bytes that currently count towards the limit, over all connections.
    pub fn charged(&self) -> usize {
        self.charged.load(Relaxed)
    }

    /// Returns true if the request bytes in memory have reached half of the limit. Senders of large messages are then slowed down.
    pub fn is_tight(&self) -> bool {
        self.charged() >= self.bytes_max / 2
    }

    /// Returns true if the request bytes that the server holds have reached the limit.
    pub fn is_full(&self) -> bool {
        self.charged() >= self.bytes_max
    }
}

impl Default for RequestMemory {
    fn default() -> Self {
        Self::new(Self::DEFAULT_BYTES_MAX)
    }
}

impl fmt::Debug for RequestMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("RequestMemory");
        fields.field("bytes_max", &self.bytes_max).field("charged", &self.charged()).finish_non_exhaustive()
    }
}

/// Why a call is refused for memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemoryRefusal {
    /// The server's request memory has reached its limit, and the call's connection holds more than the
    /// [256 KiB that are always allowed](ConnectionMemory::refuses_calls).
    Full,
    /// The sender has stalled within a message while memory was tight.
    Stalled,
    /// The open calls of a gRPC connection have too many large headers.
    Headers,
}

impl MemoryRefusal {
    /// Adds refused calls to the counter `rpc.request_memory.refused`.
    #[inline]
    pub fn count(self, calls: u32) {
        if calls > 0 {
            metrics::counter!(metric::RPC_REQUEST_MEMORY_REFUSED.name, "cause" => self.label()).increment(calls.into());
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Stalled => "stalled",
            Self::Headers => "headers",
        }
    }
}

/// The part of a [`RequestMemory`] that one connection and its calls hold.
#[derive(Clone, Debug)]
pub struct ConnectionMemory(Arc<Account>);

#[derive(Debug)]
struct Account {
    server: Arc<RequestMemory>,
    charged: AtomicUsize,
}

impl ConnectionMemory {
    /// Returns the server-wide memory accounting to which this connection belongs.
    pub fn server(&self) -> &Arc<RequestMemory> {
        &self.0.server
    }

    /// Charges bytes to the connection and its server.
    #[inline]
    pub fn charge(&self, bytes: usize) -> MemoryCharge {
        let mut charge = MemoryCharge { connection: self.clone(), bytes: 0 };
        charge.set(bytes);
        charge
    }

    /// Returns the request bytes that this connection and its calls currently hold in memory.
    pub fn charged(&self) -> usize {
        self.0.charged.load(Relaxed)
    }

    /// Returns true if new calls must be refused: the server's request memory has reached its limit, and this connection holds more than
    /// [256 KiB](RequestMemory::CONNECTION_ALLOWANCE_BYTES) of it.
    #[inline]
    pub fn refuses_calls(&self) -> bool {
        self.charged() > RequestMemory::CONNECTION_ALLOWANCE_BYTES && self.server().is_full()
    }
}

/// Bytes that count towards a [`RequestMemory`] until this is dropped.
#[derive(Debug)]
pub struct MemoryCharge {
    connection: ConnectionMemory,
    bytes: usize,
}

impl MemoryCharge {
    /// Returns the memory account of the connection towards which these bytes count.
    pub fn connection(&self) -> &ConnectionMemory {
        &self.connection
    }

    /// Returns the charged bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sets the charged bytes. They are in memory already, so this cannot fail.
    #[inline]
    pub fn set(&mut self, bytes: usize) {
        // The sums wrap, so adding the wrapped difference also subtracts.
        let change = bytes.wrapping_sub(std::mem::replace(&mut self.bytes, bytes));
        if change != 0 {
            let Account { server, charged } = &*self.connection.0;
            charged.fetch_add(change, Relaxed);
            let before = server.charged.fetch_add(change, Relaxed);
            report(before, before.wrapping_add(change));
        }
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// Updates the gauge of the server's request memory, but only when that memory crosses a multiple of 1 MiB. Small
/// requests thus rarely pay for the update.
fn report(before: usize, after: usize) {
    if before >> 20 != after >> 20 {
        metrics::gauge!(metric::RPC_REQUEST_MEMORY.name).set((after >> 20 << 20) as f64);
    }
}
