//! Keeps costly calls off the threads that serve connections.
//!
//! The cost of a call is not known in advance: the same list has ten rows in one datacenter and a million in another. So a call starts on
//! the thread that polls its connection, unless its request is large or the connection's last call of that method was costly. Loops whose
//! length depends on the request report their progress with [`spend`]. A call may run on that thread for one time slice of a millisecond,
//! which this crate calls a *turn*. A read-only call that exceeds its turn is interrupted, and restarts from the beginning on a thread pool
//! of limited size. A cheap call normally neither reads a clock nor changes threads.
//!
//! An interruption unwinds the stack as a panic does, without the panic hook. It never yields a partial result, but code that calls
//! [`spend`] must leave shared data consistent when it unwinds. With `panic = "abort"` nothing is interrupted.
//!
//! Without the feature `tokio`, no work is metered, and [`spend`] does nothing. This crate does not define what a call is, or which calls
//! are read-only; the servers that use it decide that.
//!
//! The module `spare` reuses the buffers of large messages, so that the threads that serve connections take fewer page faults.
#[cfg(feature = "tokio")]
mod alarm; // a timer that calls share
#[cfg(feature = "tokio")]
mod connection; // a connection's share of the pool, and its turn
#[cfg(feature = "tokio")]
mod meter; // counts the work of this thread, and interrupts it
#[cfg(feature = "tokio")]
mod pool; // lanes of threads for costly work
mod scoped; // thread-local values that last for a scope
pub mod spare; // reuses the buffers of large messages
#[cfg(feature = "tokio")]
pub mod standby; // keeps connections running while a user's code blocks a worker
#[cfg(feature = "tokio")]
mod work; // drives a call in its connection's turns or on the pool

#[cfg(feature = "tokio")]
pub use alarm::SharedAlarm;
pub use scoped::{Scoped, Slot};
#[cfg(feature = "tokio")]
pub use {
    connection::{
        Account, CONNECTION_TURN_UNITS, LARGE_REQUESTS_BYTES_MAX, Reservation, Serving, charged_to_connection,
        connection_turn_is_over, hold_reads, reads_are_waiting,
    },
    meter::{TURN, give_up_turn, is_on_pool, repeatable, spent, within},
    pool::{LANE_TIMES, LANE_WIDTH_MAX},
    work::{Work, move_to_pool, poll_move_to_pool, run_on_pool},
};

/// A request of at least this size is decoded on the thread pool instead of its connection's thread.
pub const LARGE_REQUEST_BYTES: usize = 32 * 1024;

/// The number of copied or searched bytes that count as one unit of work, the unit in which a call reports its CPU cost.
pub const BYTES_PER_UNIT: usize = 128;

/// Reports the CPU cost of the running RPC call, so that a long call can be moved off its connection's thread.
///
/// One unit is about the cost of visiting one table row, or of copying [`BYTES_PER_UNIT`] bytes.
///
/// The units mainly decide how often the clock is read, so they need not be exact. If the call has exceeded its time limit and is safe to
/// restart, this function aborts it by unwinding the stack.
#[inline]
pub fn spend(units: usize) {
    #[cfg(feature = "tokio")]
    meter::spend(units as u64);
    #[cfg(not(feature = "tokio"))]
    let _unmetered = units;
}

/// Reports the CPU cost of processing one item of this size to [`spend`], which may abort a long call in order to restart it on a thread
/// pool.
///
/// The item counts as one unit of work, plus one for every [`BYTES_PER_UNIT`] bytes.
#[inline]
pub fn spend_on_bytes(bytes: usize) {
    spend(1 + bytes / BYTES_PER_UNIT);
}
