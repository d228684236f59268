//! Gathers the replies of calls that run in tasks of their own, so that they leave in one write.
//!
//! A task that ends wakes its connection, and tokio runs the task that was woken last first. So the connection would write each reply
//! alone, while the tasks of the other calls wait in the queue. Instead it yields once, which puts it behind those tasks.

#[derive(Debug, Default)]
pub(super) struct Gather {
    /// Pending calls among those that have begun together last. Older calls wait for something else than a thread.
    expected: u16,
    has_yielded: bool,
}

impl Gather {
    /// Counts the pending calls that a turn has answered, and those that it has begun.
    pub(super) fn count(&mut self, answered: usize, begun: usize) {
        let expected = if begun > 0 { begun } else { usize::from(self.expected).saturating_sub(answered) };
        self.expected = expected.try_into().unwrap_or(u16::MAX);
    }

    /// Lets a call's task write its own reply, unless other replies are about to follow.
    #[inline]
    pub(super) fn offer_turn(&self) {
        if self.expected <= 1 {
            proconsul_budget::standby::offer_turn();
        }
    }

    /// Returns true if the connection should yield before it takes this turn.
    #[inline]
    pub(super) fn yields(&mut self) -> bool {
        self.has_yielded = self.expected > 1 && !self.has_yielded;
        self.has_yielded
    }
}
