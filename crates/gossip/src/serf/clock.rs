//! Implements the Lamport clock with which Serf orders joins, leaves, user events and queries across members.

/// Clock that orders messages of all members.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock(u64);

impl Clock {
    /// Creates a clock at 1: 0 is older than everything.
    pub(crate) fn new() -> Self {
        Self(1)
    }

    pub(crate) fn time(self) -> u64 {
        self.0
    }

    /// Returns the current time, and increments the clock.
    pub(crate) fn tick(&mut self) -> u64 {
        let now = self.0;
        self.0 = self.0.wrapping_add(1);
        now
    }

    /// Advances the clock past a time that was seen in another member's message.
    pub(crate) fn witness(&mut self, time: u64) {
        if time >= self.0 {
            self.0 = time.wrapping_add(1);
        }
    }
}
