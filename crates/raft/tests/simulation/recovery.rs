//! An operator's last resorts: the restore of a snapshot, and `peers.json`.
use std::{io, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;
use proconsul_raft::{Error, Image, Raft, internal::write_durably};
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::{
    cluster::{Cluster, TIMEOUT},
    coverage::count,
    life::Life,
    machine::Keys,
    oracle::Oracle,
    run::{converge, insist},
};

/// The state that a restore brings. The leader writes it while it takes no writes, which tells the oracle where the restore belongs.
pub(crate) struct Backup {
    pub(crate) keys: Keys,
    oracle: Arc<Mutex<Oracle>>,
}

impl Image for Backup {
    fn write(&self, to: &mut dyn io::Write) -> io::Result<()> {
        self.oracle.lock().restore_begins(self.keys);
        self.keys.write(to)
    }
}

/// Restores a state that no other restore has.
pub(crate) async fn restore(cluster: &Cluster, raft: &Raft) -> Result<(), Error> {
    let (keys, index) = (cluster.oracle().new_backup(), cluster.one_of(&[1, 1, 30, 5000]));
    let result = raft.restore(index, Arc::new(Backup { keys, oracle: cluster.oracle.clone() })).await;
    cluster.oracle().restore_ends(keys, index, &result);
    result
}

/// Loses servers for good, and recovers the cluster from the others. One survivor is a deposed leader, with entries that no other has.
pub(crate) async fn recover(cluster: &Arc<Cluster>) {
    let (deposed, _) = insist(cluster, async |leader| leader.raft.barrier().await).await;
    let host = cluster.all().find(|host| cluster.server(*host, true).id == deposed.raft.id()).unwrap();
    cluster.network.lock().cut.extend(cluster.all().flat_map(|other| [(host, other), (other, host)]));
    for number in 0..cluster.below(6) {
        drop(deposed.raft.propose(Bytes::copy_from_slice(&(usize::MAX - number).to_le_bytes()), Bytes::new()));
    }
    if cluster.chance(75) {
        insist(cluster, async |leader| timeout(TIMEOUT / 4, leader.raft.barrier()).await.map_err(drop)?.map_err(drop))
            .await;
    }
    sleep(cluster.millis(10..50)).await;

    let second = (host + 1 + cluster.below(cluster.hosts.len() - 1)) % cluster.hosts.len();
    let survivors: Vec<_> = cluster.all().filter(|it| [host, second].contains(it) || cluster.chance(25)).collect();
    let listed =
        survivors.iter().map(|host| json!({"id": cluster.server(*host, true).id, "address": host.to_string()}));
    let peers = serde_json::to_vec(&listed.collect::<Vec<_>>()).unwrap();
    for (number, host) in cluster.hosts.iter().enumerate() {
        let mut host = host.lock();
        host.life.end();
        if survivors.contains(&number) {
            write_durably(&*host.drive.mount(&Life::default()), "/raft/peers.json".as_ref(), &peers).unwrap();
        } else {
            host.replace(0);
        }
    }
    cluster.oracle().recovery_begins(&survivors);
    cluster.network.lock().change(|network| network.cut.clear());
    converge(cluster).await;
    count("operator peers.json");
}
