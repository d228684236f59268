//! Age of the oldest entry in the leader's log. A follower that takes longer to restore a snapshot never catches up.
use std::{
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use proconsul_raft::Entry;
use proconsul_types::internal::metric;
use tokio::time::sleep;

use super::Cluster;

/// Time between two reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

impl Cluster {
    /// Reports the age at intervals, until the future is dropped.
    pub(crate) async fn report_log_age(self: Arc<Self>) {
        let (gauge, mut oldest_index) = (metrics::gauge!(metric::RAFT_LEADER_OLDEST_LOG_AGE.name), 1);
        loop {
            let oldest = self.oldest_entry(oldest_index).await;
            oldest_index = oldest.as_ref().map_or(oldest_index, |entry| entry.index);
            let age = oldest.map(|entry| entry.appended_at).filter(|time| !time.is_zero()).and_then(|time| {
                let (seconds, nanos) = time.unix();
                let now = SystemTime::now().duration_since(UNIX_EPOCH).ok()?;
                now.checked_sub(Duration::new(u64::try_from(seconds).ok()?, nanos))
            });
            gauge.set(age.unwrap_or_default().as_secs_f64() * 1e3);
            sleep(REPORT_INTERVAL).await;
        }
    }

    /// Finds the log's first entry, which is not before `from`. Unless the log was compacted since the last search, that takes one read.
    async fn oldest_entry(&self, from: u64) -> Option<Entry> {
        let read = |index: u64| async move { self.raft().entries(index..index + 1).await.ok()?.pop() };
        let mut oldest = read(from).await;
        let (mut low, mut high) = (from + 1, if oldest.is_some() { from } else { self.raft().progress().last.index });
        while low <= high {
            let middle = low.midpoint(high);
            match read(middle).await {
                Some(entry) => (oldest, high) = (Some(entry), middle - 1),
                None => low = middle + 1,
            }
        }
        oldest
    }
}
