//! Batches the replies of calls that run in separate tasks, so that they are sent in one write.
//!
//! When a call's task finishes, it wakes the connection's task, and tokio's LIFO slot runs that task next. The connection would therefore
//! write each reply separately, while the tasks of the other calls wait in the run queue. To avoid that, the connection yields once, which
//! puts it behind those tasks.

#[derive(Debug, Default)]
pub(super) struct Gather {
    /// The number of replies that are expected shortly: the calls still pending among those that started together in the latest poll that
    /// left any new call pending.
    ///
    /// Older calls are not counted, because they are presumably waiting for I/O or an event, and not just for their task to be scheduled.
    expected: u16,
    has_yielded: bool,
}

impl Gather {
    /// Updates the number of expected replies after a poll of the connection that completed `answered` pending calls and left `begun` new
    /// calls pending.
    pub(super) fn count(&mut self, answered: usize, begun: usize) {
        let expected = if begun > 0 { begun } else { usize::from(self.expected).saturating_sub(answered) };
        self.expected = expected.try_into().unwrap_or(u16::MAX);
    }

    /// Allows a call's task to poll the connection and write its reply itself, unless more replies are expected that could share the write.
    #[inline]
    pub(super) fn offer_turn(&self) {
        if self.expected <= 1 {
            proconsul_budget::standby::offer_turn();
        }
    }

    /// Returns true if the connection should yield instead of doing its work in this poll, so that more replies can accumulate. It never
    /// returns true twice in a row.
    #[inline]
    pub(super) fn yields(&mut self) -> bool {
        self.has_yielded = self.expected > 1 && !self.has_yielded;
        self.has_yielded
    }
}
