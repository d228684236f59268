//! Seeded runs of frequent and rare callers with short deadlines, whose servers are listed before they can be reached.
//! `cargo xtask sim rpc` runs more of them.
//!
//! The judge knows nothing of the client's records. A server that has replied has a connection, and no server that has connected ever
//! fails. So after the first reply from a priority, none of its calls has a reason to wait for a dial.
use std::{
    future::pending,
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};

use fastrand::Rng;
use futures_util::{StreamExt, stream};
use proconsul_rpc::{Balance, CallOptions, Client, Split};
use tokio::time::{Instant, sleep};

use super::{splits::priority, world::*};

/// Runs of `cargo test`. CI's step `seeds` makes more.
const QUICK_SEEDS: u64 = 40;
const CALLS: u32 = 12;
const LONG_LIST: usize = 500;
/// Number of servers that a client without a connection dials at once.
const FIRST_DIALS: usize = 8;
/// Time in which a client notices that a server can be reached: a dial's time limit, and the longest pause between two dials.
const RECOVERY: Duration = Duration::from_secs(20 + 12);
/// The machine of the failover target. It follows the machines of a short list.
const FAILOVER: usize = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Invariant {
    NoCallWaitsBesideReadyServer,
    FirstCallTakesFirstConnection,
    FailoverGetsNoCallBesideReachableServers,
    EachServerGetsCallsAfterwards,
}

/// What a dial meets before its server can be reached.
#[derive(Clone, Copy, Debug)]
enum Obstacle {
    Silence,
    /// The dial fails after this time, as when a router reports a dead machine.
    FailureAfter(Duration),
}

#[derive(Clone, Copy, Debug)]
struct Host {
    obstacle: Obstacle,
    reachable_after: Duration,
    /// Time that a dial takes on top of its round trips.
    handshake: Duration,
}

/// What a seed has picked.
#[derive(Debug)]
struct Plan {
    system: System,
    balance: Balance,
    round_trip: Duration,
    deadline: Duration,
    interval: Duration,
    has_failover: bool,
    /// So many servers are in the first list. The others are added after `scale_out`.
    listed_at_first: usize,
    scale_out: Duration,
    /// Server 0 can always be reached, and has no slow handshake. A long list repeats these hosts.
    hosts: Vec<Host>,
    servers: usize,
}

/// A call that has ended.
#[derive(Debug)]
struct Call {
    began: Duration,
    time: Duration,
    machine: Option<usize>,
    /// The failover target's first dial has begun with this call. Its reply may still come from the first priority, if that priority's
    /// share has grown during the dial.
    has_dialled_failover: bool,
}

type Violation = (Invariant, String);

impl Plan {
    fn new(random: &mut Rng) -> Self {
        let interval = MS * random.choice([20, 300, 5000, 30_000]).unwrap();
        let span = interval.as_millis() as u32 * CALLS;
        let mut hosts =
            vec![Host { obstacle: Obstacle::Silence, reachable_after: Duration::ZERO, handshake: Duration::ZERO }];
        for _ in 1..random.usize(2..=FAILOVER) {
            let failure = Obstacle::FailureAfter(MS * random.choice([0, 300, 3000]).unwrap());
            hosts.push(Host {
                obstacle: if random.bool() { Obstacle::Silence } else { failure },
                reachable_after: MS * if random.bool() { random.u32(..span) } else { 0 },
                handshake: MS * random.choice([0, 0, 150, 600]).unwrap(),
            });
        }
        // The trials of a long list's dead servers take CPU time for as long as a run lasts.
        let servers = if interval < SECOND && random.u8(..8) == 0 { LONG_LIST } else { hosts.len() };
        let balances = [Balance::LeastRequest, Balance::LatencyAndLoad, Balance::RoundRobin];
        Self {
            system: random.choice(SYSTEMS).unwrap(),
            balance: random.choice(balances).unwrap(),
            round_trip: MS * random.choice([0, 2, 10]).unwrap(),
            deadline: MS * random.choice([100, 200, 500, 5000]).unwrap(),
            interval,
            has_failover: random.u8(..4) == 0,
            listed_at_first: if random.bool() { servers } else { random.usize(1..=hosts.len()) },
            scale_out: MS * random.u32(..span),
            hosts,
            servers,
        }
    }

    async fn client(&self, world: &World, failover_dialled: Arc<OnceLock<Instant>>) -> Client {
        let (machines, hosts, began) = (world.machines.clone(), self.hosts.clone(), Instant::now());
        let failover = self.has_failover.then(|| priority(&[LONG_LIST]));
        let list =
            |count| vec![Split::new(1, [priority(&Vec::from_iter(0..count))].into_iter().chain(failover.clone()))];
        let lists = stream::iter([(Duration::ZERO, list(self.listed_at_first)), (self.scale_out, list(self.servers))]);
        let lists = lists.then(async |(delay, list)| {
            sleep(delay).await;
            list
        });
        let builder = Client::builder().discover_splits(lists).connect_with(move |to, route| {
            let number = usize::from(to.port() - 1);
            let (machine, host) = if number == LONG_LIST {
                failover_dialled.get_or_init(Instant::now);
                (FAILOVER, hosts[0])
            } else {
                (number % hosts.len(), hosts[number % hosts.len()])
            };
            let machine = Arc::clone(&machines[machine]);
            async move {
                match host.obstacle {
                    _ if began.elapsed() >= host.reachable_after => sleep(host.handshake).await,
                    Obstacle::Silence => pending().await,
                    Obstacle::FailureAfter(time) => {
                        sleep(time).await;
                        return Err(io::ErrorKind::HostUnreachable.into());
                    }
                }
                machine.dial(route).await
            }
        });
        builder.balance(self.balance).build().await.unwrap()
    }

    /// `has_keys` is the deliberate bug: a call with a key waits for the dial of its own server.
    async fn run(&self, has_keys: bool) -> Result<(), Violation> {
        let world = World::new(FAILOVER as u8 + 1).await;
        world.set_links(|link| link.round_trip = self.round_trip);
        let failover_dialled = Arc::new(OnceLock::new());
        let (client, start) = (&self.client(&world, Arc::clone(&failover_dialled)).await, Instant::now());
        let calls = (0..CALLS).map(async |number| {
            let options = CallOptions::new().timeout(self.deadline);
            let client = client.with_options(if has_keys { options.key(number.to_be_bytes()) } else { options });
            let began = start.elapsed();
            let (result, time) = timed(Job::write(1).send(&client, self.system)).await;
            Call {
                began,
                time,
                machine: result.ok(),
                has_dialled_failover: failover_dialled.get() == Some(&(start + began)),
            }
        });
        self.check(&at_intervals(self.interval, calls).await)?;

        // `LatencyAndLoad` may starve a server that was slow once.
        if self.servers == LONG_LIST || self.balance == Balance::LatencyAndLoad {
            return Ok(());
        }
        sleep(self.interval + RECOVERY).await;
        let calls = || (0..self.servers * 3).map(|_| Job::write(1).send(client, self.system));
        // The first turns of an idle server only dial it.
        at_intervals(MS * 50, calls()).await;
        sleep(SECOND).await;
        world.take_counts();
        at_intervals(MS * 50, calls()).await;
        let counts = world.take_counts();
        let holds = !counts[..self.servers].contains(&0) && counts[FAILOVER] == 0;
        require(holds, Invariant::EachServerGetsCallsAfterwards, &counts)
    }

    fn check(&self, calls: &[Call]) -> Result<(), Violation> {
        // A first gRPC call on a connection also waits for the server's health report. Each timer may round up by a millisecond.
        let call_time = self.round_trip * 2 + MS * 6;
        let with_dial = call_time + self.round_trip * 2 + MS * 6;
        let replies = calls.iter().filter(|call| call.machine.is_some_and(|machine| machine != FAILOVER));
        let ready_since = replies.map(|call| call.began + call.time).min();
        let all_connect = self.hosts.iter().all(|host| host.reachable_after.is_zero());
        for call in calls {
            let is_failover = call.machine == Some(FAILOVER);
            require(!is_failover || !all_connect, Invariant::FailoverGetsNoCallBesideReachableServers, call)?;
            if ready_since.is_some_and(|since| since <= call.began) {
                let time_max = if is_failover || call.has_dialled_failover { with_dial } else { call_time };
                let holds = call.machine.is_some() && call.time <= time_max;
                require(holds, Invariant::NoCallWaitsBesideReadyServer, call)?;
            } else if self.servers <= FIRST_DIALS {
                require(
                    call.machine.is_some() && call.time <= with_dial,
                    Invariant::FirstCallTakesFirstConnection,
                    call,
                )?;
            }
        }
        Ok(())
    }
}

fn require(holds: bool, invariant: Invariant, seen: &dyn std::fmt::Debug) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err((invariant, format!("{seen:?}"))) }
}

fn run(seed: u64, has_keys: bool) -> Result<(), Violation> {
    // The client takes its own seeds from this thread's generator.
    proconsul_testkit::seed(seed);
    let plan = Plan::new(&mut Rng::with_seed(seed));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(Box::pin(plan.run(has_keys))).map_err(|(invariant, seen)| (invariant, format!("{seen}\n{plan:?}")))
}

#[test]
fn calls_keep_their_invariants() {
    check_seeds(QUICK_SEEDS, |seed| run(seed, false));
}

/// In these runs a short list becomes long, and the client's random subset lacks all servers that it has connected to.
#[test]
fn a_new_subset_keeps_a_ready_server() {
    assert_eq!([500_340, 500_380, 500_733].map(|seed| run(seed, false)), [Ok(()), Ok(()), Ok(())]);
}

/// In these runs a call waits for the failover target's dial, and the first priority gains a usable server meanwhile.
#[test]
fn a_waiting_call_returns_to_a_priority_whose_share_has_grown() {
    assert_eq!([600_021, 602_407].map(|seed| run(seed, false)), [Ok(()), Ok(())]);
}

#[test]
fn the_check_finds_the_calls_that_wait_for_the_server_of_their_key() {
    assert!((0..QUICK_SEEDS).any(|seed| matches!(run(seed, true), Err((Invariant::NoCallWaitsBesideReadyServer, _)))));
}
