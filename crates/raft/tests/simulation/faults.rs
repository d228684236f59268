//! Faults, and the acts of an operator who does not wait for them to pass.
use std::sync::Arc;

use proconsul_raft::{Change, Error};
use tokio::{sync::RwLock, task::JoinSet, time::sleep};

use crate::{
    Mutant,
    cluster::{Cluster, Process, TIMEOUT},
    coverage::count,
    disk::{Faults, Trap},
    foreign, recovery,
    scenario::Scenario,
};

#[derive(Clone, Copy, Debug)]
enum Fault {
    Crash,
    CrashAll,
    CrashAtDisk,
    /// Servers end right after they have answered, the more likely for a vote.
    CrashAtReplies,
    FullDisk,
    SlowDisk,
    FailingDisk,
    /// An entry takes long to apply.
    CostlyEntry,
    Partition,
    /// The leader's firewall resets the packets of the other servers, while its process runs and serves reads.
    RejectedLeader,
    /// The process stands still, as after SIGSTOP.
    Pause,
    /// A server of another cluster runs, and has this cluster's addresses.
    Foreign,
    /// The leader ends, or loses its links, at some moment of a restore.
    BrokenRestore,
    Operator(Act),
}

#[derive(Clone, Copy, Debug)]
enum Act {
    AddVoter,
    AddNonVoter,
    Demote,
    Remove,
    /// Removes a server, and puts an empty one with a new id at its address.
    Replace,
    Transfer,
    Snapshot,
    Restore,
}

#[derive(Clone, Copy, Debug)]
enum Shape {
    Isolated,
    Deaf,
    Mute,
    Halves,
    /// Two halves that both reach one host.
    Bridge,
    RandomLinks,
}

/// Causes faults until the storm ends, and returns when each is over. A run draws from a few kinds only, so that these pile up.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    use {Act::*, Fault::*};
    let faults = [
        Crash,
        CrashAll,
        CrashAtDisk,
        CrashAtDisk,
        CrashAtReplies,
        FullDisk,
        SlowDisk,
        SlowDisk,
        FailingDisk,
        CostlyEntry,
        Partition,
        Partition,
        Partition,
        RejectedLeader,
        Pause,
        Pause,
        Foreign,
        BrokenRestore,
        BrokenRestore,
    ];
    let acts =
        [AddVoter, AddVoter, AddNonVoter, Demote, Remove, Replace, Transfer, Transfer, Snapshot, Restore].map(Operator);
    let kinds: Vec<_> =
        (0..3 + cluster.below(8)).map(|at| cluster.one_of(if at % 2 == 0 { &faults[..] } else { &acts })).collect();
    let kinds = match cluster.scenario {
        Scenario::PowerCuts => vec![CrashAll],
        Scenario::BrokenRestores => vec![BrokenRestore, CrashAll],
        Scenario::ForeignCluster => vec![Foreign],
        Scenario::RejectedLeader => vec![RejectedLeader],
        Scenario::UnequalLeases | Scenario::Recovery => vec![Partition],
        Scenario::Mixed | Scenario::LongLinks => kinds,
    };
    let (mut pending, changing) = (JoinSet::new(), Arc::new(RwLock::new(())));
    cluster.network.lock().delay_ms_max = cluster.one_of(&[1, 5, 40]);
    cluster.network.lock().mishaps_percent = cluster.one_of(&[0, 0, 1, 3]);
    for host in &cluster.hosts {
        let lies_about = (cluster.mutant == Some(Mutant::LyingDisk)).then_some(".seg");
        *host.lock().drive.faults() =
            Faults { delay_ms_max: cluster.one_of(&[1, 5, 40]), lies_about, ..Faults::default() };
    }
    if cluster.scenario == Scenario::LongLinks {
        let mut network = cluster.network.lock();
        (network.latency, network.mishaps_percent) = (cluster.millis(10..50), cluster.one_of(&[1, 1, 2]));
    }
    // Most runs have their first leader before their first fault.
    sleep(cluster.millis(0..700)).await;
    if cluster.scenario == Scenario::UnequalLeases {
        isolate_a_chosen_leader(&cluster, &changing).await;
    }
    let pause_ms_max = cluster.one_of(&[300, 800, 2000]);
    while cluster.storm.during(sleep(cluster.millis(0..cluster.one_of(&[20, 300, pause_ms_max])))).await.is_some() {
        let (fault, host) = (cluster.one_of(&kinds), if cluster.chance(40) { cluster.leader() } else { cluster.any() });
        cluster.oracle().note(format!("{fault:?}, host {host}"));
        pending.spawn(cause(cluster.clone(), fault, host, changing.clone()));
    }
    cluster.oracle().note("the faults end");
    cluster.network.lock().change(|network| (network.cut, network.mishaps_percent) = Default::default());
    for host in &cluster.hosts {
        let refuses = (cluster.mutant == Some(Mutant::NoRollback)).then_some("floor");
        *host.lock().drive.faults() = Faults { delay_ms_max: 2, refuses, ..Faults::default() };
    }
    pending.join_all().await;
}

/// Transfers the leadership, and cuts the new leader off for long enough that the others elect a successor. Random faults
/// almost never do that to a server with a long timeout, which rarely wins an election.
async fn isolate_a_chosen_leader(cluster: &Arc<Cluster>, changing: &Arc<RwLock<()>>) {
    let host = cluster.any();
    sleep(2 * TIMEOUT).await;
    cause(cluster.clone(), Fault::Operator(Act::Transfer), host, changing.clone()).await;
    sleep(TIMEOUT).await;
    let links = cluster.all().filter(|other| *other != host).flat_map(|other| [(host, other), (other, host)]);
    cluster.network.lock().cut.extend(links);
    cluster.storm.during(sleep(4 * TIMEOUT)).await;
    cluster.network.lock().change(|network| network.cut.clear());
}

async fn cause(cluster: Arc<Cluster>, fault: Fault, host: usize, changing: Arc<RwLock<()>>) {
    let drive = cluster.hosts[host].lock().drive.clone();
    let a_while = cluster.storm.during(sleep(cluster.millis(100..cluster.one_of(&[800, 3500]))));
    let set_trap = |trap| {
        let mut faults = drive.faults();
        faults.trap_path = cluster.one_of(&["", ".seg", "manifest", "vote", "snapshots", "floor"]);
        faults.trap =
            Some((cluster.below(if ["vote", "floor"].contains(&faults.trap_path) { 4 } else { 14 }) as u32, trap));
    };
    match fault {
        _ if cluster.storm.has_ended() => {}
        Fault::Crash => cluster.hosts[host].lock().life.end(),
        Fault::CrashAll => cluster.hosts.iter().for_each(|host| host.lock().life.end()),
        Fault::CrashAtDisk => set_trap(Trap::Crash),
        Fault::CrashAtReplies => {
            cluster.network.lock().replies_kill = true;
            cluster.hosts[host].lock().life.end();
            a_while.await;
            cluster.network.lock().replies_kill = false;
        }
        Fault::FailingDisk => {
            cluster.hosts[host].lock().may_fail = true;
            set_trap(Trap::Error);
        }
        Fault::FullDisk => {
            set_trap(Trap::Full);
            a_while.await;
            drive.faults().full = false;
        }
        Fault::SlowDisk => {
            drive.faults().delay_ms_max = cluster.one_of(&[200, 1000, 4000]);
            a_while.await;
            drive.faults().delay_ms_max = 2;
        }
        Fault::Partition => {
            partition(&cluster, host, a_while).await;
        }
        Fault::RejectedLeader => {
            let serves = |host: &usize| cluster.process(*host).is_some_and(|process| process.raft.leads());
            // One at a time, so that the others have a quorum.
            let is_first = cluster.network.lock().rejecting.is_empty();
            let Some(leader) = cluster.all().find(serves).filter(|_| is_first) else { return };
            count("leader rejects packets");
            cluster.oracle().note(format!("host {leader} rejects packets"));
            cluster.network.lock().rejecting.insert(leader);
            a_while.await;
            cluster.network.lock().change(|network| network.rejecting.clear());
        }
        Fault::CostlyEntry => {
            let delay = cluster.millis(0..cluster.one_of(&[50, 4000]));
            cluster.process(host).inspect(|process| *process.machine.next_delay.lock() = Some(delay));
        }
        Fault::Pause => {
            let life = cluster.hosts[host].lock().life.clone();
            life.pause();
            count("pause");
            a_while.await;
            cluster.oracle().note(format!("host {host} continues"));
            life.resume();
        }
        Fault::Foreign => {
            let is_like_consul = cluster.chance(50);
            cluster.network.lock().foreign_is_like_consul = is_like_consul;
            foreign::run(&cluster, a_while).await.unwrap();
        }
        Fault::BrokenRestore => {
            let leader = cluster.leader();
            let Some(process) = cluster.process(leader) else { return };
            let breaking = async {
                sleep(cluster.millis(0..cluster.one_of(&[20, 60, 400]))).await;
                if cluster.chance(50) { process.life.end() } else { partition(&cluster, leader, a_while).await }
            };
            tokio::join!(process.life.during(operate(&cluster, &process, Act::Restore, leader, &changing)), breaking);
        }
        Fault::Operator(act) => {
            if let Some(process) = cluster.process(if matches!(act, Act::Snapshot) { host } else { cluster.leader() }) {
                process.life.during(operate(&cluster, &process, act, host, &changing)).await;
            }
        }
    }
}

async fn partition(cluster: &Cluster, host: usize, end: impl Future) {
    let links = links_to_cut(cluster, host);
    cluster.network.lock().cut.extend(&links);
    end.await;
    cluster.oracle().note(format!("healed: {links:?}"));
    cluster.network.lock().change(|network| network.cut.retain(|link| !links.contains(link)));
}

fn links_to_cut(cluster: &Cluster, host: usize) -> Vec<(usize, usize)> {
    use Shape::*;
    let shape = cluster.one_of(&[Isolated, Isolated, Deaf, Mute, Halves, Bridge, RandomLinks]);
    let sides: Vec<_> = cluster.all().map(|_| cluster.chance(50)).collect();
    let is_cut = |&(from, to): &(usize, usize)| match shape {
        _ if from == to => false,
        Isolated => from == host || to == host,
        Deaf => to == host,
        Mute => from == host,
        Halves => sides[from] != sides[to],
        Bridge => sides[from] != sides[to] && from != host && to != host,
        RandomLinks => cluster.chance(30),
    };
    let links = cluster.all().flat_map(|from| cluster.all().map(move |to| (from, to))).filter(is_cut).collect();
    count(&format!("partition {shape:?}"));
    cluster.oracle().note(format!("cut, {shape:?}: {links:?}"));
    links
}

/// A replacement runs alone, so that nobody adds the old server again before its disk is wiped. Other acts overlap.
async fn operate(cluster: &Cluster, Process { raft, .. }: &Process, act: Act, mut host: usize, changing: &RwLock<()>) {
    let _turn = if matches!(act, Act::Replace) {
        (Some(changing.write().await), None)
    } else {
        (None, Some(changing.read().await))
    };
    let before = raft.view().configuration;
    if matches!(act, Act::AddVoter | Act::AddNonVoter) {
        let mut hosts = (host..cluster.hosts.len()).chain(0..host);
        host = hosts.find(|host| !before.is_voter(&cluster.server(*host, true).id)).unwrap_or(host);
    }
    let id = cluster.server(host, true).id;
    let result = match act {
        // Random partitions are too short to outlast the wait for a new voter, so some new voters are cut off for that whole wait.
        Act::AddVoter if !before.is_voter(&id) && raft.progress().committed.is_multiple_of(4) => {
            let links = Vec::from_iter(cluster.all().filter(|from| *from != host).map(|from| (from, host)));
            cluster.network.lock().cut.extend(&links);
            let result = raft.change(Change::Add(cluster.server(host, true))).await;
            cluster.network.lock().change(|network| network.cut.retain(|link| !links.contains(link)));
            result
        }
        Act::AddVoter => raft.change(Change::Add(cluster.server(host, true))).await,
        Act::AddNonVoter => raft.change(Change::Add(cluster.server(host, false))).await,
        Act::Demote => raft.change(Change::Demote(id.clone())).await,
        Act::Remove | Act::Replace => raft.change(Change::Remove(id.clone())).await,
        Act::Transfer => raft.transfer(Some(id.as_str()).filter(|id| *id != raft.id())).await,
        Act::Snapshot => raft.snapshot().await.map(drop),
        Act::Restore => recovery::restore(cluster, raft).await,
    };
    cluster.oracle().note(format!("{act:?} of {id} at {}: {result:?}", raft.id()));
    if matches!(act, Act::AddVoter) && matches!(&result, Err(Error::Refused(text)) if text.contains("did not catch up"))
    {
        count("new voter did not catch up");
    }
    if result.is_ok()
        && (matches!(act, Act::Transfer | Act::Snapshot | Act::Restore) || raft.view().configuration != before)
    {
        count(&format!("operator {act:?}"));
        if matches!(act, Act::Replace) {
            cluster.hosts[host].lock().replace(cluster.below(1000) as u64);
        }
    }
}
