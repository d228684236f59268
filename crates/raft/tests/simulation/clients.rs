//! Writes and reads. Each is a task of its own, so that calls overlap and none waits for a server that hangs.
use std::sync::{Arc, atomic::Ordering::Relaxed};

use bytes::Bytes;
use proconsul_raft::Error;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use crate::{
    Mutant,
    cluster::{Cluster, Process},
    coverage::count,
    scenario::Scenario,
};

/// Makes calls in bursts until the faults end, and returns when each has its answer.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let (mut calls, mut number) = (JoinSet::new(), 0);
    while !cluster.storm.has_ended() {
        let pauses_ms = if cluster.scenario == Scenario::LongLinks { [2, 10, 30] } else { [2, 20, 300] };
        sleep(cluster.millis(0..cluster.one_of(&pauses_ms))).await;
        let host = if cluster.chance(85) { cluster.leader() } else { cluster.any() };
        cluster.all().filter_map(|host| cluster.process(host)).for_each(|process| read_locally(&cluster, &process));
        let leases = cluster.all().filter(|host| cluster.process(*host).is_some_and(|process| process.raft.leads()));
        let leases: Vec<_> = leases.collect();
        cluster.oracle().require(leases.len() <= 1, || format!("two leases: the hosts {leases:?} serve default reads"));
        let Some(process) = cluster.process(host) else { continue };
        number += 1;
        match cluster.below(10) {
            0..6 => calls.spawn(write(cluster.clone(), process, number)),
            6..9 => calls.spawn(read(cluster.clone(), process)),
            _ => calls.spawn(read_log(cluster.clone(), process)),
        };
    }
    calls.join_all().await;
}

async fn write(cluster: Arc<Cluster>, Process { raft, life, .. }: Process, number: usize) {
    let seen = cluster.oracle().seen_at(Instant::now());
    let data = [&number.to_le_bytes()[..], &vec![1; cluster.one_of(&[0, 0, 30, 300])]].concat();
    let Some(result) = life.during(raft.propose(data.into(), Bytes::new())).await else { return };
    let mut oracle = cluster.oracle();
    oracle.note(format!("write {number} at {}: {:?}", raft.id(), result.as_ref().map(|(at, _)| at.index)));
    match result {
        Ok((at, former)) => {
            count("write acknowledged");
            oracle.acknowledged(number, seen, at, *former.downcast().unwrap());
        }
        Err(Error::LeadershipLost) if cluster.mutant != Some(Mutant::DoubtAsRefusal) => count("write in doubt"),
        Err(error) => {
            count(if matches!(error, Error::Disk(_)) { "write refused for a full disk" } else { "write refused" });
            oracle.refused(number);
        }
    }
}

async fn read(cluster: Arc<Cluster>, Process { raft, machine, life, .. }: Process) {
    let seen = cluster.oracle().seen_at(Instant::now());
    let confirmed = match cluster.mutant {
        Some(Mutant::UnconfirmedRead) => raft.view().leader.is_some(),
        _ => life.during(raft.confirm()).await == Some(Ok(())),
    };
    if confirmed {
        let (keys, mut oracle) = (*machine.keys.lock(), cluster.oracle());
        oracle.read("consistent read", raft.id(), seen, keys);
        oracle.answer(keys.index);
    }
}

/// Reads that ask no other server. A default read misses no acknowledged write, and a stale read's age has a bound.
fn read_locally(cluster: &Cluster, Process { raft, machine, started, .. }: &Process) {
    let (keys, mut oracle) = (*machine.keys.lock(), cluster.oracle());
    machine.was_read.fetch_or(raft.has_caught_up(), Relaxed);
    if raft.leads() {
        let seen = oracle.seen_at(Instant::now());
        oracle.read("default read", raft.id(), seen, keys);
    } else if raft.has_caught_up() {
        // It may have caught up with a deposed leader that has not stepped down yet.
        let seen = oracle.seen_at(*started - cluster.timeout_max() * 2);
        oracle.read("stale read", raft.id(), seen, keys);
    }
}

pub(crate) async fn read_log(cluster: Arc<Cluster>, Process { raft, life, .. }: Process) {
    let last = raft.progress().last;
    // A log that was truncated meanwhile may be read partly before and partly after.
    if let Some(Ok(entries)) = life.during(raft.entries(0..last.index + 1)).await
        && raft.progress().last.term == last.term
        && entries.last().is_some_and(|entry| entry.position() == last)
    {
        count("log compared");
        cluster.oracle().logged(&entries);
    }
}
