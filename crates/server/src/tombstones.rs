//! Reaps expired tombstones.
//!
//! A deleted key leaves a tombstone, which keeps the index of its prefix from decreasing. A blocking query depends on that index only for
//! as long as it may wait, so tombstones can expire.
use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use proconsul_services::Log;
use proconsul_state::{Entry, Store};
use proconsul_structs::raft::{TombstoneOp, TombstoneRequest};
use tokio::time::{MissedTickBehavior, interval};

/// Lifetime of a tombstone, as Consul's `tombstone_ttl`.
const TOMBSTONE_TTL: Duration = Duration::from_secs(15 * 60);

/// Interval of reaping. Tombstones of one interval are reaped together.
const TOMBSTONE_GRANULARITY: Duration = Duration::from_secs(30);

/// History of the newest tombstone's index. Holds at most one mark for each tick within [`TOMBSTONE_TTL`].
#[derive(Debug, Default)]
struct Marks {
    marks: VecDeque<(Instant, u64)>,
    newest: u64,
}

impl Marks {
    /// Records that tombstones up to `index` exist at `now`. Returns the highest index whose tombstones have expired.
    fn tick(&mut self, now: Instant, index: u64) -> Option<u64> {
        if index > self.newest {
            self.newest = index;
            self.marks.push_back((now, index));
        }
        let mut due = None;
        while let Some((at, index)) = self.marks.front().copied()
            && now.duration_since(at) >= TOMBSTONE_TTL
        {
            self.marks.pop_front();
            due = Some(index);
        }
        due
    }
}

/// Reaps expired tombstones until the future is dropped.
pub(crate) async fn reap(store: Arc<Store>, log: Arc<dyn Log>) {
    let mut marks = Marks::default();
    let mut ticks = interval(TOMBSTONE_GRANULARITY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let now = ticks.tick().await.into_std();
        let newest = store.snapshot().indexes.tombstones;
        if let Some(reap_index) = marks.tick(now, newest) {
            let request = TombstoneRequest { op: TombstoneOp::Reap, reap_index, ..TombstoneRequest::default() };
            if let Err(fault) = log.append(Entry::Tombstone(Box::new(request))).outcome().await {
                tracing::warn!(%fault, "failed to reap tombstones; trying again with the next ones");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tombstone_goes_when_its_time_is_over_and_not_before() {
        let start = Instant::now();
        let mut marks = Marks::default();
        assert_eq!(marks.tick(start, 0), None, "there is none");
        assert_eq!(marks.tick(start, 7), None);
        assert_eq!(marks.tick(start + TOMBSTONE_TTL / 2, 9), None);
        assert_eq!(marks.tick(start + TOMBSTONE_TTL, 9), Some(7));
        assert_eq!(marks.tick(start + TOMBSTONE_TTL, 9), None, "once");
        assert_eq!(marks.tick(start + 2 * TOMBSTONE_TTL, 9), Some(9));
    }

    #[test]
    fn what_is_remembered_is_bounded() {
        let start = Instant::now();
        let mut marks = Marks::default();
        for tick in 0..10_000 {
            marks.tick(start + tick * TOMBSTONE_GRANULARITY, u64::from(tick));
        }
        assert!(marks.marks.len() <= (TOMBSTONE_TTL.as_secs() / TOMBSTONE_GRANULARITY.as_secs()) as usize);
    }
}
