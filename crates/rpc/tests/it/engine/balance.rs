//! The choice of a server for each call: policies, changing lists, and health.
use std::{collections::BTreeSet, sync::Arc};

use futures_util::stream;
use proconsul_rpc::{Balance, CallOptions, Client};
use tokio::time::sleep;
use tonic_health::ServingStatus;

use super::world::*;

/// Returns how many of 30 calls each server has got.
async fn shares(client: &Client, system: System, job: Job) -> [usize; 3] {
    let mut shares = [0; 3];
    for _ in 0..30 {
        shares[job.clone().send(client, system).await.unwrap()] += 1;
    }
    shares
}

#[tokio::test(start_paused = true)]
async fn each_policy_spreads_the_calls_of_both_systems() {
    for system in SYSTEMS {
        let world = World::new(3).await;
        world.list(&[1, 0, 2]);
        let of =
            async |balance, job| shares(&world.builder().balance(balance).build().await.unwrap(), system, job).await;
        assert_eq!(of(Balance::RoundRobin, Job::write(0)).await, [10, 10, 10]);
        assert_eq!(of(Balance::FirstListed, Job::read(0)).await, [0, 30, 0]);
        assert!(of(Balance::StickyWrites, Job::write(0)).await.contains(&30));
        assert_eq!(of(Balance::default(), Job::write(0)).await, [10, 10, 10]);
        assert!(!of(Balance::StickyWrites, Job::read(0)).await.contains(&0));
        world.machines[2].link.send_modify(|link| link.round_trip = MS * 100);
        assert!(matches!(of(Balance::LatencyAndLoad, Job::write(0)).await, [1..30, 1..30, 0 | 1]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_moves_only_when_its_server_leaves() {
    let world = World::new(3).await;
    let servers = async || {
        let client = world.client().await;
        let send = |key: u8| Job::write(0).send_on(client.channel().with_key([key]), None);
        futures_util::future::try_join_all((0..30).map(send)).await.unwrap()
    };
    let before = servers().await;
    assert_eq!(BTreeSet::from_iter(&before).len(), 3);
    world.list(&[1, 0]);
    assert!(before.iter().zip(servers().await).all(|(before, after)| *before == after || *before == 2));
}

#[tokio::test(start_paused = true)]
async fn writes_stay_with_a_healthy_server_through_hours_timeouts_and_new_lists() {
    let world = World::new(3).await;
    let client = world.sticky_client().await;
    let first = Job::write(0).send(&client, System::NetRpc).await.unwrap();
    for system in SYSTEMS.repeat(10) {
        assert!(Job::write(100_000).send(&client, System::NetRpc).await.is_err());
        world.list(&[2, 1, 0]);
        sleep(SECOND * 300).await;
        assert_eq!(Job::write(0).send(&client, system).await.unwrap(), first);
    }
}

#[tokio::test(start_paused = true)]
async fn the_writes_of_many_clients_are_spread_over_listed_servers() {
    proconsul_testkit::seed(1);
    let world = World::new(3).await;
    let mut used = BTreeSet::new();
    for _ in 0..30 {
        let client =
            world.connecting().servers((0..3).map(address)).balance(Balance::StickyWrites).build().await.unwrap();
        used.insert(Job::write(0).send(&client, System::NetRpc).await.unwrap());
    }
    assert_eq!(used.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_removed_or_stopping_server_behind_a_proxy_finishes_its_calls_and_gets_no_new_one() {
    for (system, stops) in SYSTEMS.into_iter().flat_map(|system| [(system, true), (system, false)]) {
        let world = World::new(2).await;
        world.set_links(|link| link.has_proxy = true);
        let client = world.builder().balance(Balance::FirstListed).build().await.unwrap();
        let leave = async || {
            if stops {
                world.machines[0].stop()
            } else {
                world.list(&[1])
            }
            sleep(MS).await;
            assert_eq!(Job::write(0).send(&client, system).await.unwrap(), 1);
        };
        assert_eq!(meanwhile(Job::write(2000).send(&client, system), SECOND, leave).await.unwrap(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn an_empty_list_holds_calls_also_at_the_start() {
    for system in SYSTEMS {
        let world = World::new(1).await;
        world.list(&[]);
        let client = world.client().await;
        let (result, time) =
            timed(meanwhile(Job::write(0).send(&client, system), SECOND * 4, async || world.list(&[0]))).await;
        assert!(result.is_ok() && time < MS * 4010, "{result:?} after {time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_that_is_not_serving_is_avoided_while_another_one_serves() {
    for (system, service) in [
        (System::NetRpc, ""),
        (System::NetRpc, "Jobs"),
        (System::Grpc, ""),
        (System::Grpc, "hashicorp.consul.dns.DNSService"),
    ] {
        let world = World::new(3).await;
        let client = world.builder().balance(Balance::RoundRobin).build().await.unwrap();
        let report = async |number: usize, status| {
            let health = world.machines[number].state.lock().server.as_ref().unwrap().health().clone();
            health.set_service_status(service, status).await;
            shares(&client, system, Job::write(50)).await;
            shares(&client, system, Job::write(0)).await
        };
        assert_eq!(report(0, ServingStatus::NotServing).await, [0, 15, 15]);
        assert_eq!(report(1, ServingStatus::NotServing).await, [0, 0, 30]);
        report(2, ServingStatus::NotServing).await;
        assert_eq!(report(0, ServingStatus::Serving).await, [30, 0, 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_health_of_another_service_moves_no_call() {
    let world = World::new(3).await;
    let health = world.machines[0].state.lock().server.as_ref().unwrap().health().clone();
    health.set_service_status("Echo", ServingStatus::NotServing).await;
    let client = world.builder().balance(Balance::RoundRobin).build().await.unwrap();
    assert_eq!(shares(&client, System::NetRpc, Job::write(200)).await, [10, 10, 10]);
    assert!(client.servers().iter().any(|server| server.remark.as_ref().is_some_and(|it| it.contains("Echo"))));
}

#[tokio::test(start_paused = true)]
async fn all_calls_follow_the_weights_of_the_latest_list() {
    for system in SYSTEMS {
        let world = World::new(3).await;
        let (lists, mut received) = tokio::sync::mpsc::channel(1);
        let builder = world.connecting().discover_weighted(stream::poll_fn(move |cx| received.poll_recv(cx)));
        let client = builder.service_name("billing").start_empty().build().await.unwrap();
        let (result, time) = timed(Job::write(0).send(&client, system)).await;
        let error = result.unwrap_err();
        assert!(!error.may_have_run() && error.to_string().contains("billing") && time >= SECOND * 7, "{error}");

        for (weights, expected) in
            [([3, 2, 1], [15, 10, 5]), ([1, 0, 9], [3, 0, 27]), ([u32::MAX; 3], [10; 3]), ([0; 3], [10; 3])]
        {
            lists.send((0..3).map(address).zip(weights).chain([(address(0), 77)]).collect()).await.unwrap();
            sleep(MS).await;
            assert_eq!(shares(&client, system, Job::write(0)).await, expected);
            assert_eq!(shares(&client, system, Job::read(0)).await, expected);
        }
        assert!(world.machines.iter().all(|machine| machine.state.lock().dials == 1));
    }
}

#[tokio::test(start_paused = true)]
async fn clients_use_different_parts_of_a_very_long_list() {
    proconsul_testkit::ensure_seeded();
    let servers = async || {
        let list = (0..300).map(|number| (address(number), 1)).collect();
        let client = Client::builder().discover_weighted(stream::iter([list])).build().await.unwrap();
        BTreeSet::from_iter(client.servers().into_iter().map(|server| server.address.unwrap()))
    };
    let first = servers().await;
    assert!(first.len() == 256 && first != servers().await);

    let with_seed = async |seed| {
        proconsul_testkit::seed(seed);
        servers().await
    };
    assert_eq!(with_seed(1).await, with_seed(1).await, "a seeded test gets the same part in each run");
}

#[tokio::test(start_paused = true)]
async fn a_heavy_server_keeps_its_share_of_a_very_long_list() {
    let world = World::new(2).await;
    let machines = world.machines.clone();
    let list = (0..501).map(|number| (address(number), if number == 500 { 55_555 } else { 1000 })).collect();
    let builder = Client::builder().discover_weighted(stream::iter([list]));
    let builder =
        builder.connect_with(move |at, route| Arc::clone(&machines[usize::from(at == address(500))]).dial(route));
    let client = builder.build().await.unwrap();
    // Each of these calls dials one more server.
    for _ in 0..256 {
        Job::write(0).send(&client, System::NetRpc).await.unwrap();
    }
    let mut calls_to_heavy = 0;
    for _ in 0..300 {
        calls_to_heavy += Job::write(0).send(&client, System::NetRpc).await.unwrap();
    }
    assert!((22..=40).contains(&calls_to_heavy), "{calls_to_heavy}");
}

#[tokio::test]
async fn clients_agree_on_keys_however_they_spell_their_servers_and_however_many_there_are() {
    // The first call with a key dials that key's server.
    let server_of_key = async |builder: proconsul_rpc::ClientBuilder, key: u8| {
        let (dialled, mut dials) = tokio::sync::mpsc::channel(64);
        let builder = builder.connect_with(move |address, _| {
            dialled.try_send(address).unwrap();
            std::future::pending::<std::io::Result<tokio::io::DuplexStream>>()
        });
        let client = builder.build().await.unwrap().with_options(CallOptions::new().key([key]));
        tokio::select! {
            result = Job::write(0).send(&client, System::NetRpc) => panic!("{result:?}"),
            address = dials.recv() => address.unwrap(),
        }
    };
    let spelled = |host: &str| Client::builder().servers((1..=3).map(|port| format!("{host}:{port}")));
    let long = || Client::builder().discover_weighted(stream::iter([(0..500).map(|it| (address(it), 1)).collect()]));
    for key in 0..12 {
        assert_eq!(
            server_of_key(spelled("127.0.0.1"), key).await,
            server_of_key(spelled("http://127.0.0.1"), key).await
        );
        assert_eq!(server_of_key(long(), key).await, server_of_key(long(), key).await);
    }
}
