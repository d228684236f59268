//! Gathers the requests of a burst, so that they leave in few writes.
//!
//! A request wakes the connection's task, and tokio's LIFO slot runs the most recently woken task first. So that task would write each
//! request alone, while the other callers' tasks still wait in the run queue. During a burst, the connection's task therefore yields once
//! before each write, which puts it behind those tasks. grpc-go's writer yields for the same reason.

/// After this many writes of new requests without any input in between, the connection's task yields before each write, to batch further
/// requests. A caller that awaits each response never causes that.
const BURST_WRITES: u8 = 2;

/// Decides when the task of a client's connection yields before it writes new requests.
#[derive(Debug, Default)]
pub struct Gather {
    unanswered_writes: u8,
    has_yielded: bool,
}

impl Gather {
    /// Returns true if the connection's task should yield before it writes new requests, so that other callers can add theirs to the write.
    #[inline]
    pub fn yields(&mut self) -> bool {
        self.has_yielded = self.unanswered_writes >= BURST_WRITES && !self.has_yielded;
        self.unanswered_writes = self.unanswered_writes.saturating_add(1);
        self.has_yielded
    }

    /// Records that the connection has received input, which ends a burst.
    #[inline]
    pub fn on_input(&mut self) {
        *self = Self::default();
    }
}
