//! Adapts the receive windows and write sizes of yamux and HTTP/2 to the link. This crate is internal.
//!
//! A sender can transfer at most one window in each round trip. So, as in QUIC's window auto-tuning, a stream's window
//! grows while its reader consumes it within about two round trips. [`ReceiveWindows`] does that within one memory
//! budget for each connection, and [`BatchSize`] keeps a sender's queue of unwritten data short. [`Gather`] lets a
//! burst of requests share a write. The crate handles no frames, reads no clock and holds no data.
mod batch; // the size of a connection's next write
mod flight; // the window that the next reply is granted in advance
mod gather; // when a burst of requests shares a write
mod rule; // from a reader's rate to a window's size
#[cfg(test)]
mod tests;
mod windows; // the windows of one connection, and their budget

pub use batch::BatchSize;
pub use gather::Gather;
pub use windows::{ReaderProgress, ReceiveWindows};

/// Size up to which a stream's window grows.
pub const WINDOW_BYTES_MAX: u32 = 16 << 20;
/// Largest window that a stream inherits from the connection's earlier streams, before any of its own data is read.
pub const REMEMBERED_BYTES_MAX: u32 = 4 << 20;
/// A connection's memory budget. It covers the unread bytes of all streams, plus the window growth of the streams that
/// are being read.
pub const BUDGET_BYTES: usize = 64 << 20;
