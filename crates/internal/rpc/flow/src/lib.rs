//! Sizes the receive windows and the writes of yamux and HTTP/2 to their link. This crate is internal.
//!
//! A sender moves at most one window in each round trip. So, as in QUIC, a stream's window grows while its reader uses
//! it up within about two round trips. [`ReceiveWindows`] does that within one budget for each connection, and
//! [`BatchSize`] keeps a sender's unwritten data short. Not here: frames, clocks and buffers.
mod batch; // the size of a connection's next write
mod flight; // the window with which the next reply begins
mod rule; // from a reader's rate to a window's size
#[cfg(test)]
mod tests;
mod windows; // the windows of one connection, and their budget

pub use batch::BatchSize;
pub use windows::{Progress, ReceiveWindows};

/// Size up to which a stream's window grows.
pub const WINDOW_BYTES_MAX: u32 = 16 << 20;
/// Largest window that a stream gets from the connection's earlier streams before any of its own data has been read.
pub const REMEMBERED_BYTES_MAX: u32 = 4 << 20;
/// A connection's budget for the unread bytes of all its streams, and the growth of the streams that are being read.
pub const BUDGET_BYTES: usize = 64 << 20;
