//! Seeded runs of calls of different lengths through a deployment. `cargo xtask sim rpc` runs more of them.
//!
//! The judge is round robin, which has no memory: whatever a server's earlier calls were like, it gets its share of the next ones.
use fastrand::Rng;
use futures_util::future::join;
use proconsul_rpc::{Balance, Client};
use tokio::time::sleep;

use super::world::*;

/// Runs of `cargo test`. CI's step `seeds` makes more.
const QUICK_SEEDS: u64 = 24;
/// Calls of a run while the deployment happens.
const CALLS: usize = 40;
/// Calls for each server with which the shares are measured afterwards.
const ROUNDS: usize = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Invariant {
    RepeatableCallSucceeds,
    EachServerHasItsShareAfterwards,
}

/// What happens to the last server.
#[derive(Clone, Copy, Debug)]
enum Change {
    Added,
    /// It stops gracefully, and starts again.
    Restarted,
    /// It crashes with its calls, and starts again.
    Crashed,
    /// It stays, and only the lengths of its calls differ.
    None,
}

/// What a seed has picked.
#[derive(Debug)]
struct Plan {
    system: System,
    servers: u8,
    round_trip_millis: u32,
    change: Change,
    change_at_millis: u32,
    down_millis: u32,
    /// Calls of the last server that are slow after the change.
    cold_calls: u32,
    /// The length of each call. Most runs mix a short method with a long one.
    lengths: Vec<u32>,
}

type Violation = (Invariant, String);

impl Plan {
    fn new(random: &mut Rng) -> Self {
        let (long_millis, long_percent) = (random.choice([200, 2000]).unwrap(), random.choice([0, 10, 50]).unwrap());
        Self {
            system: random.choice(SYSTEMS).unwrap(),
            servers: random.u8(2..=4),
            round_trip_millis: random.choice([0, 4, 40]).unwrap(),
            change: random.choice([Change::Added, Change::Restarted, Change::Crashed, Change::None]).unwrap(),
            change_at_millis: random.u32(..1500),
            down_millis: random.u32(..1000),
            cold_calls: if random.bool() { random.u32(1..=30) } else { 0 },
            lengths: (0..CALLS).map(|_| if random.u8(..100) < long_percent { long_millis } else { 1 }).collect(),
        }
    }

    async fn run(&self, balance: Balance) -> Result<(), Violation> {
        let world = World::new(self.servers).await;
        world.set_links(|link| link.round_trip = MS * self.round_trip_millis);
        let all = Vec::from_iter(0..world.machines.len());
        world.list(if matches!(self.change, Change::Added) { &all[..all.len() - 1] } else { &all });
        let client = world.builder().balance(balance).build().await.unwrap();
        let calls = self.lengths.iter().map(|millis| Job::read(*millis).send(&client, self.system));
        let (results, ()) = join(at_intervals(MS * 50, calls), self.change(&world, &all)).await;
        if let Some(error) = results.iter().find_map(|result| result.as_ref().err()) {
            return Err((Invariant::RepeatableCallSucceeds, error.to_string()));
        }
        // A server that has refused connections is pinged after one second, and again after two more.
        sleep(SECOND * 4).await;
        self.check_shares(&world, &client).await
    }

    async fn change(&self, world: &World, all: &[usize]) {
        let machine = world.machines.last().unwrap();
        sleep(MS * self.change_at_millis).await;
        match self.change {
            Change::Added => world.list(all),
            Change::Restarted => machine.stop(),
            Change::Crashed => machine.kill(),
            Change::None => {}
        }
        if matches!(self.change, Change::Restarted | Change::Crashed) {
            sleep(MS * self.down_millis).await;
            machine.start().await;
        }
        machine.state.lock().cold_calls = self.cold_calls;
    }

    async fn check_shares(&self, world: &World, client: &Client) -> Result<(), Violation> {
        world.take_counts();
        for _ in 0..ROUNDS * world.machines.len() {
            let result = Job::read(1).send(client, self.system).await;
            result.map_err(|error| (Invariant::RepeatableCallSucceeds, error.to_string()))?;
        }
        let counts = world.take_counts();
        let is_even = counts.iter().all(|count| count.abs_diff(ROUNDS) <= 1);
        if is_even { Ok(()) } else { Err((Invariant::EachServerHasItsShareAfterwards, format!("{counts:?}"))) }
    }
}

fn run(seed: u64, balance: Balance) -> Result<(), Violation> {
    // The client takes its own seeds from this thread's generator.
    proconsul_testkit::seed(seed);
    let plan = Plan::new(&mut Rng::with_seed(seed));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(Box::pin(plan.run(balance))).map_err(|(invariant, seen)| (invariant, format!("{seen}\n{plan:?}")))
}

#[test]
fn calls_keep_their_invariants() {
    check_seeds(QUICK_SEEDS, |seed| run(seed, Balance::default()));
}

#[test]
fn the_check_finds_the_servers_that_latency_and_load_starves() {
    let starves =
        |seed| matches!(run(seed, Balance::LatencyAndLoad), Err((Invariant::EachServerHasItsShareAfterwards, _)));
    assert!((0..QUICK_SEEDS).any(starves));
}
