//! Seeded runs of a client that makes its calls in bursts, while its servers are added, restart, and stop serving.
//! `cargo xtask sim rpc` runs more of them.
//!
//! The judge is gRPC's round robin, which is connected to all its servers, and so gives each healthy server its share of any burst.
use std::time::Duration;

use fastrand::Rng;
use proconsul_rpc::Balance;
use tokio::time::sleep;

use super::world::*;

/// Runs of `cargo test`. CI's step `seeds` makes more.
const QUICK_SEEDS: u64 = 30;
const SERVERS: u8 = 6;
const CALLS_FOR_EACH_SERVER: usize = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Invariant {
    EachHealthyServerGetsCalls,
    NewServerGetsNoCallUntilItServes,
}

/// What happens in an idle time.
#[derive(Clone, Copy, Debug)]
enum Event {
    Nothing,
    ScaleOut,
    /// The added server reports `NOT_SERVING` until the next event.
    ColdScaleOut,
    Restart,
}

/// What a seed has picked.
#[derive(Debug)]
struct Plan {
    system: System,
    balance: Balance,
    round_trip: Duration,
    listed_at_first: usize,
    /// The client begins with `wait_for_connection`, and not with a call.
    waits_for_connection: bool,
    /// Each burst follows an idle time, an event, and another idle time.
    bursts: Vec<(Duration, Event, Duration)>,
}

impl Plan {
    fn new(random: &mut Rng) -> Self {
        let events = [Event::Nothing, Event::ScaleOut, Event::ColdScaleOut, Event::Restart];
        let idle = |random: &mut Rng| SECOND * random.choice([3, 10, 45]).unwrap();
        Self {
            system: random.choice(SYSTEMS).unwrap(),
            balance: random.choice([Balance::LeastRequest, Balance::RoundRobin]).unwrap(),
            round_trip: MS * random.choice([0, 2, 50]).unwrap(),
            listed_at_first: random.usize(2..SERVERS.into()),
            waits_for_connection: random.bool(),
            bursts: (0..2).map(|_| (idle(random), random.choice(events).unwrap(), idle(random))).collect(),
        }
    }

    async fn run(&self, random: &mut Rng) -> Result<(), (Invariant, String)> {
        let world = World::new(SERVERS).await;
        world.set_links(|link| link.round_trip = self.round_trip);
        let mut listed = self.listed_at_first;
        world.list(&Vec::from_iter(0..listed));
        let client = world.builder().balance(self.balance).build().await.unwrap();
        if self.waits_for_connection {
            wait_for_connection(&client, self.system).await;
        } else {
            burst(&client, self.system, 1).await;
        }
        for (before, event, after) in &self.bursts {
            sleep(*before).await;
            let mut cold = None;
            match event {
                Event::ScaleOut => listed = random.usize(listed..=SERVERS.into()),
                Event::ColdScaleOut if listed < SERVERS.into() => {
                    world.machines[*cold.insert(listed)].set_serving("", false).await;
                    listed += 1;
                }
                Event::Restart => world.machines[random.usize(..listed)].start().await,
                Event::Nothing | Event::ColdScaleOut => {}
            }
            if matches!(event, Event::ScaleOut | Event::ColdScaleOut) {
                world.list(&Vec::from_iter(0..listed));
            }
            sleep(*after).await;

            world.take_counts();
            burst(&client, self.system, listed * CALLS_FOR_EACH_SERVER).await;
            let counts = world.take_counts();
            if cold.is_some_and(|cold| counts[cold] > 0) {
                return Err((Invariant::NewServerGetsNoCallUntilItServes, format!("{counts:?}")));
            }
            if (0..listed).any(|server| counts[server] == 0 && cold != Some(server)) {
                return Err((Invariant::EachHealthyServerGetsCalls, format!("{counts:?}")));
            }
            if let Some(cold) = cold {
                world.machines[cold].set_serving("", true).await;
            }
        }
        Ok(())
    }
}

#[test]
fn calls_keep_their_invariants() {
    check_seeds(QUICK_SEEDS, |seed| {
        // The client takes its own seeds from this thread's generator.
        proconsul_testkit::seed(seed);
        let mut random = Rng::with_seed(seed);
        let plan = Plan::new(&mut random);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime
            .block_on(Box::pin(plan.run(&mut random)))
            .map_err(|(invariant, seen)| (invariant, format!("{seen}\n{plan:?}")))
    });
}
