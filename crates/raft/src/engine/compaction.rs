//! Compaction of the log after a snapshot.
//!
//! The log keeps the entries after the newest snapshot, and `trailing_logs` entries before them. By that rule alone, a
//! follower whose transfer outlasts the time between two snapshots finds its next entries compacted, and gets one
//! snapshot after another. So a leader also keeps the entries that a reachable follower needs, while they take less
//! room than the newest snapshot or one segment, whichever is larger. Beyond that limit, sending a snapshot is cheaper
//! than sending the entries, and a follower that is slower than the writes cannot fill the leader's disk.
use std::sync::{Arc, atomic::Ordering::Relaxed};

use openraft::{alias::WatchSenderOf, async_runtime::watch::WatchSender};
use tokio::time::timeout;

use super::{Engine, Types};
use crate::{node::Node, tenure::Follower};

/// Tells openraft to compact its log after each snapshot, until openraft stops. Each index up to which openraft was told to compact is sent
/// to `compacted`.
pub(super) async fn run(node: Arc<Node>, engine: Engine, compacted: WatchSenderOf<Types, u64>) {
    let mut snapshots = engine.watch_snapshot_progress();
    let (mut newest, mut keeps_more) = (snapshots.get(), false);
    loop {
        let next = snapshots.wait_until(move |snapshot| *snapshot > newest);
        // While compaction is postponed for a lagging follower, check periodically whether that follower has caught up, has become
        // unreachable, or needs more entries than `spare_followers` keeps.
        let next = if keeps_more { timeout(node.timing.timeout, next).await.unwrap_or(Ok(newest)) } else { next.await };
        let Ok(next) = next else { return };
        newest = next;
        let usual = newest.map_or(0, |last| last.index).saturating_sub(node.trailing_logs.load(Relaxed));
        let upto = spare_followers(&node, usual);
        keeps_more = upto < usual;
        // openraft handles calls in order, so it has processed the purge when the second call returns. Only then do the replication streams
        // get the purged index, which ends those that need older entries. A stream that ended earlier would just be restarted at the same
        // entry.
        if engine.trigger().purge_log(upto).await.is_err() || engine.with_raft_state(|_| ()).await.is_err() {
            return;
        }
        compacted.send_if_greater(upto);
    }
}

/// Lowers the index up to which the log is compacted, to keep the entries that reachable followers need, within the
/// size limit.
fn spare_followers(node: &Node, usual: u64) -> u64 {
    let state = node.state();
    let bytes_max = state.snapshot.as_ref().map_or(0, |meta| meta.size).max(node.options.segment_bytes);
    let followers = state.tenure.iter().flat_map(|tenure| tenure.followers.values());
    let needs = followers.filter_map(Follower::needs_entries_after);
    needs
        .filter(|after| *after >= state.tail.start().index && node.log_bytes_after(*after) < bytes_max)
        .fold(usual, u64::min)
}
