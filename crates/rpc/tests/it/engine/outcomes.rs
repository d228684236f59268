//! Outcomes are facts, and each call is held for its own time.
use std::error::Error;

use proconsul_rpc::{BoxError, CallError, Response};
use tokio::time::{sleep, timeout};
use tower::util::AndThenLayer;

use super::world::*;

#[tokio::test(start_paused = true)]
async fn no_error_of_a_handler_causes_a_retry_or_says_that_the_call_has_not_run() {
    for system in SYSTEMS {
        let world = World::new(2).await;
        let client = world.client().await;
        for text in PASSED_ON {
            let result = Job { error: Some(text.into()), ..Job::read(0) }.send(&client, system).await;
            assert!(matches!(result, Err(CallError::Failed(_))), "{result:?}");
        }
        assert_eq!(world.runs().len(), PASSED_ON.len());
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_has_not_run_unless_an_earlier_attempt_was_lost() {
    for system in SYSTEMS {
        let world = World::new(1).await;
        let client = world.client().await;
        let refuse = async || {
            world.machines[0].state.lock().refuses = true;
            world.machines[0].cut();
        };
        let result = meanwhile(Job::read(2000).send(&client, system), SECOND, refuse).await;
        assert!(matches!(result, Err(CallError::MayHaveRun(_))), "{result:?}");
        assert!(!Job::read(0).send(&client, system).await.unwrap_err().may_have_run());
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_has_run_although_a_later_call_of_a_client_layer_has_not() {
    for system in SYSTEMS {
        let audit = World::new(1).await;
        audit.machines[0].state.lock().refuses = true;
        let auditor = audit.client().await;
        let report = move |_: Response| async move {
            Err::<Response, BoxError>(match Job::write(0).send(&auditor, system).await.unwrap_err() {
                CallError::NotRun(status) if system == System::Grpc => status,
                error => error.into(),
            })
        };
        let world = World::new(1).await;
        let client = world.builder().layer(AndThenLayer::new(report)).build().await.unwrap();
        assert!(Job::write(0).send(&client, system).await.unwrap_err().may_have_run());
        world.machines[0].kill();
        sleep(MS).await;
        assert!(!Job::write(0).send(&client, system).await.unwrap_err().may_have_run());
    }
}

#[tokio::test(start_paused = true)]
async fn a_timeout_says_whether_the_call_was_sent_and_why_not() {
    let world = World::new(1).await;
    let client = world.builder().timeout(SECOND).grpc_timeout(SECOND).build().await.unwrap();
    let check = async |may_have_run, text| {
        let netrpc = Job::write(5000).send(&client, System::NetRpc).await.unwrap_err();
        let grpc = Job::write(5000).send_on(client.channel(), Some(SECOND)).await.unwrap_err();
        let by_default = Job::write(5000).send(&client, System::Grpc).await.unwrap_err();
        for error in [netrpc, grpc, by_default] {
            let said = error.to_string();
            assert!(error.is_timeout() && error.source().is_some(), "{said}");
            assert!(error.may_have_run() == may_have_run && said.contains(text), "{said}");
            assert!(!["onsul", "datacenter", "dc1"].iter().any(|word| said.contains(word)), "{said}");
        }
    };
    check(true, "").await;
    world.machines[0].kill();
    sleep(MS).await;
    check(false, "refused").await;
    world.list(&[]);
    check(false, "no server is known").await;
}

#[tokio::test(start_paused = true)]
async fn each_call_is_held_for_its_own_time() {
    for system in SYSTEMS {
        let world = World::new(1).await;
        world.machines[0].kill();
        let client = world.client().await;
        let second = async || {
            let restart = async || world.machines[0].start().await;
            meanwhile(Job::write(0).send(&client, system), SECOND * 6, restart).await.unwrap();
        };
        let (first, time) = meanwhile(timed(Job::write(0).send(&client, system)), SECOND * 5, second).await;
        assert!(!first.unwrap_err().may_have_run() && time.as_secs() == 7, "{time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn closed_connections_are_redialled_with_pauses_and_the_next_call_gets_no_old_error() {
    for system in SYSTEMS {
        let world = World::new(1).await;
        world.set_links(|link| link.has_proxy = true);
        world.machines[0].kill();
        let client = world.client().await;
        for _ in 0..30 {
            assert!(timeout(MS * 100, Job::write(0).send(&client, system)).await.is_err());
        }
        let dials = world.machines[0].state.lock().dials;
        assert!(dials <= 12, "{dials}");
        world.machines[0].start().await;
        Job::write(0).send(&client, system).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_that_accepts_and_stays_silent_has_run_nothing_and_the_error_has_a_remedy() {
    for system in SYSTEMS {
        let world = World::new(1).await;
        world.machines[0].freeze(true);
        let error = Job::write(0).send(&world.client().await, system).await.unwrap_err();
        assert!(!error.may_have_run() && error.to_string().contains("speaks this protocol"), "{error:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn errors_name_a_server_in_memory_without_a_made_up_address() {
    for system in SYSTEMS {
        let server = proconsul_rpc::Server::builder().in_memory().await.unwrap();
        let client = server.client().await.unwrap();
        server.stop(SECOND).await;
        let said = Job::write(0).send(&client, system).await.unwrap_err().to_string();
        assert!(said.contains("in-memory server 1") && !said.contains("0.0.0.0"), "{said}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_explicit_timeout_also_limits_a_grpc_call_unless_grpc_has_its_own() {
    let world = World::new(1).await;
    for (builder, limit) in [
        (world.builder(), None),
        (world.builder().timeout(SECOND), Some(1)),
        (world.builder().grpc_timeout(SECOND * 2).timeout(SECOND), Some(2)),
        (world.builder().timeout(SECOND).grpc_timeout(None), None),
    ] {
        let (result, time) = timed(Job::write(100_000).send(&builder.build().await.unwrap(), System::Grpc)).await;
        assert_eq!(result.err().filter(CallError::is_timeout).map(|_| time.as_secs()), limit);
        assert_eq!(time.as_secs(), limit.unwrap_or(100));
    }
}
