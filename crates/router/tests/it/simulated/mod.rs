//! One run of the simulation: a router and 25 servers in 5 datacenters, on virtual time, with faults that a seed decides.
mod bad_days;
mod faults;
mod network;

use std::{
    pin::pin,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use fastrand::Rng;
use futures_util::future::join_all;
use proconsul_router::{
    Destination, Directory, Order, Outgoing, RouteError, Router, RouterOptions, internal::DirectoryExt,
};
use tokio::time::{Instant, sleep, timeout};

use self::{
    faults::{DATACENTERS, NODES, address, heal, make, round_trip},
    network::{Condition, Network, READ, WRITE},
};
use crate::servers;

const MS: Duration = Duration::from_millis(1);
const SEC: Duration = Duration::from_secs(1);

/// Time after which no call may still be in progress: two dials, a silence that ends the session, and jumps of the clock.
const CALL_MAX: Duration = Duration::from_secs(300);
/// Time in which every call succeeds once all faults have ended.
const HEALED_CALL_MAX: Duration = Duration::from_secs(3);
/// Time in which a read succeeds although one server does not work.
const READ_MAX: Duration = Duration::from_secs(2);
/// Most calls and connections that reach a server in the ten seconds after it stopped working.
const ATTEMPTS_MAX: u64 = 20;
/// Reads for each server that are made at once.
const READS_AT_ONCE: u64 = 4;
/// Faults of a run.
const FAULTS: usize = 14;
/// Calls of a run while there are faults.
const CALLS: u64 = 80;

/// A fault in the code under test that the simulation has to find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mutant {
    /// No server is ever left out.
    NoBreaker,
    /// A write whose answer was lost counts as not sent.
    WriteSentTwice,
    /// A call is not told that its connection has ended.
    WaiterNotTold,
}

/// A broken promise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Violation {
    /// A write was applied several times.
    AppliedTwice(u64),
    /// A write succeeded and was not applied.
    NotApplied(u64),
    /// A call did not end.
    Hangs(String),
    /// A call failed although everything works, or all but one server.
    Failed(String),
    /// A server that does not work got too many calls.
    NotLeftOut(u64),
    /// Servers that work got unequal numbers of calls.
    Uneven(Vec<u64>),
}

/// Writes that succeeded, and the first broken promise.
#[derive(Default)]
struct Results {
    written: Vec<u64>,
    violation: Option<Violation>,
}

/// Facts of a run that differ between any two runs that are not equal: the time, and how often each server was called.
pub(crate) type Fingerprint = (Duration, Vec<u64>);

/// Runs one seed. Equal seeds give equal runs.
pub(crate) fn run(seed: u64, mutant: Option<Mutant>) -> Result<Fingerprint, Violation> {
    run_on_its_own(seed, mutant, false).0
}

/// Runs one seed again, and returns what happened, a line each.
pub(crate) fn log_of(seed: u64) -> String {
    run_on_its_own(seed, None, true).1.join("\n")
}

/// Runs one seed on a runtime of its own.
fn run_on_its_own(seed: u64, mutant: Option<Mutant>, is_logged: bool) -> (Result<Fingerprint, Violation>, Vec<String>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime").block_on(async {
        let run = Run::new(seed, mutant, is_logged);
        let mut maintenance = pin!(run.router.run());
        let result = tokio::select! {
            biased;
            () = &mut maintenance => unreachable!("it runs until dropped"),
            result = run.phases(Rng::with_seed(seed)) => result,
        };
        let log = run.network.world().log.take();
        (result, log.unwrap_or_default())
    })
}

struct Run {
    network: Network,
    router: Router,
}

impl Run {
    fn new(seed: u64, mutant: Option<Mutant>, is_logged: bool) -> Self {
        let directory = Directory::new("dc1", "own", Order::Balanced, seed);
        let directory = if mutant == Some(Mutant::NoBreaker) { directory.without_breaker() } else { directory };
        let directory = if seed % 2 == 1 { directory.with_leader_checks() } else { directory };
        Self::over(directory, Network::new(mutant, is_logged), seed)
    }

    fn over(directory: Directory, network: Network, seed: u64) -> Self {
        let router = Router::new(directory, network.clone(), RouterOptions { seed, ..RouterOptions::default() });
        for datacenter in 0..DATACENTERS.len() {
            for node in 0..NODES.len() {
                network.world().add(address(datacenter, node), round_trip(datacenter));
            }
        }
        heal(&network, &router);
        Self { network, router }
    }

    async fn phases(&self, mut random: Rng) -> Result<Fingerprint, Violation> {
        let began = Instant::now();
        let written = self.faults(&mut random).await?;
        self.network.log(|| "all faults end".to_owned());
        heal(&self.network, &self.router);
        self.everything_works().await?;
        self.check_writes(&written)?;
        let (datacenter, node) = (random.usize(..DATACENTERS.len()), random.usize(..NODES.len()));
        self.one_server_stops(datacenter, node, &mut random).await?;
        for _ in 0..2 {
            self.read_at_once(datacenter).await?;
            sleep(SEC * 60).await;
        }
        self.load_is_even(datacenter).await?;
        let attempts = self.network.world().machines.values().map(|machine| machine.attempts).collect();
        Ok((began.elapsed(), attempts))
    }

    /// Makes calls while faults happen, and returns the writes that succeeded. Calls may fail, but each of them ends.
    async fn faults(&self, random: &mut Rng) -> Result<Vec<u64>, Violation> {
        let results = Arc::new(Mutex::new(Results::default()));
        let mut choices = random.fork();
        let calls = async {
            let mut calls = Vec::new();
            for number in 0..CALLS {
                sleep(MS * choices.u32(..300)).await;
                let datacenter = DATACENTERS[choices.usize(..DATACENTERS.len())];
                let (router, results, writes) = (self.router.clone(), Arc::clone(&results), choices.bool());
                let network = self.network.clone();
                calls.push(tokio::spawn(async move {
                    network.log(|| format!("call {number} to {datacenter} begins, writes: {writes}"));
                    let ended = timeout(CALL_MAX, call(&router, datacenter, writes.then_some(number))).await;
                    network.log(|| format!("call {number} ends: {ended:?}"));
                    let mut results = results.lock().unwrap_or_else(PoisonError::into_inner);
                    match ended {
                        Err(_) => results.violation = Some(Violation::Hangs(format!("call {number} to {datacenter}"))),
                        Ok(Ok(())) if writes => results.written.push(number),
                        Ok(_) => {}
                    }
                }));
            }
            join_all(calls).await
        };
        let (ended, ()) = tokio::join!(calls, make(FAULTS, &self.network, &self.router, random));
        ended.into_iter().for_each(|call| call.expect("no call panics"));
        let mut results = results.lock().unwrap_or_else(PoisonError::into_inner);
        let written = std::mem::take(&mut results.written);
        results.violation.take().map_or(Ok(written), Err)
    }

    fn check_writes(&self, written: &[u64]) -> Result<(), Violation> {
        let world = self.network.world();
        if let Some((write, _)) = world.applied.iter().find(|(_, times)| **times > 1) {
            return Err(Violation::AppliedTwice(*write));
        }
        let missing = written.iter().find(|write| !world.applied.contains_key(write));
        missing.map_or(Ok(()), |write| Err(Violation::NotApplied(*write)))
    }

    /// Every call succeeds soon, beginning with those made at once.
    async fn everything_works(&self) -> Result<(), Violation> {
        for round in 1..=2 {
            let calls = DATACENTERS.iter().enumerate().flat_map(|(number, datacenter)| {
                let write = CALLS * round + number as u64;
                [None, Some(write)].map(|write| self.succeeds(datacenter, write, HEALED_CALL_MAX))
            });
            join_all(calls).await.into_iter().collect::<Result<(), _>>()?;
            sleep(SEC * 10).await;
        }
        Ok(())
    }

    /// Reads go on while one server does not work, and soon leave it out.
    async fn one_server_stops(&self, datacenter: usize, node: usize, random: &mut Rng) -> Result<(), Violation> {
        let address = address(datacenter, node);
        let condition = [Condition::Down, Condition::Frozen, Condition::CutOff][random.usize(..3)];
        self.network.log(|| format!("{address} is {condition:?}"));
        self.network.world().set(address, condition);
        let attempts = || self.network.world().machines.get(&address).map_or(0, |machine| machine.attempts);
        let before = attempts();
        for _ in 0..100 {
            self.succeeds(DATACENTERS[datacenter], None, READ_MAX).await?;
            sleep(MS * 100).await;
        }
        let attempts = attempts() - before;
        self.network.world().set(address, Condition::Up);
        if attempts > ATTEMPTS_MAX { Err(Violation::NotLeftOut(attempts)) } else { Ok(()) }
    }

    /// Every server of a datacenter gets its share of the reads, within a tenth.
    async fn load_is_even(&self, datacenter: usize) -> Result<(), Violation> {
        let reads = || {
            let world = self.network.world();
            NODES.iter().enumerate().map(|(node, _)| world.machines[&address(datacenter, node)].reads).collect()
        };
        let before: Vec<u64> = reads();
        let share = 60;
        for _ in 0..share / READS_AT_ONCE {
            self.read_at_once(datacenter).await?;
        }
        let reads: Vec<u64> = reads().iter().zip(before).map(|(after, before)| after - before).collect();
        let is_even = reads.iter().all(|reads| reads.abs_diff(share) <= share / 10);
        if is_even { Ok(()) } else { Err(Violation::Uneven(reads)) }
    }

    /// Makes several reads for each server of a datacenter at once.
    async fn read_at_once(&self, datacenter: usize) -> Result<(), Violation> {
        let count = READS_AT_ONCE * NODES.len() as u64;
        let reads = (0..count).map(|_| self.succeeds(DATACENTERS[datacenter], None, READ_MAX));
        join_all(reads).await.into_iter().collect()
    }

    async fn succeeds(&self, datacenter: &str, write: Option<u64>, within: Duration) -> Result<(), Violation> {
        match timeout(within, call(&self.router, datacenter, write)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(Violation::Failed(format!("{write:?} to {datacenter}: {}", error.wire_text()))),
            Err(_) => Err(Violation::Failed(format!("{write:?} to {datacenter}: late"))),
        }
    }
}

/// Reads, or makes the write of this number.
async fn call(router: &Router, datacenter: &str, write: Option<u64>) -> Result<(), RouteError> {
    let body = write.unwrap_or_default().to_be_bytes();
    let method = if write.is_some() { WRITE } else { READ };
    let call = Outgoing { method, body: &body, repeatable: write.is_none(), ..Outgoing::default() };
    router.call(Destination::Datacenter(datacenter), call).await.map(drop)
}
