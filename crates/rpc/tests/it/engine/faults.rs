//! Faults count against a server, and answers do not: ordinary traffic must not drive calls to a broken server.
use futures_util::future::join;
use proconsul_rpc::{Balance, Balancer, CallOptions, Candidate, Client, Code, is_server_fault};
use tokio::time::{sleep, timeout};

use super::{stores::*, world::*};

const SPREADING: [Balance; 3] = [Balance::LeastRequest, Balance::LatencyAndLoad, Balance::RoundRobin];

fn mostly_misses(number: usize) -> Ask {
    if number % 10 == 9 { Ask::Hit } else { Ask::Miss }
}

async fn client_of(stores: &Stores, balance: Balance) -> Client {
    stores.builder().balance(balance).build().await.unwrap()
}

fn remark_of(client: &Client, number: usize) -> Option<String> {
    client.servers().into_iter().find(|view| view.address == Some(address(number))).unwrap().remark
}

#[tokio::test(start_paused = true)]
async fn a_faulty_server_gets_few_calls_among_misses_and_all_its_calls_after_its_recovery() {
    for defect in [Defect::Hangs, Defect::UNAVAILABLE, Defect::FailsInTrailers] {
        for (system, balance) in SYSTEMS.into_iter().flat_map(|system| SPREADING.map(|balance| (system, balance))) {
            let stores = Stores::new(&[Defect::None, Defect::None, defect]).await;
            let client = client_of(&stores, balance).await;
            ask_many(&client, system, 150, 6, mostly_misses).await;
            let counts = stores.take_counts();
            assert!(counts[2] <= 18, "{defect:?}, {system:?}, {balance:?}: {counts:?}");
            let is_ejected = remark_of(&client, 2).is_some_and(|remark| remark.contains("far more faults"));
            assert!(is_ejected && counts[2] >= 6, "{defect:?}, {system:?}, {balance:?}: {counts:?}");
            assert_eq!(remark_of(&client, 0), None);

            stores.set(2, Defect::None);
            sleep(FIRST_EJECTION).await;
            ask_many(&client, system, 60, 1, |_| Ask::Miss).await;
            stores.take_counts();
            ask_many(&client, system, 30, 1, |_| Ask::Miss).await;
            assert_eq!(stores.take_counts(), [10; 3], "{defect:?}, {system:?}, {balance:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_outlier_returns_after_a_time_that_grows_and_loses_one_call_each_time() {
    for (system, defect) in SYSTEMS.into_iter().flat_map(|it| [(it, Defect::Hangs), (it, Defect::UNAVAILABLE)]) {
        let stores = Stores::new(&[Defect::None, defect]).await;
        let client = client_of(&stores, Balance::RoundRobin).await;
        ask_many(&client, system, 14, 1, |_| Ask::Hit).await;
        assert_eq!(stores.take_counts()[1], 6, "{system:?}, {defect:?}");
        // It returns after 10 s, and 20 s after its next fault. Its third ejection lasts 30 s.
        at_intervals(MS * 200, (0..200).map(|number| Ask::Hit.send(&client, system, number))).await;
        assert_eq!(stores.take_counts()[1], 2, "{system:?}, {defect:?}");

        stores.set(1, Defect::None);
        sleep(FIRST_EJECTION * 3).await;
        assert_eq!(remark_of(&client, 1), None);
        ask_many(&client, system, 10, 1, |_| Ask::Hit).await;
        assert_eq!(stores.take_counts(), [5, 5], "{system:?}, {defect:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_shared_fault_does_not_eject_all_servers_but_one_that_hangs() {
    for system in SYSTEMS {
        let world = World::new(4).await;
        let client = world.builder().balance(Balance::RoundRobin).build().await.unwrap();
        let traffic = async |calls| {
            at_intervals(
                MS * 20,
                (0..calls).map(|_| async { timeout(MS * 100, Job::read(1).send(&client, system)).await }),
            )
            .await;
            world.take_counts()
        };
        traffic(20).await;
        world.machines[0].state.lock().hangs = true;
        for fails in [true, false] {
            world.machines[1..].iter().for_each(|machine| machine.state.lock().fails = fails);
            let counts = traffic(60).await;
            assert!(counts[0] * 3 <= counts.iter().sum(), "{system:?}, fails: {fails}: {counts:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_hangs_keeps_no_outlier_from_returning() {
    for (system, is_trial) in SYSTEMS.into_iter().flat_map(|system| [(system, false), (system, true)]) {
        let world = World::new(2).await;
        let client = world.builder().balance(Balance::RoundRobin).timeout(None).build().await.unwrap();
        let traffic = async |calls| {
            world.take_counts();
            at_intervals(MS * 10, (0..calls).map(|_| Job::write(1).send(&client, system))).await;
            world.take_counts()[0]
        };
        let start_long_polls = async || {
            for client in [client.clone(), client.clone()] {
                tokio::spawn(async move { Job::write(3_600_000).send(&client, system).await });
            }
            sleep(MS * 10).await;
        };
        traffic(4).await;
        if !is_trial {
            start_long_polls().await;
        }
        world.machines[0].state.lock().fails = true;
        assert_eq!(traffic(20).await, 6, "{system:?}");
        world.machines[0].state.lock().fails = false;
        sleep(FIRST_EJECTION).await;
        if is_trial {
            start_long_polls().await;
            assert_eq!(traffic(10).await, 0, "{system:?}");
            sleep(FIRST_EJECTION).await;
        }
        assert!(traffic(10).await >= 4, "{system:?}, the long poll is the trial: {is_trial}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_at_the_end_of_a_stream_is_a_fault() {
    for system in SYSTEMS {
        let stores = Stores::new(&[Defect::None, Defect::FailsInTrailers]).await;
        ask_many(&client_of(&stores, Balance::RoundRobin).await, system, 40, 1, |_| Ask::Stream).await;
        // Six faults eject the server. The streams take minutes, in which it returns a few times.
        assert!(matches!(stores.take_counts()[1], 7..=12), "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn fast_answers_earn_a_server_its_share_and_no_more() {
    for system in SYSTEMS {
        let stores = Stores::new(&[Defect::Lags, Defect::Lags, Defect::MissesAtOnce]).await;
        ask_many(&client_of(&stores, Balance::LatencyAndLoad).await, system, 120, 30, |_| Ask::Miss).await;
        assert_eq!(stores.take_counts(), [40; 3], "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn neither_an_upload_nor_a_stream_starves_its_server() {
    for (system, long) in SYSTEMS.into_iter().flat_map(|system| [(system, Ask::Upload), (system, Ask::Stream)]) {
        let stores = Stores::new(&[Defect::None; 2]).await;
        let client = client_of(&stores, Balance::LatencyAndLoad).await;
        ask_many(&client, system, 10, 2, |_| Ask::Hit).await;
        assert_eq!(long.send(&client, system, 0).await, Ending::Found);
        stores.take_counts();
        ask_many(&client, system, 40, 2, |_| Ask::Hit).await;
        assert_eq!(stores.take_counts(), [20; 2], "{system:?}, after {long:?}");

        join(Ask::Upload.send(&client, system, 0), ask_many(&client, system, 39, 2, |_| Ask::Hit)).await;
        assert_eq!(stores.take_counts(), [20; 2], "{system:?}, beside an upload");
    }
}

#[tokio::test(start_paused = true)]
async fn neither_faults_nor_suspicion_send_calls_to_a_server_that_is_not_serving() {
    for system in SYSTEMS {
        let stores = Stores::new(&[Defect::None; 2]).await;
        stores.0[1].set_serving(false).await;
        let client = client_of(&stores, Balance::LatencyAndLoad).await;
        ask_many(&client, system, 4, 1, |_| Ask::Hit).await;
        sleep(SECOND * 5).await;
        let remark = remark_of(&client, 1).unwrap();
        assert!(
            ["(for 4 s)", "(for 5 s)"].map(|it| format!("it reports that it is not serving {it}")).contains(&remark)
        );

        stores.take_counts();
        for defect in [Defect::MissesAtOnce, Defect::UNAVAILABLE, Defect::Refuses] {
            stores.set(0, defect);
            ask_many(&client, system, 20, 1, |_| Ask::Miss).await;
        }
        stores.set(0, Defect::None);
        stores.0[0].link.send_modify(|link| link.is_frozen = true);
        ask_many(&client, system, 2, 1, |_| Ask::Hit).await;
        assert_eq!(stores.take_counts()[1], 0, "{system:?}");
        assert!(remark_of(&client, 0).unwrap().contains("suspected"), "{:?}", client.servers());
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_that_was_not_serving_gets_calls_again_after_a_restart() {
    for system in SYSTEMS {
        let stores = Stores::new(&[Defect::None; 2]).await;
        stores.0[1].set_serving(false).await;
        let client = client_of(&stores, Balance::RoundRobin).await;
        ask_many(&client, system, 4, 1, |_| Ask::Hit).await;
        sleep(SECOND * 2).await;
        stores.0[1].kill();
        stores.0[1].start().await;
        sleep(SECOND * 3).await;
        stores.take_counts();
        ask_many(&client, system, 10, 1, |_| Ask::Hit).await;
        assert!(matches!(stores.take_counts()[1], 4..=6), "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_password_is_checked_once_and_an_overloaded_server_is_passed_over() {
    for system in SYSTEMS {
        let stores = Stores::new(&[Defect::None; 3]).await;
        let client = client_of(&stores, Balance::RoundRobin).await;
        assert_eq!(ask_many(&client, system, 30, 1, |_| Ask::Denial).await, [Ending::Denied; 30]);
        assert_eq!(stores.take_counts(), [10; 3]);
        stores.set(0, Defect::Refuses);
        assert_eq!(ask_many(&client, system, 30, 1, |_| Ask::Hit).await, [Ending::Found; 30]);
        assert_eq!(stores.take_counts()[0], 6);
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_method_counts_for_that_method_alone() {
    let stores = Stores::new(&[Defect::None; 2]).await;
    let client = client_of(&stores, Balance::RoundRobin).await;
    stores.set(0, Defect::Fails(tonic::Code::Unimplemented, None));
    ask_many(&client, System::Grpc, 20, 1, |_| Ask::Miss).await;
    assert_eq!(stores.take_counts(), [1, 19]);
    assert!(remark_of(&client, 0).unwrap().contains("does not implement /test.Store/Find"));
    stores.set(0, Defect::None);
    ask_many(&client, System::Grpc, 20, 1, |_| Ask::Hit).await;
    assert!(matches!(stores.take_counts()[0], 9..=11));
    ask_many(&client, System::Grpc, 20, 1, |_| Ask::Miss).await;
    assert_eq!(remark_of(&client, 0), None, "a trial has found the method");
}

#[tokio::test(start_paused = true)]
async fn sticky_calls_leave_a_server_after_three_timeouts_and_keys_do_not() {
    for system in SYSTEMS {
        let stores = Stores::new(&[Defect::None; 3]).await;
        let sticky = client_of(&stores, Balance::StickyWrites).await;
        let keyed = sticky.with_options(CallOptions::new().key("a"));
        for (client, timeouts) in [(sticky, 3), (keyed, 60), (client_of(&stores, Balance::FirstListed).await, 60)] {
            Ask::Hit.send(&client, system, 0).await;
            let own = stores.take_counts().iter().position(|count| *count == 1).unwrap();
            stores.set(own, Defect::Hangs);
            let endings = ask_many(&client, system, 60, 1, |_| Ask::Hit).await;
            assert_eq!(endings.iter().filter(|ending| **ending == Ending::TimedOut).count(), timeouts, "{system:?}");
            stores.set(own, Defect::None);
            stores.take_counts();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_users_function_decides_what_a_fault_is() {
    let stores = Stores::new(&[Defect::None, Defect::Fails(tonic::Code::ResourceExhausted, None)]).await;
    let counts = async |builder: proconsul_rpc::ClientBuilder| {
        ask_many(&builder.balance(Balance::RoundRobin).build().await.unwrap(), System::Grpc, 40, 1, |_| Ask::Hit).await;
        stores.take_counts()
    };
    assert_eq!(counts(stores.builder()).await, [20, 20]);
    let with_shedding = stores.builder().server_faults(|status| {
        is_server_fault(status) || (status.code, status.message) == (Code::ResourceExhausted, "no database")
    });
    assert_eq!(counts(with_shedding).await, [34, 6]);
    stores.set(1, Defect::FailsInTrailers);
    assert_eq!(counts(stores.builder().server_faults(|status| status.method != "/test.Store/Get")).await, [20, 20]);
}

#[tokio::test(start_paused = true)]
async fn the_users_balancer_chooses_among_the_healthy_servers() {
    struct HighestPort;

    impl Balancer for HighestPort {
        fn pick(&self, method: &str, servers: &[Candidate<'_>]) -> usize {
            assert!(method.ends_with("Get") && servers.len() > 1);
            (0..servers.len()).max_by_key(|at| servers[*at].address().port()).unwrap()
        }
    }

    for system in SYSTEMS {
        let stores = Stores::new(&[Defect::None; 3]).await;
        let client = stores.builder().balancer(HighestPort).build().await.unwrap();
        ask_many(&client, system, 10, 1, |_| Ask::Hit).await;
        assert_eq!(stores.take_counts(), [0, 0, 10]);
        stores.set(2, Defect::UNAVAILABLE);
        ask_many(&client, system, 30, 1, |_| Ask::Hit).await;
        assert_eq!(stores.take_counts(), [0, 24, 6]);
    }
}
