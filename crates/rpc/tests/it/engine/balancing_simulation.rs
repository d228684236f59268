//! Seeded runs of mixed traffic through splits and priorities of defective servers. `cargo xtask sim rpc` runs more of them.
//!
//! The judge is plain round robin with health checks. It gets the same calls, and gives them in turn to the serving servers of each priority.
use std::collections::BTreeSet;

use fastrand::Rng;
use futures_util::{StreamExt, stream};
use proconsul_rpc::{Balance, CallOptions, Client, Code, Priority, Split};
use tokio::{sync::mpsc, time::sleep};

use super::{splits::priority, stores::*, world::*};

/// Runs of `cargo test`. CI's step `seeds` makes more.
const QUICK_SEEDS: u64 = 24;
/// Runs within which each deliberate bug must show.
const SEEDS: u64 = 200;
const CALLS: usize = 150;
const KEYS: usize = 7;
/// Calls by which a count may differ from the judge's. A round robin may start anywhere in its round, once in each of three stages.
const ROUNDING: f64 = 4.0;
/// Further calls that may fail under `LatencyAndLoad`. A server whose last calls were fast still takes the turns of a slower one between
/// the beginning of its defect and its ejection, which takes six faults.
const CALLS_UNTIL_EJECTION: f64 = 6.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Invariant {
    /// That includes a call with a wrong password.
    EachCallReachesOneServer,
    NotServingServerGetsNoCall,
    SplitGetsItsShare,
    PriorityGetsItsShare,
    ErrorsEarnNoMoreThanRoundRobin,
    FaultyServerSoonGetsFewCalls,
    EqualServersGetEqualShares,
    NoMoreFailuresThanRoundRobin,
    FaultsMoveNeitherKeysNorFirstListed,
}

/// Deliberate bugs, put around the engine. Each has to break one invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    /// Every error is a fault, except a timeout.
    BlamesMisses,
    IgnoresFaults,
    /// All servers are in one weighted list.
    FlattensSplits,
    /// The servers of a failover target are in the first priority.
    FlattensPriorities,
    DenialsAreFaults,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Health {
    Serving,
    NotServing,
    Down,
}

/// What a seed has picked.
#[derive(Debug)]
struct Plan {
    system: System,
    balance: Balance,
    has_keys: bool,
    callers: usize,
    /// The servers have had successes, and so latencies, before their defects begin.
    is_warm: bool,
    /// The weight of each split, and the servers of each of its priorities.
    splits: Vec<(u32, Vec<Vec<usize>>)>,
    servers: Vec<(Health, Defect)>,
}

type Violation = (Invariant, String);

impl Plan {
    fn new(random: &mut Rng) -> Self {
        let mut count = 0;
        let mut servers = |most: usize, random: &mut Rng| {
            let first = count;
            count += random.usize(1..=most);
            Vec::from_iter(first..count)
        };
        let mut splits = vec![(random.u32(1..=99), vec![servers(4, random)])];
        if random.u8(..3) == 0 {
            splits[0].1.push(servers(2, random));
        }
        if random.u8(..3) == 0 {
            splits.push((random.u32(1..=20), vec![servers(2, random)]));
        }
        let kinds = [
            (Health::Serving, Defect::Hangs),
            (Health::Serving, Defect::UNAVAILABLE),
            (Health::Serving, Defect::Fails(tonic::Code::Internal, None)),
            (Health::Serving, Defect::FailsInTrailers),
            (Health::Serving, Defect::Lags),
            (Health::Serving, Defect::MissesAtOnce),
            (Health::NotServing, Defect::None),
            (Health::Down, Defect::None),
        ];
        let mut pick_kind = |_| kinds.get(random.usize(..kinds.len() * 2)).copied();
        let mut servers: Vec<_> =
            (0..count).map(|it| pick_kind(it).unwrap_or((Health::Serving, Defect::None))).collect();
        servers[random.usize(..count)].0 = Health::Serving;
        let balances = [Balance::LeastRequest, Balance::LatencyAndLoad, Balance::RoundRobin, Balance::FirstListed];
        Self {
            system: random.choice(SYSTEMS).unwrap(),
            balance: random.choice(balances).unwrap(),
            has_keys: random.u8(..6) == 0,
            callers: random.usize(1..=8),
            is_warm: random.bool(),
            splits,
            servers,
        }
    }

    fn list(&self, bug: Option<Bug>) -> Vec<Split> {
        let splits = self.splits.iter();
        match bug {
            Some(Bug::FlattensSplits) => {
                let weighted = splits.flat_map(|(weight, priorities)| {
                    priorities[0].iter().map(move |it| (address(*it), weight * 12 / priorities[0].len() as u32))
                });
                vec![Split::new(1, [Priority::new(weighted)])]
            }
            Some(Bug::FlattensPriorities) => {
                splits.map(|(it, all)| Split::new(*it, [priority(&all.concat())])).collect()
            }
            _ => splits.map(|(weight, all)| Split::new(*weight, all.iter().map(|it| priority(it)))).collect(),
        }
    }

    fn serving(&self, servers: &[usize]) -> Vec<usize> {
        servers.iter().copied().filter(|server| self.servers[*server].0 == Health::Serving).collect()
    }

    fn is_faulty(&self, server: usize) -> bool {
        matches!(self.servers[server].1, Defect::Hangs | Defect::Fails(..) | Defect::FailsInTrailers)
    }

    fn spreads(&self) -> bool {
        !self.has_keys && self.balance != Balance::FirstListed
    }
}

/// The calls of a run, and where they have gone.
struct Run {
    plan: Plan,
    asks: Vec<Ask>,
    endings: Vec<Ending>,
    /// The calls that have reached each server.
    arrivals: Vec<Vec<usize>>,
}

fn run(seed: u64, bug: Option<Bug>) -> Result<(), Violation> {
    run_under(None, seed, bug)
}

/// `balance` takes the place of the policy that the seed picks.
fn run_under(balance: Option<Balance>, seed: u64, bug: Option<Bug>) -> Result<(), Violation> {
    // The client takes its own seeds from this thread's generator.
    proconsul_testkit::seed(seed);
    let mut random = Rng::with_seed(seed);
    let mut plan = Plan::new(&mut random);
    plan.balance = balance.unwrap_or(plan.balance);
    // Each kind of call is absent from about half of the runs, and may dominate the others.
    let kinds = [(Ask::Hit, 10), (Ask::Miss, 40), (Ask::Denial, 10), (Ask::Upload, 2), (Ask::Stream, 2)];
    let mut mix = vec![Ask::Hit];
    for (ask, most) in kinds {
        mix.extend(std::iter::repeat_n(ask, if random.bool() { random.usize(1..=most) } else { 0 }));
    }
    let asks = (0..CALLS).map(|_| mix[random.usize(..mix.len())]).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let run = runtime.block_on(Box::pin(Run::make(plan, asks, bug)));
    run.check().map_err(|(invariant, seen)| {
        let counts: Vec<_> = run.arrivals.iter().map(Vec::len).collect();
        (invariant, format!("{seen}\ncalls by server: {counts:?}\n{:?}\nmix: {mix:?}", run.plan))
    })
}

impl Run {
    async fn make(plan: Plan, mut asks: Vec<Ask>, bug: Option<Bug>) -> Self {
        let stores = Stores::new(&vec![Defect::None; plan.servers.len()]).await;
        for (number, (health, defect)) in plan.servers.iter().enumerate() {
            match health {
                Health::Serving => {}
                Health::NotServing => stores.0[number].set_serving(false).await,
                Health::Down => stores.0[number].kill(),
            }
            if *defect == Defect::MissesAtOnce {
                stores.set(number, *defect);
                // On net/rpc, only the method of a miss declares that error.
                asks.iter_mut()
                    .filter(|it| plan.system == System::NetRpc && **it != Ask::Denial)
                    .for_each(|it| *it = Ask::Miss);
            }
        }
        let (lists, mut received) = mpsc::channel(1);
        let builder = stores.connecting().discover_splits(stream::poll_fn(move |cx| received.poll_recv(cx)));
        let builder = match bug {
            Some(Bug::BlamesMisses) => {
                builder.server_faults(|it| !matches!(it.code, Code::Ok | Code::DeadlineExceeded))
            }
            Some(Bug::IgnoresFaults) => builder.server_faults(|_| false),
            Some(Bug::DenialsAreFaults) => {
                builder.server_faults(|it| it.is_refusal || proconsul_rpc::is_server_fault(it))
            }
            _ => builder,
        };
        let client = builder.balance(plan.balance).start_empty().build().await.unwrap();
        Self::check_health(&plan, &client, &lists).await;
        lists.send(plan.list(bug)).await.unwrap();
        sleep(MS).await;
        stores.take_counts();
        plan.servers.iter().enumerate().for_each(|(number, (_, defect))| stores.set(number, *defect));

        let calls = stream::iter(asks.iter().enumerate()).map(async |(number, ask)| {
            let options =
                if plan.has_keys { CallOptions::new().key([(number % KEYS) as u8]) } else { CallOptions::new() };
            ask.send(&client.with_options(options), plan.system, number).await
        });
        let endings = calls.buffer_unordered(plan.callers).collect().await;
        let arrivals = stores.0.iter().map(|it| it.arrivals.lock().iter().map(|it| it.call).collect()).collect();
        Self { plan, asks, endings, arrivals }
    }

    /// Lets the client learn what the judge's health checks know. It checks only the servers that it has called, so each server first is
    /// a split of its own, which gets its calls whatever the balancer is.
    async fn check_health(plan: &Plan, client: &Client, lists: &mpsc::Sender<Vec<Split>>) {
        let count = plan.servers.len();
        lists.send((0..count).map(|server| Split::new(1, [priority(&[server])])).collect()).await.unwrap();
        sleep(MS).await;
        let has_hits = plan.is_warm && !plan.servers.iter().any(|(_, defect)| *defect == Defect::MissesAtOnce);
        ask_many(client, plan.system, count * 3, count, |_| if has_hits { Ask::Hit } else { Ask::Miss }).await;
        sleep(SECOND * 2).await;
    }

    fn count(&self, servers: &[usize]) -> f64 {
        servers.iter().map(|server| self.arrivals[*server].len() as f64).sum()
    }

    fn check(&self) -> Result<(), Violation> {
        let plan = &self.plan;
        let mut all = self.arrivals.concat();
        all.sort_unstable();
        require(all.iter().copied().eq(0..CALLS), Invariant::EachCallReachesOneServer, &all.len())?;
        for (server, _) in plan.servers.iter().enumerate().filter(|(_, (health, _))| *health == Health::NotServing) {
            require(self.arrivals[server].is_empty(), Invariant::NotServingServerGetsNoCall, &server)?;
        }

        let usable: Vec<_> = plan.splits.iter().filter(|(_, all)| !plan.serving(&all.concat()).is_empty()).collect();
        let weights: u32 = usable.iter().map(|(weight, _)| weight).sum();
        let mut judges_failures = 0.0;
        for (weight, priorities) in usable {
            let of_split = self.count(&priorities.concat());
            let share = CALLS as f64 * f64::from(*weight) / f64::from(weights);
            require((of_split - share).abs() <= ROUNDING, Invariant::SplitGetsItsShare, &(of_split, share))?;
            self.check_priorities(priorities, of_split)?;
            for servers in priorities.iter().map(|servers| plan.serving(servers)) {
                if plan.spreads() {
                    judges_failures += self.check_spread(&servers)?;
                } else {
                    self.check_fixed(&servers)?;
                }
            }
        }
        let failures = self.endings.iter().filter(|it| matches!(it, Ending::Failed | Ending::TimedOut)).count() as f64;
        let holds = !plan.spreads() || failures <= judges_failures + self.tolerance();
        require(holds, Invariant::NoMoreFailuresThanRoundRobin, &(failures, judges_failures))
    }

    fn tolerance(&self) -> f64 {
        let takes_turns = self.plan.balance == Balance::LatencyAndLoad && self.plan.is_warm;
        ROUNDING + if takes_turns { CALLS_UNTIL_EJECTION } else { 0.0 }
    }

    fn check_priorities(&self, priorities: &[Vec<usize>], of_split: f64) -> Result<(), Violation> {
        let [first, failover] = priorities else { return Ok(()) };
        let worth = |servers: &[usize]| (140 * self.plan.serving(servers).len() / servers.len()).min(100) as f64;
        let fraction = worth(first) / (worth(first) + worth(failover)).min(100.0);
        let is_whole = fraction == 0.0 || fraction == 1.0;
        // A few keys cannot be divided evenly. A server that is down counts as usable until it has refused three connections.
        let has_down = priorities.concat().iter().any(|server| self.plan.servers[*server].0 == Health::Down);
        let allowed = if is_whole && !has_down { 0.0 } else { ROUNDING + if has_down { 6.0 } else { 0.0 } };
        let holds = !is_whole && !self.plan.spreads() || (self.count(first) - of_split * fraction).abs() <= allowed;
        require(holds, Invariant::PriorityGetsItsShare, &(self.count(first), of_split, fraction))
    }

    /// Compares the serving servers of one priority with the judge, and returns the number of calls that the judge fails there.
    fn check_spread(&self, servers: &[usize]) -> Result<f64, Violation> {
        let plan = &self.plan;
        let mut calls: Vec<_> = servers.iter().flat_map(|server| self.arrivals[*server].clone()).collect();
        calls.sort_unstable();
        let sound: Vec<_> = servers.iter().copied().filter(|server| !plan.is_faulty(*server)).collect();
        let handled = |calls: &[usize]| calls.iter().filter(|call| self.asks[**call] != Ask::Denial).count() as f64;
        for &server in servers {
            let (own, seen) = (&self.arrivals[server], (server, calls.len()));
            if plan.is_faulty(server) && !sound.is_empty() {
                let holds = own.len() as f64 <= calls.len() as f64 / servers.len() as f64 + self.tolerance();
                require(holds, Invariant::ErrorsEarnNoMoreThanRoundRobin, &seen)?;
                // Six faults eject it, the other callers may have calls there by then, and each sixteenth turn is a trial.
                let most = 6.0 + plan.callers as f64 + calls.len() as f64 / 16.0 + ROUNDING;
                // A call that is still in flight is no fault yet, and no standard for others either.
                let has_long_calls = self.asks.iter().any(|ask| matches!(ask, Ask::Upload | Ask::Stream));
                let most = most + if has_long_calls { plan.callers as f64 } else { 0.0 };
                require(handled(own) <= most, Invariant::FaultyServerSoonGetsFewCalls, &seen)?;
            } else if plan.servers[server].1 == Defect::MissesAtOnce {
                // It also gets its part of the turns of ejected servers.
                let holds = own.len() as f64 <= calls.len() as f64 / sound.len() as f64 + ROUNDING;
                require(holds, Invariant::ErrorsEarnNoMoreThanRoundRobin, &seen)?;
            }
        }
        let equal: Vec<_> = servers.iter().filter(|server| plan.servers[**server].1 == Defect::None).collect();
        let counts: BTreeSet<_> = equal.iter().map(|server| self.arrivals[**server].len()).collect();
        if let (Some(least), Some(most)) = (counts.first(), counts.last()) {
            // The turns that a slow or hanging server loses go to random others. A gRPC server looks slow while streams wait for its headers.
            let has_late_headers = plan.system == System::Grpc && self.asks.contains(&Ask::Stream);
            let has_different_lengths = self.asks.iter().any(|ask| !matches!(ask, Ask::Hit | Ask::Miss));
            let has_lottery = match plan.balance {
                Balance::LatencyAndLoad => equal.len() < servers.len() || has_late_headers,
                // As in gRFC A48, a random server takes the turn of a server that has more calls in flight, such as longer ones.
                Balance::LeastRequest => plan.callers > 1 && (equal.len() < servers.len() || has_different_lengths),
                _ => false,
            };
            let allowed = ROUNDING + if has_lottery { 5.0 * (*most as f64).sqrt() } else { 0.0 };
            require((most - least) as f64 <= allowed, Invariant::EqualServersGetEqualShares, &counts)?;
        }
        let faulty_share = (servers.len() - sound.len()) as f64 / servers.len().max(1) as f64;
        Ok(handled(&calls) * faulty_share)
    }

    /// Checks that each key, or all calls under `FirstListed`, have stayed with one of these servers.
    fn check_fixed(&self, servers: &[usize]) -> Result<(), Violation> {
        let keys = if self.plan.has_keys { KEYS } else { 1 };
        (0..keys).try_for_each(|key| {
            let has_key = |server: &&usize| self.arrivals[**server].iter().any(|call| call % keys == key);
            let used: Vec<_> = servers.iter().filter(has_key).collect();
            let is_first = self.plan.has_keys || used.iter().all(|server| Some(*server) == servers.first());
            require(used.len() <= 1 && is_first, Invariant::FaultsMoveNeitherKeysNorFirstListed, &(key, used))
        })
    }
}

fn require(holds: bool, invariant: Invariant, seen: &dyn std::fmt::Debug) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err((invariant, format!("{seen:?}"))) }
}

#[test]
fn calls_keep_their_invariants() {
    check_seeds(QUICK_SEEDS, |seed| run(seed, None));
}

/// In this run, each call first picks a server that is down but not yet left out.
#[test]
fn retries_do_not_distort_the_shares_of_priorities() {
    assert_eq!(run_under(Some(Balance::LatencyAndLoad), 7879, None), Ok(()));
}

/// In these runs, many calls begin during the pause after a refused dial.
#[test]
fn a_server_has_no_turn_and_no_share_between_its_dials() {
    assert_eq!([312618, 313505, 315034].map(|seed| run(seed, None)), [Ok(()), Ok(()), Ok(())]);
}

/// In these runs most calls are denied, so a second faulty server is ejected long after the first.
#[test]
fn a_failing_server_does_not_inherit_the_turns_of_an_ejected_one() {
    assert_eq!([2300, 3069, 17431].map(|seed| run(seed, None)), [Ok(()), Ok(()), Ok(())]);
}

/// In this run a server hangs, and so has no fault yet while two others are ejected.
#[test]
fn a_hanging_server_does_not_inherit_the_turns_of_ejected_ones() {
    for balance in [Balance::LatencyAndLoad, Balance::LeastRequest] {
        assert_eq!(run_under(Some(balance), 107208, None), Ok(()));
    }
}

#[test]
fn streams_with_late_headers_do_not_make_a_responding_server_look_slow() {
    assert_eq!([9709, 15993].map(|seed| run_under(Some(Balance::LatencyAndLoad), seed, None)), [Ok(()), Ok(())]);
}

/// The search for each bug begins at the seed that found it last time, and goes on through all others. If a change
/// makes this test slow, copy the seeds that it prints into the table.
#[test]
fn each_check_finds_its_deliberate_bug() {
    for (bug, invariant, first) in [
        (Bug::BlamesMisses, Invariant::ErrorsEarnNoMoreThanRoundRobin, 10),
        (Bug::IgnoresFaults, Invariant::FaultyServerSoonGetsFewCalls, 2),
        (Bug::FlattensSplits, Invariant::SplitGetsItsShare, 0),
        (Bug::FlattensPriorities, Invariant::PriorityGetsItsShare, 9),
        (Bug::DenialsAreFaults, Invariant::EachCallReachesOneServer, 11),
    ] {
        let finds = |seed: &u64| run(*seed, Some(bug)).is_err_and(|(broken, _)| broken == invariant);
        let seed = (first..SEEDS).chain(0..first).find(finds).unwrap_or_else(|| panic!("{bug:?} passes"));
        println!("{bug:?} breaks {invariant:?} with seed {seed}");
    }
}
