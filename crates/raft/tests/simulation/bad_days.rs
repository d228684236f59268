//! A full disk or a costly entry in a cluster that has no other fault.
use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use proconsul_raft::{Change, Error, Raft};
use tokio::time::{sleep, timeout};

use crate::{
    cluster::{Cluster, Process},
    run::{converge, insist},
};

/// Longer than any election takes.
const A_WHILE: Duration = Duration::from_secs(8);

/// Starts a cluster, and returns it with its leader's host.
async fn quiet_cluster() -> (Arc<Cluster>, usize) {
    let cluster = Cluster::new(1, None);
    cluster.all().for_each(|host| drop(tokio::spawn(cluster.clone().supervise(host))));
    converge(&cluster).await;
    (cluster.clone(), cluster.leader())
}

async fn write(raft: &Raft, number: usize) -> Result<(), Error> {
    raft.propose(Bytes::copy_from_slice(&number.to_le_bytes()), Bytes::new()).await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_costly_entry_holds_up_no_heartbeat_and_no_commit() {
    let (cluster, leader) = quiet_cluster().await;
    let Process { raft, .. } = cluster.process(leader).unwrap();
    let (view, applied) = (raft.view(), raft.progress().applied);
    for process in cluster.all().filter_map(|host| cluster.process(host)) {
        *process.machine.next_delay.lock() = Some(A_WHILE * 2);
    }
    // More commits than the engine queues for its state machine by default.
    for number in 0..1100 {
        timeout(Duration::from_millis(6), write(&raft, number)).await.expect_err("it waits for the state machine");
    }
    sleep(A_WHILE / 4).await;
    let progress = raft.progress();
    assert_eq!((progress.applied, progress.committed), (applied, applied.index + 1100));
    assert!(raft.leads() && raft.view() == view);
    assert_eq!(write(&raft, 1100).await, Ok(()));
    assert_eq!(cluster.oracle().violation, None);
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_disk_fills_up_learns_of_its_successor() {
    let (cluster, full) = quiet_cluster().await;
    let Process { raft, .. } = cluster.process(full).unwrap();
    cluster.hosts[full].lock().drive.faults().full = true;
    let _in_doubt = write(&raft, 1).await;
    for _ in 0..2 {
        sleep(A_WHILE).await;
        let (leader, _) = insist(&cluster, async |leader| leader.raft.barrier().await).await;
        assert_ne!(leader.raft.id(), raft.id());
        assert_eq!((raft.view().leader, raft.view().term), (leader.raft.view().leader, leader.raft.view().term));
        let other = leader
            .raft
            .view()
            .configuration
            .voters()
            .map(|it| it.id.clone())
            .find(|id| id != raft.id() && id != leader.raft.id());
        leader.raft.transfer(other.as_deref()).await.unwrap();
    }
    assert_eq!(cluster.oracle().violation, None);
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_serves_reads_after_a_restart_on_a_full_disk() {
    let (cluster, sole) = quiet_cluster().await;
    let Process { raft, machine, life, .. } = cluster.process(sole).unwrap();
    for other in cluster.all().filter(|host| *host != sole) {
        raft.change(Change::Remove(cluster.server(other, true).id)).await.unwrap();
    }
    write(&raft, 7).await.unwrap();
    let acknowledged = machine.keys.lock().values;
    cluster.hosts[sole].lock().drive.write_back();
    cluster.hosts[sole].lock().drive.faults().full = true;
    life.end();
    sleep(A_WHILE).await;

    let Process { raft, machine, .. } = cluster.process(sole).unwrap();
    assert!(raft.leads() && raft.has_caught_up() && raft.confirm().await.is_ok());
    assert_eq!((machine.keys.lock().values, raft.view().leader), (acknowledged, Some(cluster.server(sole, true))));
    assert!(matches!(write(&raft, 8).await, Err(Error::Disk(_))));
    cluster.hosts[sole].lock().drive.faults().full = false;
    sleep(A_WHILE).await;
    assert_eq!(write(&raft, 9).await, Ok(()));
    assert_eq!(cluster.oracle().violation, None);
}
