//! Accounts for the growth of receive windows within a server's memory limit.
use std::sync::{Arc, atomic::Ordering::Relaxed};

use proconsul_types::internal::metric;

use super::RequestMemory;

/// The bytes by which one connection's receive windows have grown. They count towards the server's total window growth until this is
/// dropped.
///
/// Windows grow only while that total, plus the request bytes that the server holds, is below half of its request memory limit. Growth does
/// not count as used memory, because an idle stream may never use its window, and unused window must not cause calls to be rejected.
#[derive(Debug)]
pub struct WindowGrowth {
    server: Arc<RequestMemory>,
    bytes: usize,
}

impl WindowGrowth {
    /// Creates the record for a connection whose receive windows still have their initial size.
    pub fn new(server: &Arc<RequestMemory>) -> Self {
        Self { server: Arc::clone(server), bytes: 0 }
    }

    /// Returns the total bytes by which this connection's receive windows may exceed their initial size, given the server's memory use.
    pub fn allowance(&self) -> usize {
        let of_others = self.server.growth.load(Relaxed).saturating_sub(self.bytes);
        (self.server.bytes_max / 2).saturating_sub(self.server.charged()).saturating_sub(of_others)
    }

    /// Sets the connection's growth, in bytes.
    #[inline]
    pub fn set(&mut self, bytes: usize) {
        // The sum wraps, so adding the wrapped difference also subtracts.
        let change = bytes.wrapping_sub(std::mem::replace(&mut self.bytes, bytes));
        if change != 0 {
            let total = self.server.growth.fetch_add(change, Relaxed).wrapping_add(change);
            metrics::gauge!(metric::RPC_WINDOW_GROWTH.name).set(total as f64);
        }
    }
}

impl Drop for WindowGrowth {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_share_half_of_the_limit_with_all_charges_and_growth_slows_no_sender() {
        let server = Arc::new(RequestMemory::new(32 << 20));
        let (mut first, second) = (WindowGrowth::new(&server), WindowGrowth::new(&server));
        first.set(16 << 20);
        let _charge = server.connection().charge(1 << 20);
        assert_eq!((first.allowance(), second.allowance(), server.is_tight()), (15 << 20, 0, false));
        drop(first);
        assert_eq!(second.allowance(), 15 << 20);
    }
}
