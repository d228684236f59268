//! Slow is not dead, and a frozen server costs a read under a second.
use futures_util::future::join_all;
use proconsul_rpc::{Balance, CallError, Client};
use tokio::time::{sleep, timeout};

use super::world::*;

async fn first_listed(world: &World) -> Client {
    world.builder().balance(Balance::FirstListed).build().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_call_to_the_only_server_runs_once_however_slow_the_link_becomes() {
    for system in SYSTEMS {
        let world = World::new(1).await;
        let client = world.client().await;
        for (earlier, millis) in [0, 700, 0, 5000, 5000].into_iter().enumerate() {
            world.set_links(|link| link.round_trip = MS * millis);
            Job::read(2000).send(&client, system).await.unwrap();
            assert_eq!(world.runs().len(), earlier + 1);
        }
        assert_eq!(world.machines[0].state.lock().dials, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_outlasts_a_long_pause_of_its_only_server_but_not_the_keepalive() {
    for system in SYSTEMS {
        let world = World::new(1).await;
        let client = world.builder().timeout(None).build().await.unwrap();
        let server = &world.machines[0];
        Job::read(0).send(&client, system).await.unwrap();
        server.freeze(true);
        meanwhile(Job::read(0).send(&client, system), SECOND * 20, async || server.freeze(false)).await.unwrap();
        assert_eq!(world.runs().len(), 2);

        let error =
            meanwhile(Job::write(2000).send(&client, system), SECOND, async || server.freeze(true)).await.unwrap_err();
        assert!(error.may_have_run() && !error.is_timeout() && error.to_string().contains("keepalive"), "{error:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn distant_servers_are_not_suspected_once_their_round_trip_is_known() {
    for system in SYSTEMS {
        let world = World::new(3).await;
        world.set_links(|link| link.round_trip = SECOND * 2);
        world.set_links(|link| link.has_proxy = true);
        let client = world.client().await;
        for _ in 0..20 {
            Job::read(1000).send(&client, system).await.unwrap();
        }
        assert_eq!(world.runs().len(), 20, "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_succeeds_beside_an_upload_on_a_narrow_link() {
    for system in SYSTEMS {
        let world = World::new(1).await;
        world.set_links(|link| link.bytes_per_second = Some(16_000));
        let client = world.client().await;
        let upload = Job { padding: "x".repeat(400_000), ..Job::write(0) }.send(&client, system);
        meanwhile(upload, SECOND, async || assert!(Job::read(0).send(&client, system).await.is_ok())).await.unwrap();
        // The busy connection may get one successor, and keeps its calls.
        assert!(world.runs().len() == 2 && world.machines[0].state.lock().dials <= 2);
    }
}

#[tokio::test(start_paused = true)]
async fn each_freeze_costs_one_read_under_a_second_also_during_the_handshake() {
    for system in SYSTEMS {
        let world = World::new(2).await;
        let client = first_listed(&world).await;
        for round in 0..3 {
            world.machines[0].freeze(true);
            for (job, limit) in [(Job::read(0), SECOND), (Job::write(0), MS * 10)] {
                let (server, time) = timed(job.send(&client, system)).await;
                assert!(server.unwrap() == 1 && time < limit, "{system:?}, round {round}: {time:?}");
            }
            sleep(SECOND * 3).await;
            world.machines[0].freeze(false);
            sleep(SECOND * 3).await;
            assert_eq!(Job::read(0).send(&client, system).await.unwrap(), 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_passes_over_frozen_handshakes() {
    for system in SYSTEMS {
        let world = World::new(3).await;
        world.machines[..2].iter().for_each(|machine| machine.freeze(true));
        let (server, time) = timed(Job::write(0).send(&first_listed(&world).await, system)).await;
        assert!(server.unwrap() == 2 && time < SECOND * 2, "{time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn callers_that_give_up_early_still_reveal_a_frozen_server() {
    for (system, is_connected) in SYSTEMS.into_iter().flat_map(|system| [(system, true), (system, false)]) {
        let world = World::new(2).await;
        let client = first_listed(&world).await;
        if is_connected {
            Job::write(0).send(&client, system).await.unwrap();
        }
        world.machines[0].freeze(true);
        for number in 0..8 {
            let result = timeout(MS * 50, Job::write(0).send(&client, system)).await;
            assert!(result.is_ok() || number < 5, "{system:?}, call {number}");
            sleep(MS * 150).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_refusal_of_a_second_attempt_does_not_cancel_the_first() {
    for system in SYSTEMS {
        let world = World::new(2).await;
        let client = first_listed(&world).await;
        Job::read(0).send(&client, system).await.unwrap();
        world.machines[0].link.send_modify(|link| link.round_trip = SECOND * 3);
        world.machines[1].state.lock().refuses = true;
        assert_eq!(Job::read(0).send(&client, system).await.unwrap(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn unavailable_from_a_hedged_request_counts_only_once_the_first_attempt_is_lost() {
    for (system, recovers) in [(System::Grpc, true), (System::Grpc, false)] {
        let world = World::new(2).await;
        let client = first_listed(&world).await;
        Job::read(0).send(&client, system).await.unwrap();
        world.machines[0].freeze(true);
        world.machines[1].state.lock().fails = true;
        let end = async || if recovers { world.machines[0].freeze(false) } else { world.machines[0].kill() };
        let result = meanwhile(Job::read(0).send(&client, system), SECOND * 20, end).await;
        assert!(
            if recovers { matches!(result, Ok(0)) } else { matches!(result, Err(CallError::Failed(_))) },
            "{result:?}"
        );
        assert!(world.machines[1].state.lock().runs.len() <= 2);
    }
}

#[tokio::test(start_paused = true)]
async fn more_calls_than_the_budget_leave_a_dead_server_because_their_retries_succeed() {
    for (system, freezes) in SYSTEMS.into_iter().flat_map(|system| [(system, true), (system, false)]) {
        let world = World::new(2).await;
        let client = first_listed(&world).await;
        let calls = join_all((0..100).map(|_| Job::read(100).send(&client, system)));
        let fail = async || if freezes { world.machines[0].freeze(true) } else { world.machines[0].kill() };
        let (results, time) = timed(meanwhile(calls, MS * 50, fail)).await;
        assert!(results.iter().all(Result::is_ok) && time < SECOND * 2, "{time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_that_becomes_slow_is_avoided_before_its_first_slow_response() {
    for system in SYSTEMS {
        proconsul_testkit::seed(1);
        let world = World::new(3).await;
        let client = world.builder().balance(Balance::LatencyAndLoad).build().await.unwrap();
        let calls = join_all((0..80).map(async |number| {
            sleep(MS * 5 * number).await;
            timed(Job::read(10).send(&client, system)).await.1
        }));
        let slow_down = async || world.machines[0].link.send_modify(|link| link.round_trip = MS * 200);
        let times = meanwhile(calls, MS * 300, slow_down).await;
        // Call 60 begins with the fault, and no slow response arrives before call 80.
        let is_slow = |time: &std::time::Duration| *time > MS * 50;
        assert!(times[..68].iter().any(is_slow) && !times[68..80].iter().any(is_slow), "{system:?}: {times:?}");
    }
}
