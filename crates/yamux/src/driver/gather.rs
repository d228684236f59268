//! Gathers the requests of a burst, so that they leave in few writes.
//!
//! A request wakes the driver, and tokio's LIFO slot runs the most recently woken task first. So the driver would write
//! each request alone, while the other callers' tasks still wait in the run queue. During a burst, the driver therefore
//! yields once before each write, which puts it behind those tasks. grpc-go's writer yields for the same reason.

/// The driver assumes a burst after this many writes of new requests without any input in between. A single call is
/// therefore never delayed.
const BURST_WRITES: u8 = 2;

#[derive(Debug, Default)]
pub(super) struct Gather {
    unanswered_writes: u8,
    has_yielded: bool,
}

impl Gather {
    /// Returns true if the driver should yield before it writes new requests.
    #[inline]
    pub(super) fn yields(&mut self) -> bool {
        self.has_yielded = self.unanswered_writes >= BURST_WRITES && !self.has_yielded;
        self.unanswered_writes = self.unanswered_writes.saturating_add(1);
        self.has_yielded
    }

    #[inline]
    pub(super) fn on_input(&mut self) {
        *self = Self::default();
    }
}
