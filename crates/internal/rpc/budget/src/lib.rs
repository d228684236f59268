//! Keeps costly calls off the threads that serve connections.
//!
//! Nobody knows in advance what a call costs: the same list is ten rows in one datacenter and a million in another. So every call
//! begins on its connection's thread, and the loops whose length a caller decides report their progress with [`spend`]. A read that
//! has used up its turn is interrupted there, and starts again on a bounded pool. A cheap call never reads a clock or changes threads.
//!
//! An interruption unwinds the stack as a panic does, without the panic hook. It never yields a partial result, but code that calls
//! [`spend`] must leave shared data consistent when it unwinds. With `panic = "abort"` nothing is interrupted.
//!
//! Without the feature `tokio` there is only [`spend`], which does nothing then. Not here: what a call is, and which calls are reads.
//!
//! The module `spare` saves those threads the page faults of large messages.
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

/// Size of a request from which on it is decoded on the pool.
pub const LARGE_REQUEST_BYTES: usize = 32 * 1024;

/// Bytes that count as one unit of work when they are copied or searched.
pub const BYTES_PER_UNIT: usize = 128;

/// Reports work of the current thread. One unit is about one row that is visited, or [`BYTES_PER_UNIT`] bytes.
///
/// The units decide when the clock is read, so they need not be exact. This call unwinds if the work is interrupted.
#[inline]
pub fn spend(units: usize) {
    #[cfg(feature = "tokio")]
    meter::spend(units as u64);
    #[cfg(not(feature = "tokio"))]
    let _unmetered = units;
}

/// As [`spend`], for one item of this many bytes.
#[inline]
pub fn spend_on_bytes(bytes: usize) {
    spend(1 + bytes / BYTES_PER_UNIT);
}
