//! Tasks that wait for the same event.

use std::collections::HashSet;
use std::task::Waker;

/// Wakers in the order of their arrival, at most one for each task.
///
/// In a burst of calls, thousands of tasks wait to open a stream, and most of them register again after each round
/// trip. Registering must therefore not search the list.
#[derive(Debug, Default)]
pub(super) struct WakerSet {
    wakers: Vec<Waker>,
    /// The addresses that [`Waker::will_wake`] compares. They cannot be reused while `wakers` holds their waker.
    addresses: HashSet<(usize, usize)>,
}

impl WakerSet {
    pub(super) fn register(&mut self, waker: &Waker) {
        let waker = waker.clone();
        if self.addresses.insert((waker.data().addr(), std::ptr::from_ref(waker.vtable()).addr())) {
            self.wakers.push(waker);
        }
    }

    pub(super) fn wake_all(&mut self) {
        if !self.wakers.is_empty() {
            std::mem::take(self).wakers.into_iter().for_each(Waker::wake);
        }
    }
}
