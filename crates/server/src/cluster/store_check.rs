//! Detects servers whose state stores have diverged. Raft itself never notices that two stores differ at the same index.
//!
//! The leader appends a barrier entry at intervals. Each server keeps its tables as of the last barrier for a while, and the leader
//! compares their checksums.
use std::{io, sync::Arc, time::Duration};

use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared, join_all},
};
use proconsul_gossip::{Status, consul::ServerMeta};
use proconsul_netrpc::Fault;
use proconsul_state::{Snapshot, snapshot::write_contents};
use proconsul_structs::{Method, methods::status::RaftStats};
use proconsul_types::internal::metric;
use tokio::{
    sync::watch,
    task::spawn_blocking,
    time::{sleep, timeout},
};

use super::{Cluster, VERSION_TAG, stats::ChecksumRequest};

/// Time for which the tables of a barrier are kept, and for which a question waits for its barrier.
const CHECKPOINT_LIFETIME: Duration = Duration::from_secs(10);

/// Index of a barrier with the checksum of its tables, which is computed once, when the first asks for it.
type Checkpoint = (u64, Shared<BoxFuture<'static, Option<u32>>>);

/// The tables at the last barrier.
#[derive(Default)]
pub(super) struct Checkpoints(watch::Sender<Option<Checkpoint>>);

impl Checkpoints {
    pub(super) fn keep(&self, snapshot: Arc<Snapshot>) {
        let index = snapshot.index;
        let sum = async move { spawn_blocking(move || checksum(&snapshot)).await.ok()? };
        self.0.send_replace(Some((index, sum.boxed().shared())));
    }

    /// Lets old tables go, until the future is dropped.
    pub(super) async fn expire(&self) {
        let mut kept = self.0.subscribe();
        loop {
            if timeout(CHECKPOINT_LIFETIME, kept.changed()).await.is_err() {
                self.0.send_replace(None);
            }
        }
    }

    pub(super) async fn checksum(&self, index: u64) -> Result<u32, Fault> {
        let mut kept = self.0.subscribe();
        let found = async {
            let reached = kept.wait_for(|kept| kept.as_ref().is_some_and(|(at, _)| *at >= index));
            let checkpoint = timeout(CHECKPOINT_LIFETIME, reached).await.ok()?.ok()?.clone();
            checkpoint.filter(|(at, _)| *at == index)?.1.await
        };
        found.await.ok_or_else(|| Fault::answer(format!("this server does not have its store of index {index}")))
    }
}

/// CRC-32 of all records.
fn checksum(snapshot: &Snapshot) -> Option<u32> {
    let mut sum = flate2::CrcWriter::new(io::sink());
    write_contents(snapshot, &mut sum).ok().map(|()| sum.crc().sum())
}

/// Servers whose checksum differs from the majority. Without a majority, all servers are listed.
fn differing(sums: &[(String, u32)]) -> Vec<&str> {
    let is_rare = |sum: u32| 2 * sums.iter().filter(|(_, other)| *other == sum).count() <= sums.len();
    sums.iter().filter(|(_, sum)| is_rare(*sum)).map(|(name, _)| name.as_str()).collect()
}

impl Cluster {
    /// Compares the stores at intervals, until the future is dropped.
    pub(crate) async fn compare_stores(self: Arc<Self>) {
        if self.config.store_check_interval.is_zero() {
            return;
        }
        loop {
            sleep(self.config.store_check_interval).await;
            self.differing_stores().await;
        }
    }

    /// Compares the stores now, and returns the servers whose store differs; `None`: no two were compared.
    pub(crate) async fn differing_stores(&self) -> Option<Vec<String>> {
        // Other versions, and Consul, may write the same tables in other bytes.
        let members = self.pools.lan.members_with_tag(VERSION_TAG, env!("CARGO_PKG_VERSION"));
        let servers: Vec<_> =
            members.iter().filter(|member| member.status == Status::Alive).filter_map(ServerMeta::of).collect();
        if servers.len() < 2 {
            return None;
        }
        let index = self.raft().barrier().await.ok()?.index;
        let ask = |server: ServerMeta| async move {
            let sum =
                self.call(server.address, RaftStats::ROW.name, &ChecksumRequest { store_checksum_at: index }).await;
            let sum = sum.inspect_err(|fault| tracing::info!(server = server.name, %fault, "a store was not compared"));
            Some((server.name, sum.ok()?))
        };
        let sums: Vec<_> = join_all(servers.into_iter().map(ask)).await.into_iter().flatten().collect();
        if sums.len() < 2 {
            return None;
        }
        let differing = differing(&sums);
        metrics::counter!(metric::RAFT_STORE_COMPARED.name).increment(sums.len() as u64 - 1);
        metrics::gauge!(metric::RAFT_STORE_DIFFERING.name).set(differing.len() as f64);
        if !differing.is_empty() {
            tracing::error!(
                servers = ?differing, index, checksums = ?sums,
                "state stores differ at the same index: save a stale snapshot of each server, then replace the server that differs"
            );
        }
        Some(differing.into_iter().map(str::to_owned).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_minority_is_named_or_everybody() {
        for (sums, expected) in [(&[1, 1, 1][..], ""), (&[2, 1, 1], "a"), (&[1, 2], "ab"), (&[1, 2, 1, 3, 1], "bd")] {
            let named: Vec<_> = ('a'..).map(String::from).zip(sums.iter().copied()).collect();
            assert_eq!(differing(&named).concat(), expected);
        }
    }
}
