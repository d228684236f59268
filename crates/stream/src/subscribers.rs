//! The table of the subscriptions to one subject (topic). It is a slab whose keys have serial numbers, so that a stale key cannot reach a
//! reused slot.
use std::task::Waker;

use crate::{End, Wakes};

/// Subscriptions to one subject (topic): how to wake each, and why it ended.
#[derive(Debug, Default)]
pub(crate) struct Subscribers {
    slots: Vec<Slot>,
    /// Slots without a subscription.
    free: Vec<usize>,
    /// Number of subscriptions that have not ended.
    open: usize,
    /// Serial number of the newest subscription.
    newest: u32,
}

#[derive(Debug, Default)]
struct Slot {
    /// Task that waits for the next message.
    waker: Option<Waker>,
    serial: u32,
    end: Option<End>,
}

/// Identifies a subscription. Slots are reused, so the serial number tells it apart from later subscriptions in the
/// same slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SlotKey {
    pub(crate) slot: usize,
    pub(crate) serial: u32,
}

impl Subscribers {
    /// Number of subscriptions that have not ended.
    pub(crate) fn open(&self) -> usize {
        self.open
    }

    pub(crate) fn add(&mut self) -> SlotKey {
        self.newest = self.newest.wrapping_add(1);
        self.open += 1;
        let serial = self.newest;
        let entry = Slot { waker: None, serial, end: None };
        let slot = if let Some(slot) = self.free.pop() {
            self.slots[slot] = entry;
            slot
        } else {
            self.slots.push(entry);
            self.slots.len() - 1
        };
        SlotKey { slot, serial }
    }

    /// Removes a subscription. The caller must release the lock before it drops the returned waker, because that can
    /// drop a task that owns other subscriptions.
    pub(crate) fn remove(&mut self, key: SlotKey) -> Option<Waker> {
        let waker = self.end(key, End::Stopped);
        self.free.push(key.slot);
        if self.free.len() == self.slots.len() {
            (self.slots, self.free) = (Vec::new(), Vec::new());
        }
        waker
    }

    /// Closes a subscription if it is still open, and returns the waker of its task.
    pub(crate) fn end(&mut self, key: SlotKey, why: End) -> Option<Waker> {
        let slot = self.slots.get_mut(key.slot).filter(|slot| slot.serial == key.serial && slot.end.is_none())?;
        slot.end = Some(why);
        self.open -= 1;
        slot.waker.take()
    }

    pub(crate) fn end_all(&mut self, why: End, wakes: &mut Wakes) {
        for slot in self.slots.iter_mut().filter(|slot| slot.end.is_none()) {
            slot.end = Some(why);
            if let Some(waker) = slot.waker.take() {
                wakes.add(waker);
            }
        }
        self.open = 0;
    }

    /// Returns why a subscription ended, or `None` if it is open.
    pub(crate) fn why_ended(&self, key: SlotKey) -> Option<End> {
        self.slots.get(key.slot).filter(|slot| slot.serial == key.serial).map_or(Some(End::Stopped), |slot| slot.end)
    }

    /// Registers the waker for the next message, and returns the waker that it replaces. The caller must release the
    /// lock before it drops that one.
    pub(crate) fn wait(&mut self, key: SlotKey, waker: &Waker) -> Option<Waker> {
        let noted = &mut self.slots[key.slot].waker;
        match noted {
            Some(noted) if noted.will_wake(waker) => None,
            _ => noted.replace(waker.clone()),
        }
    }

    /// Moves the wakers of all waiting subscribers to `wakes`.
    pub(crate) fn take_waiting(&mut self, wakes: &mut Wakes) {
        self.slots.iter_mut().filter_map(|slot| slot.waker.take()).for_each(|waker| wakes.add(waker));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Subscription;

    /// The limit on the memory of an idle subscriber in bytes: its subscription handle plus its slot in the subscriber table.
    const WAITING_BYTES_MAX: usize = 72;

    #[test]
    fn a_waiting_subscriber_takes_a_few_words() {
        let bytes = size_of::<Subscription<()>>() + size_of::<Slot>();
        assert!(bytes <= WAITING_BYTES_MAX, "{bytes} bytes");
    }

    #[test]
    fn slots_are_used_again_and_freed_together() {
        let mut subscribers = Subscribers::default();
        let [first, second] = [subscribers.add(), subscribers.add()];
        subscribers.remove(first);
        let third = subscribers.add();
        assert_eq!((third.slot, subscribers.slots.len()), (first.slot, 2));
        assert_eq!(subscribers.why_ended(first), Some(End::Stopped));
        assert_eq!(subscribers.end(first, End::Reset).map(drop), None);
        assert_eq!(subscribers.open(), 2);
        subscribers.remove(second);
        subscribers.remove(third);
        assert_eq!((subscribers.open(), subscribers.slots.capacity()), (0, 0));
    }
}
