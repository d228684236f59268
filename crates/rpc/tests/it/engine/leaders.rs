//! Calls that followers refuse with `NotLeader`.
use std::time::Duration;

use futures_util::{TryStreamExt, future::join_all};
use proconsul_rpc::{Balance, CallError, CallOptions, Client, Code, MethodConfig, Priority, RetryPolicy, Split};
use tokio::time::sleep;

use super::world::*;
use crate::fixture::assert_not_run;

pub(super) const BALANCES: [Balance; 5] =
    [Balance::LeastRequest, Balance::StickyWrites, Balance::LatencyAndLoad, Balance::RoundRobin, Balance::FirstListed];

const HOLD: Duration = Duration::from_secs(7);

async fn led_by(servers: u8, leader: usize) -> World {
    let world = World::new(servers).await;
    world.elect(Some(leader));
    world
}

#[tokio::test(start_paused = true)]
async fn a_write_finds_the_leader_without_a_pause_and_later_calls_go_straight_there() {
    for (system, balance) in SYSTEMS.into_iter().flat_map(|system| BALANCES.map(|balance| (system, balance))) {
        // Seven servers are more than the limit of attempts, and the empty budget allows no retry.
        let world = World::new(7).await;
        let client = world.builder().balance(balance).retry_budget(0.0, 0).build().await.unwrap();
        // The client keeps a hint only for a method that has been refused, so the first call must not hit the leader by chance.
        world.elect(None);
        meanwhile(Job::write(0).send(&client, system), MS * 10, async || world.elect(Some(1))).await.unwrap();
        world.take_follower_refusals();
        for leader in [6, 0, 3] {
            world.elect(Some(leader));
            let (result, took) = timed(Job::write(0).send(&client, system)).await;
            assert_eq!(result.unwrap(), leader);
            assert!(took < MS * 25, "{system:?} {balance:?}: {took:?} is at least one backoff");
            assert!(world.take_follower_refusals().iter().all(|refusals| *refusals <= 1));

            let results = join_all((0..20).map(|_| Box::pin(Job::write(5).send(&client, system)))).await;
            assert!(results.into_iter().all(|result| result.unwrap() == leader));
            assert_eq!(world.take_follower_refusals(), [0; 7], "{system:?} {balance:?}");
        }
        assert!(client.servers().iter().all(|server| server.remark.is_none()), "{:?}", client.servers());
    }
}

#[tokio::test(start_paused = true)]
async fn other_methods_stay_balanced() {
    let world = led_by(3, 1).await;
    let client = world.client().await;
    for (index, machine) in (0..).zip(&world.machines) {
        machine.state.lock().index = index;
    }
    for _ in 0..3 {
        assert_eq!(Job::write(0).send(&client, System::NetRpc).await.unwrap(), 1);
        sleep(SECOND * 2).await;
    }
    let mut counts = [0; 3];
    for _ in 0..30 {
        Job::write(0).send(&client, System::NetRpc).await.unwrap();
        counts[client.call::<Indexed>("Jobs.Read", &Query::default()).await.unwrap().index as usize] += 1;
    }
    assert!(counts.iter().all(|count| (9..=11).contains(count)), "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn a_call_waits_out_an_election_beside_a_dead_or_frozen_old_leader() {
    for (system, is_frozen) in SYSTEMS.into_iter().flat_map(|system| [(system, false), (system, true)]) {
        let world = led_by(3, 0).await;
        let client = world.client().await;
        Job::write(0).send(&client, system).await.unwrap();
        if is_frozen {
            world.machines[0].freeze(true)
        } else {
            world.machines[0].kill()
        }
        sleep(MS).await;
        // Only a repeatable call can leave a frozen server that it was sent to. The write then finds that server suspected.
        let read = Job::read(0).send(&client, system);
        let write = async {
            sleep(SECOND * 2).await;
            Box::pin(Job::write(0).send(&client, system)).await
        };
        let calls = async { tokio::join!(read, write) };
        let ((read, write), took) = timed(meanwhile(calls, SECOND * 3, async || world.elect(Some(2)))).await;
        assert_eq!((read.unwrap(), write.unwrap()), (2, 2), "{system:?} {is_frozen}");
        assert!(took < SECOND * 5, "{took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_leader_a_call_has_not_run_after_its_hold_time_or_its_deadline() {
    let retried = MethodConfig::new().retry(RetryPolicy::on([Code::Unavailable]).max_attempts(2));
    for system in SYSTEMS {
        let world = World::new(3).await;
        world.elect(None);
        for (builder, limit) in [
            (world.builder(), HOLD),
            (world.builder().method_config("", retried), HOLD),
            (world.builder().timeout(SECOND), SECOND),
            (world.builder().hold(Duration::ZERO), Duration::ZERO),
        ] {
            let client = builder.build().await.unwrap();
            let (result, took) = timed(Job::write(0).send(&client, system)).await;
            assert_not_run(result, "not the leader");
            assert!((limit..limit + MS * 25).contains(&took), "{system:?}: {took:?} for {limit:?}");
            // Each round asks every server once, and the pauses between rounds grow.
            let refusals = world.take_follower_refusals();
            assert!(refusals.iter().all(|count| (1..=15).contains(count)), "{refusals:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_earlier_attempt_that_was_lost_makes_the_outcome_unknown() {
    for system in SYSTEMS {
        let world = led_by(3, 0).await;
        let client = world.client().await;
        let job = Job { harm: Some(Harm::Crashes), ..Job::read(1) };
        let result = job.send(&client, system).await;
        assert!(matches!(result, Err(CallError::MayHaveRun(_))), "{result:?}");
        assert_eq!(world.runs().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_with_a_key_waits_at_its_own_server() {
    for system in SYSTEMS {
        let world = World::new(3).await;
        let client = world.client().await;
        let keyed = client.with_options(CallOptions::new().key("shard 7"));
        let own = Job::write(0).send(&keyed, system).await.unwrap();
        world.elect(Some((own + 1) % 3));
        Job::write(0).send(&client, system).await.unwrap();
        world.take_follower_refusals();

        let result = meanwhile(Job::write(0).send(&keyed, system), SECOND, async || world.elect(Some(own))).await;
        assert_eq!(result.unwrap(), own);
        let refusals = world.take_follower_refusals();
        assert!(refusals[own] > 0 && refusals.iter().sum::<usize>() == refusals[own], "{refusals:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_an_outlier_or_is_not_serving_still_gets_its_calls() {
    for system in SYSTEMS {
        let world = led_by(3, 1).await;
        let client = world.client().await;
        world.machines[1].state.lock().fails = true;
        for _ in 0..20 {
            assert!(Job::write(0).send(&client, system).await.unwrap_err().may_have_run());
        }
        world.machines[1].state.lock().fails = false;
        assert_eq!(Job::write(0).send(&client, system).await.unwrap(), 1);

        world.machines[2].set_serving("", false).await;
        sleep(SECOND * 3).await;
        world.elect(Some(2));
        let (result, took) = timed(Job::write(0).send(&client, system)).await;
        assert!(result.unwrap() == 2 && took < MS * 25, "{system:?}: {took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_leader_may_be_in_a_failover_priority_or_in_another_split() {
    let priority = |number| Priority::new([(address(number), 1)]);
    for (system, leader) in SYSTEMS.into_iter().flat_map(|system| [0, 1, 2].map(|leader| (system, leader))) {
        let world = led_by(3, leader).await;
        let splits = vec![Split::new(90, [priority(0), priority(1)]), Split::new(10, [priority(2)])];
        let lists = futures_util::stream::iter([splits]);
        let client: Client = world.connecting().discover_splits(lists).build().await.unwrap();
        for _ in 0..40 {
            assert_eq!(Job::write(0).send(&client, system).await.unwrap(), leader);
        }
        let refusals = world.take_follower_refusals();
        assert!(refusals.iter().all(|count| *count <= 1), "{refusals:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn large_requests_streams_and_watches_find_the_leader_too() {
    let world = World::new(3).await;
    let client = world.client().await;
    let mut changes = watch_value(&client);
    for leader in [2, 0, 1] {
        world.elect(Some(leader));
        for system in SYSTEMS {
            let large = Job { padding: "x".repeat(1 << 20), ..Job::write(0) };
            assert_eq!(large.send(&client, system).await.unwrap(), leader);
        }
        let echoed = Job::write(0).echo(&client, vec![1, 2]).await.unwrap();
        assert_eq!(echoed.try_collect::<Vec<_>>().await.unwrap(), [1, 2]);

        // The old leader applies the change too, which wakes the query that waits there.
        let index = world.runs().len() as u64;
        world.machines.iter().for_each(|machine| assert!(machine.value.set_at(index, index)));
        assert_eq!(changes.changed().await.unwrap(), index);
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_does_not_hang_at_a_frozen_majority_beside_a_follower_that_is_not_serving() {
    for system in SYSTEMS {
        let world = led_by(3, 0).await;
        let client = world.client().await;
        for _ in 0..3 {
            Job::write(0).send(&client, system).await.unwrap();
            sleep(SECOND * 2).await;
        }
        world.elect(None);
        world.machines[1..].iter().for_each(|machine| machine.freeze(true));
        // This repeatable call finds both frozen servers silent.
        drop(tokio::time::timeout(SECOND * 3, Job::read(0).send(&client, system)).await);
        world.machines[0].set_serving("", false).await;
        sleep(SECOND * 2).await;

        let (result, took) = timed(Job::write(0).send(&client, system)).await;
        assert_not_run(result, "not the leader");
        assert!(took < HOLD + SECOND, "{system:?}: {took:?}");
    }
}
