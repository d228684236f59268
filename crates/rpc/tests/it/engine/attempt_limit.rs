//! One limit counts the attempts that a server has received. The others are limited by the hold time.
use std::time::Duration;

use proconsul_rpc::{Balance, Code, MethodConfig, RetryPolicy};
use tokio::time::{sleep, timeout};

use super::world::*;

fn with_attempts(code: Code, attempts: u32) -> MethodConfig {
    MethodConfig::new().retry(RetryPolicy::on([code]).max_attempts(attempts))
}

/// Sends a request to six servers, under several policies. Without `harm`, the servers refuse it.
async fn assert_stops_at_the_limit(harm: Option<Harm>) {
    for system in SYSTEMS {
        for (config, limit) in [
            (with_attempts(Code::Unavailable, 2), 2),
            (with_attempts(Code::Aborted, 1), 1),
            (with_attempts(Code::Aborted, 5), 5),
            (MethodConfig::new(), 3),
        ] {
            let world = World::new(6).await;
            world.machines.iter().for_each(|machine| machine.state.lock().refuses = harm.is_none());
            let client = world.builder().method_config("", config).build().await.unwrap();
            let error = Job { harm, ..Job::read(1) }.send(&client, system).await.unwrap_err();
            assert_eq!((world.attempts(), error.may_have_run()), (limit, harm.is_some()), "{system:?}, {config:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_crashes_its_server_stops_at_max_attempts() {
    assert_stops_at_the_limit(Some(Harm::Crashes)).await;
}

#[tokio::test(start_paused = true)]
async fn a_request_that_blocks_its_server_is_hedged_up_to_max_attempts() {
    assert_stops_at_the_limit(Some(Harm::Blocks)).await;
}

#[tokio::test(start_paused = true)]
async fn a_layers_refusal_counts_as_an_attempt() {
    assert_stops_at_the_limit(None).await;
}

#[tokio::test(start_paused = true)]
async fn unsent_attempts_do_not_count_and_keep_the_hold_time_under_any_policy() {
    for system in SYSTEMS {
        let world = World::new(4).await;
        let restart = async || world.machines[0].start().await;
        for attempts in [0, 1, 2] {
            world.machines.iter().for_each(|machine| machine.kill());
            let builder = world.builder().method_config("", with_attempts(Code::Unavailable, attempts));
            meanwhile(Job::write(1).send(&builder.build().await.unwrap(), system), SECOND * 5, restart).await.unwrap();
        }

        // A backoff is no wait for a server, so it does not use up the hold time.
        let policy = RetryPolicy::on([Code::Unavailable]).max_attempts(2).backoff(SECOND * 8, SECOND * 8, 1.0);
        let client = world.builder().method_config("", MethodConfig::new().retry(policy)).build().await.unwrap();
        let outage = async || {
            world.machines[0].kill();
            sleep(SECOND * 11).await;
            restart().await;
        };
        meanwhile(Job::write(2000).send(&client, system), SECOND, outage).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_crashes_its_servers_goes_on_with_backoff() {
    let world = World::new(10).await;
    let set_crashes = |crashes| world.machines.iter().for_each(|machine| machine.state.lock().crashes = crashes);
    set_crashes(true);
    let mut changes = watch_value(&world.client().await);
    let recover = async || {
        let queries: usize = world.machines.iter().map(|machine| machine.state.lock().queries).sum();
        assert!((4..=6).contains(&queries), "{queries}");
        set_crashes(false);
    };
    meanwhile(changes.changed(), MS * 300, recover).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn without_a_hold_a_dead_peer_fails_at_once() {
    for (system, has_proxy) in SYSTEMS.into_iter().flat_map(|system| [(system, false), (system, true)]) {
        let world = World::new(1).await;
        world.set_links(|link| link.has_proxy = has_proxy);
        let client = world.builder().hold(Duration::ZERO).build().await.unwrap();
        Job { harm: Some(Harm::Crashes), ..Job::write(1) }.send(&client, system).await.unwrap_err();
        for _ in 0..50 {
            let error = timeout(MS * 5, Job::write(0).send(&client, system)).await.unwrap().unwrap_err();
            assert!(!error.may_have_run() && (has_proxy || error.to_string().contains("refused")), "{error}");
            sleep(MS * 50).await;
        }
        assert!(world.machines[0].state.lock().dials <= 14, "the calls still share the backoff between dials");
        world.machines[0].start().await;
        sleep(SECOND).await;
        Job::write(0).send(&client, system).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_hold_no_call_fails_at_a_dead_server_beside_a_healthy_one() {
    for system in SYSTEMS {
        let world = World::new(2).await;
        world.machines[0].kill();
        let client = world.builder().balance(Balance::RoundRobin).hold(Duration::ZERO).build().await.unwrap();
        for _ in 0..40 {
            timeout(MS * 10, Job::write(1).send(&client, system)).await.unwrap().unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_dials_a_server_that_has_refused_connections_but_not_within_its_pause() {
    let config = MethodConfig::new().repeatable().retry(RetryPolicy::on([Code::Unavailable, Code::Unknown]));
    for system in SYSTEMS {
        let world = World::new(2).await;
        let client = world.builder().method_config("", config).build().await.unwrap();
        let failures = async |calls| {
            let results = at_intervals(MS * 100, (0..calls).map(|_| Job::read(1).send(&client, system))).await;
            results.iter().filter(|result| result.is_err()).count()
        };
        world.machines[0].kill();
        // The pings of the dead server are 10 s apart after this.
        assert_eq!(failures(170).await, 0);

        world.machines[1].state.lock().fails = true;
        world.take_counts();
        let dials = world.machines[0].state.lock().dials;
        assert_eq!(failures(20).await, 20);
        assert_eq!(world.take_counts(), [0, 60], "a refused dial costs no attempt");
        assert!(world.machines[0].state.lock().dials - dials <= 5, "{system:?}");

        world.machines[0].start().await;
        sleep(SECOND).await;
        assert_eq!(failures(20).await, 0, "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_hedged_call_keeps_its_last_attempt_for_the_successors_of_silent_servers() {
    for (system, gap) in SYSTEMS.into_iter().flat_map(|system| [0, 40, 80].map(|gap| (system, MS * gap))) {
        let world = World::new(4).await;
        world.list(&[0, 1, 2]);
        let client = world.client().await;
        at_intervals(MS * 10, (0..9).map(|_| Job::read(1).send(&client, system))).await;
        // The gap decides in which order, and how soon after each other, the servers are suspected.
        let freezes = at_intervals(gap, world.machines[..3].iter().map(|machine| async { machine.freeze(true) }));
        let calls = at_intervals(MS * 25, (0..60).map(|_| Job::read(1).send(&client, system)));
        let calls = async { tokio::join!(freezes, calls).1 };
        let (results, time) = timed(meanwhile(calls, SECOND * 3, async || world.list(&[3]))).await;
        assert!(results.iter().all(Result::is_ok) && time < SECOND * 6, "{system:?}, {gap:?}, {time:?}: {results:?}");
    }
}
