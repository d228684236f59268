//! A full disk, a costly entry or a follower that is slow or returns, in a cluster that has no other fault.
use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use proconsul_raft::{Change, Error, Options, Raft};
use tokio::time::{sleep, timeout};

use crate::{
    cluster::{Cluster, Process, TIMEOUT},
    coverage,
    run::{converge, insist},
};

/// Longer than any election takes.
const A_WHILE: Duration = Duration::from_secs(8);

/// Starts a cluster, and returns it with its leader's host.
async fn quiet_cluster() -> (Arc<Cluster>, usize) {
    start(Cluster::new(1, None)).await
}

/// The same for a cluster of the caller's choice.
async fn start(cluster: Cluster) -> (Arc<Cluster>, usize) {
    let cluster = Arc::new(cluster);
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
    // The outcome of this write is unknown.
    let _ = write(&raft, 1).await;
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

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_slower_than_the_writes_does_not_make_the_leaders_log_grow() {
    const WRITES_A_SECOND: u32 = 50;
    // With the highest threshold, the log would take thousands of writes to reach its bound.
    for seed in (0..).filter(|seed| Cluster::new(*seed, None).options.snapshot_threshold <= 10).take(2) {
        let (cluster, leader) = start(Cluster::new(seed, None)).await;
        let Process { raft, .. } = cluster.process(leader).unwrap();
        let Options { trailing_logs, snapshot_threshold, snapshot_interval, .. } = cluster.options;
        // Snapshots are due at most two intervals apart. A further second allows for writing one.
        let between_snapshots = (snapshot_interval * 2 + Duration::from_secs(1)) * WRITES_A_SECOND;
        let entries_max = trailing_logs + snapshot_threshold + between_snapshots.as_secs();
        // The link carries a fifth of the writes, which is too much for a request to time out.
        let slow = (leader + 1) % 3;
        cluster.network.lock().bottleneck = Some((slow, WRITES_A_SECOND * 4000 / 5));
        for number in 0..entries_max * 3 / 2 {
            let data = [&number.to_le_bytes()[..], &[0; 4000]].concat();
            let written = raft.propose(data.into(), Bytes::new());
            sleep(Duration::from_secs(1) / WRITES_A_SECOND).await;
            written.await.unwrap();
            if number % u64::from(WRITES_A_SECOND) == 0 {
                let entries = raft.entries(0..raft.progress().last.index + 1).await.unwrap().len() as u64;
                assert!(entries <= entries_max, "seed {seed}: {entries} entries, and the bound is {entries_max}");
            }
        }
        let applied = |host| cluster.process(host).unwrap().raft.progress().applied.index;
        assert!(applied(slow) < applied(leader), "seed {seed}: the follower was not slow");
        cluster.network.lock().bottleneck = None;
        converge(&cluster).await;
        assert_eq!(cluster.oracle().violation, None);
        cluster.run.end();
        cluster.hosts.iter().for_each(|host| host.lock().life.end());
    }
}

/// A follower returns behind the log, and its snapshot takes as long as several of the leader's. If its link is faster than the writes,
/// it catches up after one snapshot. However slow it is, the leader's log stays within the bound.
#[tokio::test(start_paused = true)]
async fn a_follower_that_returns_behind_the_log_catches_up_within_the_bound_of_the_leaders_log() {
    const WRITES_A_SECOND: u32 = 10;
    const ENTRY_BYTES: usize = 2000;
    const SNAPSHOT_BYTES: usize = 400_000;
    const WRITTEN_A_SECOND: u32 = WRITES_A_SECOND * ENTRY_BYTES as u32;
    // With a longer timeout, the leader would not notice the follower's absence, and would keep its entries.
    let seeds = (0..).filter(|seed| Cluster::new(*seed, None).timeout_max() < TIMEOUT * 2);
    for (seed, (link, catches_up)) in seeds.zip([(3.0, true), (0.7, false)]) {
        let mut cluster = Cluster::new(seed, None);
        (cluster.options.snapshot_threshold, cluster.options.trailing_logs) = (10, 3);
        (cluster.options.snapshot_interval, cluster.snapshot_padding) = (Duration::from_secs(1), SNAPSHOT_BYTES);
        let (cluster, leader) = start(cluster).await;
        let (Process { raft, .. }, late) = (cluster.process(leader).unwrap(), (leader + 1) % 3);
        // The bound is checked once in each timeout, and a snapshot takes up to a second to write.
        let entries_max =
            SNAPSHOT_BYTES / ENTRY_BYTES + ((cluster.timeout_max().as_secs() + 2) as usize * WRITES_A_SECOND as usize);
        let mut longest = 0;
        coverage::take();
        cluster.network.lock().bottleneck = Some((late, (f64::from(WRITTEN_A_SECOND) * link) as u32));
        cluster.network.lock().cut.extend(cluster.all().flat_map(|other| [(late, other), (other, late)]));
        cluster.hosts[late].lock().life.end();
        for number in 0..45 * WRITES_A_SECOND {
            if number == 6 * WRITES_A_SECOND {
                cluster.network.lock().change(|network| network.cut.clear());
            }
            let data = [&(number as usize).to_le_bytes()[..], &[0; ENTRY_BYTES - 8]].concat();
            let written = raft.propose(data.into(), Bytes::new());
            sleep(Duration::from_secs(1) / WRITES_A_SECOND).await;
            written.await.unwrap();
            if number % WRITES_A_SECOND == 0 {
                longest = longest.max(raft.entries(0..raft.progress().last.index + 1).await.unwrap().len());
            }
        }
        let lag = raft.progress().applied.index - cluster.process(late).unwrap().raft.progress().applied.index;
        let installed = coverage::take().remove("snapshot installed over a state");
        assert!(longest <= entries_max, "seed {seed}: {longest} entries, and the bound is {entries_max}");
        assert_eq!(lag < WRITES_A_SECOND.into(), catches_up, "seed {seed}: it lacks {lag} entries");
        assert_eq!(installed, Some(1), "seed {seed}");
        cluster.network.lock().bottleneck = None;
        converge(&cluster).await;
        assert_eq!(cluster.oracle().violation, None);
        cluster.run.end();
        cluster.hosts.iter().for_each(|host| host.lock().life.end());
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_voter_that_is_cut_off_gets_its_vote_only_after_it_has_caught_up() {
    let (cluster, leader) = quiet_cluster().await;
    let (Process { raft, .. }, spare) = (cluster.process(leader).unwrap(), cluster.hosts.len() - 1);
    let server = cluster.server(spare, true);
    cluster.network.lock().cut.extend(cluster.all().flat_map(|other| [(spare, other), (other, spare)]));
    let refused = raft.change(Change::Add(server.clone())).await;
    assert!(matches!(&refused, Err(Error::Refused(text)) if text.contains("did not catch up")), "{refused:?}");
    assert!(!raft.view().configuration.is_voter(&server.id));

    write(&raft, 1).await.unwrap();
    let committed = raft.progress().committed;
    cluster.network.lock().change(|network| network.cut.clear());
    raft.change(Change::Add(server.clone())).await.unwrap();
    assert!(raft.view().configuration.is_voter(&server.id));
    assert!(cluster.process(spare).unwrap().raft.progress().last.index >= committed);
    assert_eq!(cluster.oracle().violation, None);
}
