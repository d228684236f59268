//! Deferred wake-ups, so that no task is woken while a lock that it needs is held.
use std::task::Waker;

/// Tasks to wake, collected while locks are held.
///
/// [`Publisher::publish_quietly`](crate::Publisher::publish_quietly) adds to it. The tasks are woken by
/// [`wake`](Self::wake), or when this value is dropped.
#[derive(Debug, Default)]
#[must_use = "dropping it wakes the tasks at once"]
pub struct Wakes(Vec<Waker>);

impl Wakes {
    /// Wakes the tasks. Release any lock that they need first.
    pub fn wake(&mut self) {
        self.0.drain(..).for_each(Waker::wake);
    }

    /// Number of tasks to wake.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// True if there is no task to wake.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a task, unless it is the one that was added last. Dropping such a duplicate is safe under a lock: the
    /// stored waker keeps the task alive.
    pub(crate) fn add(&mut self, waker: Waker) {
        if self.0.last().is_none_or(|last| !last.will_wake(&waker)) {
            self.0.push(waker);
        }
    }
}

impl Drop for Wakes {
    fn drop(&mut self) {
        self.wake();
    }
}
