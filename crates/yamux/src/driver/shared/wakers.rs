//! A FIFO queue of the wakers of tasks that wait for the same resource, such as permission to open a stream.

use std::collections::{HashSet, VecDeque};
use std::task::Waker;

/// Wakers in the order of their arrival, at most one for each task.
///
/// Thousands of tasks may wait to open a stream, so registering must not search the queue.
#[derive(Debug, Default)]
pub(super) struct WakerQueue {
    wakers: VecDeque<Waker>,
    /// The addresses that [`Waker::will_wake`] compares. They cannot be reused while `wakers` holds their waker.
    addresses: HashSet<(usize, usize)>,
}

impl WakerQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.wakers.is_empty()
    }

    pub(super) fn register(&mut self, waker: &Waker) {
        let waker = waker.clone();
        if self.addresses.insert(addresses_of(&waker)) {
            self.wakers.push_back(waker);
        }
    }

    /// Wakes up to `count` of the tasks that have waited longest.
    pub(super) fn wake_first(&mut self, count: usize) {
        for waker in self.wakers.drain(..count.min(self.wakers.len())) {
            self.addresses.remove(&addresses_of(&waker));
            waker.wake();
        }
        if self.is_empty() {
            *self = Self::default();
        }
    }
}

fn addresses_of(waker: &Waker) -> (usize, usize) {
    (waker.data().addr(), std::ptr::from_ref(waker.vtable()).addr())
}
