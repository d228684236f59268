//! Calls follow a deployment: no server starves because it is new, cold or restarted, and sticky calls move when a server asks.
use std::{collections::BTreeSet, time::Duration};

use futures_util::{
    StreamExt,
    future::{join, join_all},
    stream::{self, BoxStream},
};
use proconsul_proto_public::pbserverdiscovery::{
    WatchServersRequest, WatchServersResponse, server_discovery_service_client::ServerDiscoveryServiceClient,
    server_discovery_service_server::ServerDiscoveryServiceServer,
};
use proconsul_rpc::{Balance, Client, Server, Streaming};
use tokio::time::{sleep, timeout};

use super::{http2::Feed, world::*};

/// Makes a read of this length every 50 ms.
async fn read_steadily(client: &Client, system: System, calls: usize, millis: u32) {
    for result in at_intervals(MS * 50, (0..calls).map(|_| Job::read(millis).send(client, system))).await {
        result.unwrap();
    }
}

async fn clients(world: &World, count: usize, balance: Balance) -> Vec<Client> {
    join_all((0..count).map(async |_| world.builder().balance(balance).build().await.unwrap())).await
}

/// Lets each client make one call, and returns their servers.
async fn call_all(clients: &[Client], system: System, job: &Job) -> Vec<usize> {
    join_all(clients.iter().map(async |client| job.clone().send(client, system).await.unwrap())).await
}

#[tokio::test(start_paused = true)]
async fn an_added_server_has_its_share_at_once_despite_its_handshake_and_its_cold_cache() {
    for system in SYSTEMS {
        let world = World::new(4).await;
        world.set_links(|link| link.round_trip = MS * 4);
        world.list(&[0, 1, 2]);
        let client = world.client().await;
        read_steadily(&client, system, 30, 2).await;
        world.machines[3].state.lock().cold_calls = 30;
        world.list(&[0, 1, 2, 3]);
        world.take_counts();
        read_steadily(&client, system, 80, 2).await;
        let counts = world.take_counts();
        assert!(counts[3] >= 15, "{system:?}: {counts:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn long_calls_cost_their_servers_nothing_once_they_have_ended() {
    for system in SYSTEMS {
        let world = World::new(4).await;
        let client = world.client().await;
        let reports = join_all((0..5).map(|_| Job::read(2000).send(&client, system)));
        join(reports, read_steadily(&client, system, 20, 1)).await;
        world.take_counts();
        read_steadily(&client, system, 40, 1).await;
        assert_eq!(world.take_counts(), [10; 4], "{system:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_whose_handlers_hang_gets_few_calls_although_no_deadline_expires() {
    for system in SYSTEMS {
        let world = World::new(4).await;
        world.machines[0].state.lock().hangs = true;
        let client = world.client().await;
        let calls = (0..400).map(|_| async { timeout(MS * 500, Job::read(20).send(&client, system)).await });
        at_intervals(MS * 25, calls).await;
        let counts = world.take_counts();
        assert!(counts[0] <= 400 / 8, "{system:?}: {counts:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn least_request_keeps_the_weights_under_load() {
    let world = World::new(2).await;
    let list = stream::iter([vec![(address(0), 4), (address(1), 1)]]);
    let client = world.connecting().discover_weighted(list).balance(Balance::LeastRequest).build().await.unwrap();
    read_steadily(&client, System::NetRpc, 200, 420).await;
    let counts = world.take_counts();
    assert!((150..=170).contains(&counts[0]), "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_does_not_put_clients_in_step() {
    let world = World::new(3).await;
    let clients = clients(&world, 90, Balance::default()).await;
    call_all(&clients, System::NetRpc, &Job::read(1)).await;
    for machine in &world.machines {
        machine.stop();
        sleep(SECOND).await;
        call_all(&clients, System::NetRpc, &Job::read(1)).await;
        machine.start().await;
        sleep(SECOND * 2).await;
    }
    for _ in 0..3 {
        world.take_counts();
        call_all(&clients, System::NetRpc, &Job::read(1)).await;
        let counts = world.take_counts();
        assert!(counts.iter().all(|count| *count >= 10), "{counts:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_calls_that_a_crash_has_taken_do_not_eject_the_restarted_server() {
    for system in SYSTEMS {
        let world = World::new(2).await;
        let client = world.client().await;
        let calls = join_all((0..40).map(|_| Job::read(1000).send(&client, system)));
        meanwhile(calls, MS * 500, async || world.machines[0].start().await).await;
        sleep(SECOND * 2).await;
        world.take_counts();
        read_steadily(&client, system, 20, 1).await;
        assert_eq!(world.take_counts(), [10; 2], "{system:?}");
    }
}

#[proconsul_rpc::service]
trait Ticker {
    async fn ticks(&self) -> proconsul_rpc::Result<Streaming<u8>>;
}

struct Quiet;

impl Ticker for Quiet {
    async fn ticks(&self) -> proconsul_rpc::Result<Streaming<u8>> {
        Ok(Streaming::new(stream::iter([Ok(0)]).chain(stream::pending())))
    }
}

/// Opens a stream, and returns for each of its items whether it is a message.
async fn subscribe(client: &Client, system: System) -> BoxStream<'static, bool> {
    match system {
        System::NetRpc => TickerClient::new(client).ticks().await.unwrap().map(|item| item.is_ok()).boxed(),
        System::Grpc => {
            let mut feed = ServerDiscoveryServiceClient::new(client.channel());
            let response = feed.watch_servers(WatchServersRequest::default()).await.unwrap();
            response.into_inner().map(|item| item.is_ok()).boxed()
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_a_graceful_stop_has_cut_is_no_fault_and_one_that_a_crash_has_cut_is() {
    for (system, is_graceful) in SYSTEMS.into_iter().flat_map(|system| [(system, true), (system, false)]) {
        let items = || stream::iter([Ok(WatchServersResponse::default())]).chain(stream::pending()).boxed();
        let builder = Server::builder().service(TickerServer::new(Quiet));
        let server = builder.grpc(ServerDiscoveryServiceServer::new(Feed(Box::new(items)))).in_memory().await.unwrap();
        let (judged, faults) = std::sync::mpsc::channel();
        let note_fault = move |status: &proconsul_rpc::FinalStatus<'_>| judged.send(status.code).is_ok();
        let client = Client::builder().in_memory(&server).server_faults(note_fault).build().await.unwrap();
        let mut items = subscribe(&client, system).await;
        assert_eq!(items.next().await, Some(true));
        if is_graceful {
            server.stop(SECOND).await;
        } else {
            drop(server);
        }
        assert_eq!(items.next().await, Some(false));
        assert_eq!(faults.try_iter().count(), usize::from(!is_graceful), "{system:?}, graceful: {is_graceful}");
    }
}

/// Returns ten servers that close their connections at this age, of which three are listed.
async fn aging_world(age: Option<Duration>) -> World {
    let world = World::new(10).await;
    for machine in &world.machines {
        machine.state.lock().max_connection_age = age;
        machine.start().await;
    }
    world.list(&[0, 1, 2]);
    world
}

#[tokio::test(start_paused = true)]
async fn sticky_calls_reach_added_servers_only_after_a_goaway_for_the_connections_age() {
    for age in [Some(SECOND * 30), None] {
        let world = aging_world(age).await;
        let clients = clients(&world, 20, Balance::StickyWrites).await;
        let before = call_all(&clients, System::Grpc, &Job::write(1)).await;
        world.list(&Vec::from_iter(0..10));
        sleep(SECOND).await;
        assert_eq!(call_all(&clients, System::Grpc, &Job::write(1)).await, before);
        if age.is_none() {
            // The GOAWAY of a stop asks for no new choice.
            world.machines.iter().for_each(|machine| machine.stop());
            sleep(SECOND).await;
            join_all(world.machines.iter().map(|machine| machine.start())).await;
        }
        sleep(SECOND * 40).await;
        let after = call_all(&clients, System::Grpc, &Job::write(1)).await;
        match age {
            Some(_) => assert!(BTreeSet::from_iter(&after).len() >= 6, "{after:?}"),
            None => assert_eq!(after, before),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn sticky_calls_stay_after_that_goaway_while_one_of_them_is_in_flight() {
    let world = aging_world(Some(SECOND * 30)).await;
    let clients = clients(&world, 10, Balance::StickyWrites).await;
    let beside = async {
        sleep(SECOND * 40).await;
        call_all(&clients, System::Grpc, &Job::write(1)).await
    };
    let (long, beside) = join(call_all(&clients, System::Grpc, &Job::write(50_000)), beside).await;
    assert_eq!(long, beside);
    assert_ne!(call_all(&clients, System::Grpc, &Job::write(1)).await, long);
}
