//! Limits on connections, in total and for each client address.
use std::{collections::HashMap, net::IpAddr, sync::Arc};

use parking_lot::Mutex;

/// A fixed number of slots, of which one client can hold only a part.
pub(super) struct Slots {
    total_max: usize,
    per_client_max: usize,
    taken: Mutex<Taken>,
}

#[derive(Default)]
struct Taken {
    total: usize,
    by_client: HashMap<IpAddr, usize>,
}

/// Frees its slot when it is dropped.
pub(super) struct Slot {
    slots: Arc<Slots>,
    client: IpAddr,
}

impl Slots {
    pub(super) fn new(total_max: usize, per_client_max: usize) -> Arc<Self> {
        Arc::new(Self { total_max, per_client_max, taken: Mutex::default() })
    }

    /// Takes a slot; `None`: a limit is reached.
    pub(super) fn take(self: &Arc<Self>, client: IpAddr) -> Option<Slot> {
        let mut taken = self.taken.lock();
        if taken.total >= self.total_max || taken.by_client.get(&client).is_some_and(|own| *own >= self.per_client_max)
        {
            return None;
        }
        taken.total += 1;
        *taken.by_client.entry(client).or_default() += 1;
        Some(Slot { slots: Arc::clone(self), client })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = self.slots.taken.lock();
        taken.total -= 1;
        match taken.by_client.get_mut(&self.client) {
            Some(own) if *own > 1 => *own -= 1,
            _ => drop(taken.by_client.remove(&self.client)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_at_its_limit_leaves_slots_for_others() {
        let (slots, client) = (Slots::new(3, 2), |last| IpAddr::from([10, 0, 0, last]));
        let first = [slots.take(client(1)).unwrap(), slots.take(client(1)).unwrap()];
        assert!(slots.take(client(1)).is_none());
        let other = slots.take(client(2)).unwrap();
        assert!(slots.take(client(3)).is_none());
        drop((first, other));
        assert!(slots.taken.lock().by_client.is_empty());
    }
}
