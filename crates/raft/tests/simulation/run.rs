//! One run: faults under load, then a healed cluster that must make progress.
use std::{
    cell::RefCell,
    panic,
    sync::{Arc, Once},
    time::Duration,
};

use proconsul_raft::{Change, Error, Server};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use crate::{
    Mutant, SEEDS, clients,
    cluster::{Cluster, Process, TIMEOUT},
    coverage::{self, Counts, count},
    faults, recovery,
    scenario::Scenario,
};

/// Virtual time for each step after the faults.
const PATIENCE: Duration = Duration::from_secs(120);

thread_local! {
    /// First panic of this thread's run. tokio keeps those of tasks to itself.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

#[derive(Debug, PartialEq)]
pub(crate) struct Outcome {
    pub(crate) violation: Option<String>,
    pub(crate) history: Vec<String>,
    pub(crate) counts: Counts,
}

pub(crate) fn run(seed: u64, mutant: Option<Mutant>) -> Outcome {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            PANIC.set(PANIC.take().or(Some(panic.to_string())));
            print(panic);
        }));
    });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let cluster = Arc::new(Cluster::new(seed, mutant));
        let hosts: JoinSet<_> = cluster.all().map(|host| cluster.clone().supervise(host)).collect();
        let load = (tokio::spawn(faults::run(cluster.clone())), tokio::spawn(clients::run(cluster.clone())));
        // The runs of `cargo test` are not optimized, so most of them are short.
        let is_short = seed < SEEDS
            && !matches!(
                cluster.scenario,
                Scenario::LongLinks | Scenario::BrokenRestores | Scenario::UnequalLeases | Scenario::RejectedLeader
            );
        let storms_ms: &[u64] = if is_short { &[1500, 2000, 2500, 6000] } else { &[4000, 8000, 20_000] };
        sleep(cluster.millis(1000..cluster.one_of(storms_ms))).await;
        cluster.storm.end();
        expect(&cluster, "an answer to every call", async { (load.0.await, load.1.await) }).await;
        expect(&cluster, "a write that reaches every member", converge(&cluster)).await;
        if cluster.hosts.iter().any(|host| host.lock().drive.has("/raft/floor")) {
            count("restore rolled back");
        }
        let recovers = cluster.scenario == Scenario::Recovery;
        if cluster.chance(15) || recovers {
            expect(&cluster, "the return of every host", gather(&cluster)).await;
            if cluster.chance(30) || recovers {
                expect(&cluster, "a recovery by peers.json", recovery::recover(&cluster)).await;
            }
        }
        cluster.oracle().count_dropped();
        let counts = coverage::take();
        cluster.run.end();
        cluster.hosts.iter().for_each(|host| host.lock().life.end());
        expect(&cluster, "the shutdown", hosts.join_all()).await;
        cluster.network.lock().change(|_| ());
        coverage::take();
        let mut oracle = cluster.oracle();
        Outcome {
            violation: PANIC.take().or(oracle.violation.take()),
            history: std::mem::take(&mut oracle.history),
            counts,
        }
    })
}

async fn expect(cluster: &Cluster, step: &str, future: impl Future) {
    if cluster.oracle().violation.is_none() && timeout(PATIENCE, future).await.is_err() {
        for Process { raft, .. } in cluster.all().filter_map(|host| cluster.process(host)) {
            cluster.oracle().note(format!("{}: {:?}", raft.id(), raft.progress()));
        }
        cluster.oracle().require(false, || format!("no progress: waited in vain for {step}"));
    }
}

/// Repeats a request at the leader until it succeeds.
pub(crate) async fn insist<T, E>(cluster: &Cluster, request: impl AsyncFn(&Process) -> Result<T, E>) -> (Process, T) {
    loop {
        if let Some(leader) = cluster.process(cluster.leader())
            && let Ok(answer) = request(&leader).await
        {
            return (leader, answer);
        }
        sleep(TIMEOUT / 20).await;
    }
}

/// Waits until every member has applied a new entry, and with it every write that was acknowledged.
pub(crate) async fn converge(cluster: &Arc<Cluster>) {
    let (leader, barrier) = insist(cluster, async |leader| leader.raft.barrier().await).await;
    let seen = cluster.oracle().seen_at(Instant::now());
    cluster
        .oracle()
        .require(barrier.index > seen, || format!("acknowledged writes are lost: {barrier} follows index {seen}"));
    for server in &leader.raft.view().configuration.servers {
        let is_current =
            |process: &Process| process.raft.has_caught_up() && process.machine.keys.lock().index >= barrier.index;
        let (host, began) = (server.address.parse().unwrap(), Instant::now());
        // Such a server cannot tell its cluster from a foreign one, and asks the operator to replace it.
        let is_obsolete = |process: Process| {
            let shares_voter = |known: &Server| leader.raft.view().configuration.is_voter(&known.id);
            let known = process.raft.view().configuration;
            !server.voter && !known.servers.is_empty() && !known.voters().any(shares_voter)
        };
        loop {
            match cluster.process(host).filter(is_current) {
                Some(process) => break clients::read_log(cluster.clone(), process).await,
                None if began.elapsed() > PATIENCE / 4 && cluster.process(host).is_some_and(is_obsolete) => {
                    break count("non-voter knows none of the voters");
                }
                None => sleep(TIMEOUT / 20).await,
            }
        }
    }
}

async fn gather(cluster: &Arc<Cluster>) {
    for host in cluster.all() {
        insist(cluster, async |leader| add_voter(cluster, leader, host).await).await;
    }
    converge(cluster).await;
}

/// Tries to make a host a voter. A server that knows none of today's voters takes the leader for another cluster's, and never catches up.
/// The operator then replaces it, as its log asks.
async fn add_voter(cluster: &Cluster, Process { raft, .. }: &Process, host: usize) -> Result<(), Error> {
    let server = cluster.server(host, true);
    let added = raft.change(Change::Add(server.clone())).await;
    let is_obsolete = |process: Process| {
        let (known, current) = (process.raft.view().configuration, raft.view().configuration);
        let had_cluster = !known.servers.is_empty() || cluster.hosts[host].lock().drive.has("/raft/floor");
        had_cluster && !known.voters().any(|voter| current.is_voter(&voter.id))
    };
    if matches!(added, Err(Error::Refused(_))) && cluster.process(host).is_some_and(is_obsolete) {
        raft.change(Change::Remove(server.id)).await?;
        count("obsolete server replaced");
        cluster.hosts[host].lock().replace(0);
    }
    added
}
