//! Retries that the user configures, a server's pushback, and the end of a hedged call, as in gRFC A6.
use std::time::Duration;

use proconsul_rpc::{Balance, CallError, Client, Code, MethodConfig, RetryPolicy};
use tower::layer::util::Identity;

use super::{stores::*, world::*};

const ABORTS: Defect = Defect::Fails(tonic::Code::Aborted, None);

/// The failures of [`ABORTS`] are untyped errors on net/rpc.
fn retrying() -> RetryPolicy {
    RetryPolicy::on([Code::Aborted, Code::Unknown]).backoff(MS * 100, MS * 300, 2.0)
}

async fn client_with(stores: &Stores, balance: Balance, config: MethodConfig) -> Client {
    stores.builder().balance(balance).method_config("", config).build().await.unwrap()
}

/// Returns the times between the attempts that have reached a store.
fn gaps(replica: &Replica) -> Vec<Duration> {
    std::mem::take(&mut *replica.arrivals.lock()).windows(2).map(|pair| pair[1].at - pair[0].at).collect()
}

#[tokio::test(start_paused = true)]
async fn a_listed_status_is_retried_with_backoff_until_the_attempts_are_used_up() {
    for system in SYSTEMS {
        let stores = Stores::new(&[ABORTS]).await;
        let config = MethodConfig::new().retry(retrying().max_attempts(4));
        let client = client_with(&stores, Balance::default(), config).await;
        assert_eq!(Ask::Hit.send(&client, system, 0).await, Ending::Failed);
        let millis: Vec<_> = gaps(&stores.0[0]).iter().map(Duration::as_millis).collect();
        assert!(matches!(millis[..], [80..=122, 160..=242, 240..=362]), "{system:?}: {millis:?}");

        let recover = async || stores.set(0, Defect::None);
        assert_eq!(meanwhile(Ask::Hit.send(&client, system, 0), MS * 150, recover).await, Ending::Found);
        assert_eq!(Ask::Miss.send(&client, system, 0).await, Ending::NotFound);
        assert_eq!(stores.take_counts(), [3 + 1]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_goes_to_another_server_except_under_first_listed() {
    for system in SYSTEMS {
        let stores = Stores::new(&[Defect::Fails(tonic::Code::Unknown, None), Defect::None]).await;
        let config = MethodConfig::new().retry(retrying());
        let client = client_with(&stores, Balance::RoundRobin, config).await;
        assert_eq!(ask_many(&client, system, 40, 4, |_| Ask::Hit).await, [Ending::Found; 40]);
        stores.take_counts();
        let client = client_with(&stores, Balance::FirstListed, config).await;
        assert_eq!(Ask::Hit.send(&client, system, 0).await, Ending::Failed);
        assert_eq!(stores.take_counts(), [3, 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_most_specific_name_gives_a_call_all_its_settings() {
    for (system, service, method) in
        [(System::NetRpc, "Store", "Store.Get"), (System::Grpc, "test.Store", "/test.Store/Get")]
    {
        let stores = Stores::new(&[ABORTS]).await;
        let with = |attempts| MethodConfig::new().retry(retrying().max_attempts(attempts));
        let attempts = async |names: &[(&str, MethodConfig)]| {
            let builder = names.iter().fold(stores.builder(), |it, (name, config)| it.method_config(name, *config));
            Ask::Hit.send(&builder.build().await.unwrap(), system, 0).await;
            stores.take_counts()[0]
        };
        assert_eq!(attempts(&[("Other", with(3))]).await, 1);
        assert_eq!(attempts(&[(service, with(3)), ("", with(2))]).await, 3);
        assert_eq!(attempts(&[(method, MethodConfig::new()), (service, with(3))]).await, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_methods_timeout_covers_all_its_attempts() {
    for system in SYSTEMS {
        let stores = Stores::new(&[Defect::Hangs]).await;
        let retries = retrying().backoff(SECOND, SECOND, 1.0);
        let client =
            client_with(&stores, Balance::default(), MethodConfig::new().timeout(MS * 300).retry(retries)).await;
        for defect in [Defect::Hangs, ABORTS] {
            stores.set(0, defect);
            let (ending, time) = timed(Ask::Hit.send(&client, system, 0)).await;
            assert!(ending == Ending::TimedOut && (300..310).contains(&time.as_millis()), "{ending:?} after {time:?}");
            assert_eq!(stores.take_counts(), [1]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn pushback_replaces_the_backoff_or_forbids_the_retry() {
    let stores = Stores::new(&[Defect::None]).await;
    let client = client_with(&stores, Balance::default(), MethodConfig::new().retry(retrying())).await;
    for (code, pushback, expected) in [
        (tonic::Code::Aborted, 400, &[MS * 400; 2][..]),
        (tonic::Code::Aborted, -1, &[]),
        (tonic::Code::Internal, 400, &[]),
    ] {
        stores.set(0, Defect::Fails(code, Some(pushback)));
        assert_eq!(Ask::Hit.send(&client, System::Grpc, 0).await, Ending::Failed);
        assert_eq!(gaps(&stores.0[0]), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_whose_response_has_begun_is_not_retried() {
    let stores = Stores::new(&[Defect::FailsInTrailers]).await;
    let config = MethodConfig::new().retry(RetryPolicy::on([tonic::Code::Unavailable]));
    let client = client_with(&stores, Balance::default(), config).await;
    assert_eq!(Ask::Hit.send(&client, System::Grpc, 0).await, Ending::Failed);
    assert_eq!(stores.take_counts(), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_policy_outlasts_an_outage_of_one_second() {
    for system in SYSTEMS {
        let stores = Stores::new(&[ABORTS]).await;
        let client = client_with(
            &stores,
            Balance::default(),
            MethodConfig::new().retry(retrying().max_attempts(5).backoff(MS * 100, SECOND, 2.0)),
        )
        .await;
        let calls = futures_util::future::join_all((0..200).map(async |number| {
            tokio::time::sleep(MS * 5 * number).await;
            Ask::Hit.send_within(SECOND * 10, &client, system, number as usize).await
        }));
        assert_eq!(meanwhile(calls, SECOND, async || stores.set(0, Defect::None)).await, [Ending::Found; 200]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_retries_of_a_policy_stay_within_a_budget_that_the_user_has_set() {
    for system in SYSTEMS {
        let stores = Stores::new(&[ABORTS; 2]).await;
        let config = MethodConfig::new().retry(retrying().max_attempts(5));
        let builder = stores.builder().balance(Balance::RoundRobin).retry_budget(0.2, 10).method_config("", config);
        ask_many(&builder.build().await.unwrap(), system, 100, 100, |_| Ask::Hit).await;
        // A fifth of the calls, and the floor of 10.
        assert!((125..=131).contains(&stores.take_counts().iter().sum::<usize>()), "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_status_of_a_retried_call_is_the_handlers_also_behind_a_layer() {
    let world = World::new(1).await;
    world.machines[0].state.lock().fails = true;
    let config = MethodConfig::new().retry(RetryPolicy::on([Code::Unavailable, Code::Unknown]));
    let client = world.builder().layer(Identity::new()).method_config("", config).build().await.unwrap();
    for system in SYSTEMS {
        let result = Job::write(0).send(&client, system).await;
        assert!(matches!(&result, Err(CallError::Failed(text)) if text == "no database"), "{result:?}");
    }
    assert_eq!(world.runs().len(), 6);
}

#[tokio::test(start_paused = true)]
async fn a_lost_write_runs_again_only_if_the_user_has_asked_for_that() {
    let on_unavailable = MethodConfig::new().retry(RetryPolicy::on([Code::Unavailable]));
    let others = MethodConfig::new().retry(retrying());
    for (config, runs) in [(others, 1), (on_unavailable, 2), (MethodConfig::new().repeatable(), 2)] {
        for system in SYSTEMS {
            let world = World::new(1).await;
            let client = world.builder().method_config("", config).build().await.unwrap();
            let result =
                meanwhile(Job::write(100).send(&client, system), MS * 50, async || world.machines[0].cut()).await;
            assert_eq!((result.is_ok(), world.runs().len()), (runs == 2, runs), "{system:?}, {config:?}");
        }
    }
}

/// Makes `count` repeatable calls at once to a store that has just frozen, beside a store with this defect.
async fn hedged(system: System, ask: Ask, defect: Defect, config: MethodConfig, count: usize) -> (Vec<Ending>, usize) {
    let stores = Stores::new(&[Defect::None, defect]).await;
    let client = client_with(&stores, Balance::FirstListed, config.repeatable()).await;
    Ask::Hit.send(&client, system, 0).await;
    stores.0[0].link.send_modify(|link| link.is_frozen = true);
    let calls = (0..count).map(|number| ask.send_within(SECOND * 10, &client, system, number));
    (futures_util::future::join_all(calls).await, stores.take_counts()[1])
}

#[tokio::test(start_paused = true)]
async fn any_result_of_a_handler_ends_a_hedged_call() {
    for system in SYSTEMS {
        for (ask, defect, ending) in [
            (Ask::Miss, Defect::None, Ending::NotFound),
            (Ask::Denial, Defect::None, Ending::Denied),
            (Ask::Hit, ABORTS, Ending::Failed),
        ] {
            let (result, time) = timed(hedged(system, ask, defect, MethodConfig::new(), 1)).await;
            assert!(result == (vec![ending], 1) && time < SECOND, "{system:?}, {ask:?}: {result:?} after {time:?}");
        }
        // Misses show as well as hits do that the other server can take more hedged requests than the budget allows.
        let ((endings, _), time) = timed(hedged(system, Ask::Miss, Defect::None, MethodConfig::new(), 60)).await;
        assert!(endings == [Ending::NotFound; 60] && time < SECOND * 2, "{system:?}: {time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn unavailable_and_the_statuses_to_retry_do_not_end_a_hedged_call() {
    let waiting = async |system, defect, config| {
        let (endings, hedges) = hedged(system, Ask::Hit, defect, config, 1).await;
        assert_eq!(endings, [Ending::TimedOut]);
        hedges
    };
    assert!(waiting(System::Grpc, Defect::UNAVAILABLE, MethodConfig::new()).await > 1);
    assert_eq!(waiting(System::Grpc, Defect::Fails(tonic::Code::Unavailable, Some(-1)), MethodConfig::new()).await, 1);
    for system in SYSTEMS {
        assert_eq!(waiting(system, ABORTS, MethodConfig::new().retry(retrying().max_attempts(2))).await, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_three_servers_shed_gets_its_backoff() {
    for system in SYSTEMS {
        let stores = Stores::new(&[Defect::Refuses; 3]).await;
        let policy = RetryPolicy::on([Code::ResourceExhausted]).backoff(MS * 500, MS * 500, 1.0);
        let client = client_with(&stores, Balance::default(), MethodConfig::new().retry(policy)).await;
        let recover = async || (0..3).for_each(|number| stores.set(number, Defect::None));
        assert_eq!(meanwhile(Ask::Hit.send(&client, system, 0), MS * 350, recover).await, Ending::Found);
        assert_eq!(stores.take_counts().iter().sum::<usize>(), 2, "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn pushback_delays_no_call_whose_policy_does_not_list_the_status() {
    let stores = Stores::new(&[Defect::Rejects(tonic::Code::ResourceExhausted, Some(60_000)); 3]).await;
    for config in [MethodConfig::new(), MethodConfig::new().retry(retrying())] {
        let client = client_with(&stores, Balance::default(), config).await;
        let (ending, time) = timed(Ask::Hit.send(&client, System::Grpc, 0)).await;
        assert!(ending == Ending::Failed && time < MS * 10, "{ending:?} after {time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_layers_answer_goes_to_no_other_server() {
    for system in SYSTEMS {
        for code in [tonic::Code::InvalidArgument, tonic::Code::NotFound, tonic::Code::FailedPrecondition] {
            let stores = Stores::new(&[Defect::Rejects(code, None); 3]).await;
            for hold in [Duration::ZERO, SECOND] {
                let builder = stores.builder().balance(Balance::StickyWrites).hold(hold);
                ask_many(&builder.build().await.unwrap(), system, 4, 1, |_| Ask::Hit).await;
                let mut counts = stores.take_counts();
                counts.sort_unstable();
                assert_eq!(counts, [0, 0, 4], "{system:?}, {code:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn retries_that_all_succeed_are_not_throttled() {
    for (system, callers) in SYSTEMS.into_iter().flat_map(|system| [(system, 1), (system, 100)]) {
        let stores = Stores::new(&[Defect::RejectsOnce(tonic::Code::Aborted)]).await;
        let config = MethodConfig::new().retry(retrying().backoff(MS, MS, 1.0));
        let client = client_with(&stores, Balance::default(), config).await;
        let endings = ask_many(&client, system, 100, callers, |_| Ask::Hit).await;
        assert_eq!(endings.iter().filter(|it| **it != Ending::Found).count(), 0, "{system:?}, {callers} callers");
    }
}

#[tokio::test(start_paused = true)]
async fn a_policy_moves_all_calls_of_a_busy_server_that_dies() {
    for system in SYSTEMS {
        let world = World::new(2).await;
        let config = MethodConfig::new().retry(RetryPolicy::on([Code::Unavailable]));
        let client = world.builder().balance(Balance::FirstListed).method_config("", config).build().await.unwrap();
        let calls = futures_util::future::try_join_all((0..80).map(|_| Job::read(500).send(&client, system)));
        meanwhile(calls, MS * 100, async || world.machines[0].kill()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn the_budget_is_a_setting() {
    for system in SYSTEMS {
        let stores = Stores::new(&[ABORTS]).await;
        for (ratio, reserve, retries) in [(f64::NAN, 0, 0), (0.5, 0, 10), (0.0, 3, 3), (0.0, u32::MAX, 40)] {
            let config = MethodConfig::new().retry(retrying().backoff(MS, MS, 1.0));
            let client = stores.builder().retry_budget(ratio, reserve).method_config("", config).build().await.unwrap();
            let (_, time) = timed(ask_many(&client, system, 20, 1, |_| Ask::Hit)).await;
            assert_eq!(stores.take_counts(), [20 + retries], "{system:?}, {ratio}, {reserve}");
            assert!(time < MS * 200, "throttled calls have waited for {time:?}");
        }
    }
}
