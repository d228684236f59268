//! The shortest of several time limits counts, and an inherited deadline cuts no stream.
use std::sync::{Arc, OnceLock};

use futures_util::{FutureExt, StreamExt, stream};
use proconsul_proto_public::pbserverdiscovery::{
    WatchServersRequest, server_discovery_service_client::ServerDiscoveryServiceClient,
    server_discovery_service_server::ServerDiscoveryServiceServer,
};
use proconsul_rpc::{CallOptions, Client, DeadlineInheritance, Method, Server};
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};
use tower::limit::ConcurrencyLimitLayer;

use super::{http2::Feed, world::*};

#[tokio::test(start_paused = true)]
async fn the_shortest_time_limit_counts_unless_the_clients_is_only_a_default() {
    for system in SYSTEMS {
        let world = World::new(1).await;
        let limited = || world.builder().timeout(SECOND).grpc_timeout(SECOND);
        let within = |seconds: u32| CallOptions::new().timeout(SECOND * seconds);
        for (builder, limits, seconds) in [
            (limited(), [90, 90], 1),
            (limited().timeouts_as_defaults(), [2, 90], 70),
            (world.builder(), [2, 90], 2),
            (world.builder(), [90, 90], 70),
        ] {
            let client = builder.build().await.unwrap().with_options(within(limits[0])).with_options(within(limits[1]));
            let (result, time) = timed(Job::write(70_000).send(&client, system)).await;
            assert_eq!((result.is_ok(), time.as_secs()), (seconds == 70, seconds), "{system:?}, {limits:?}");
        }
    }
    let world = World::new(1).await;
    let channel = world.builder().grpc_timeout(SECOND).build().await.unwrap().channel();
    assert!(Job::write(5000).send_on(channel, Some(SECOND * 60)).await.unwrap_err().is_timeout());
}

#[tokio::test(start_paused = true)]
async fn the_clients_timeout_also_ends_a_wait_in_its_layers() {
    for system in SYSTEMS {
        let world = World::new(1).await;
        let builder = world.builder().timeout(SECOND).grpc_timeout(SECOND).layer(ConcurrencyLimitLayer::new(0));
        let client = builder.build().await.unwrap();
        let error = timeout(SECOND * 2, Job::write(0).send(&client, system)).await.unwrap().unwrap_err();
        assert!(error.is_timeout() && !error.may_have_run(), "{error:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_outlives_the_deadline_of_the_handler_that_opened_it() {
    let feed = ServerDiscoveryServiceServer::new(Feed(Box::new(|| stream::pending().boxed())));
    let back = Server::builder().grpc(feed).in_memory().await.unwrap();
    for (inheritance, goes_on) in [(DeadlineInheritance::default(), true), (DeadlineInheritance::WholeCall, false)] {
        let onward = Client::builder().in_memory(&back).inherit_deadlines(inheritance).build().await.unwrap();
        let (opened, mut streams) = mpsc::channel(1);
        let front = Method::once("A.Open", move |_, (): ()| {
            let (mut onward, opened) = (ServerDiscoveryServiceClient::new(onward.channel()), opened.clone());
            async move {
                Ok(opened.try_send(onward.watch_servers(WatchServersRequest::default()).await?.into_inner()).is_ok())
            }
        });
        let front = Client::mock(front).await.unwrap().with_options(CallOptions::new().timeout(SECOND));
        assert!(front.call::<bool>("A.Open", &()).await.unwrap());
        let mut items = streams.recv().await.unwrap();
        assert_eq!(timeout(SECOND * 10, items.message()).await.is_err(), goes_on);
    }
}

#[tokio::test(start_paused = true)]
async fn inheriting_can_be_turned_off() {
    for (inheritance, has_deadline) in [(DeadlineInheritance::default(), true), (DeadlineInheritance::Off, false)] {
        let tell = Method::once("A.Tell", async |context, (): ()| Ok(context.deadline().is_some()));
        let back = Server::builder().service(tell).in_memory().await.unwrap();
        let onward =
            Client::builder().in_memory(&back).timeout(None).inherit_deadlines(inheritance).build().await.unwrap();
        let front = Method::once("A.Relay", move |_, (): ()| {
            let onward = onward.clone();
            async move {
                sleep(MS).await;
                Ok(onward.call::<bool>("A.Tell", &()).await?)
            }
        });
        assert_eq!(Client::mock(front).await.unwrap().call::<bool>("A.Relay", &()).await.unwrap(), has_deadline);
    }
}

#[tokio::test(start_paused = true)]
async fn a_shared_fetch_outlives_its_first_caller_only_without_inherited_deadlines() {
    for (inheritance, outlives) in [(DeadlineInheritance::default(), false), (DeadlineInheritance::Off, true)] {
        let world = World::new(1).await;
        let storage = world.builder().inherit_deadlines(inheritance).build().await.unwrap();
        let flight = Arc::new(OnceLock::new());
        let cache = Method::once("Cache.Get", move |_, (): ()| {
            let storage = storage.clone();
            let fetch = async move { Job::write(3000).send(&storage, System::Grpc).await.is_ok() };
            flight.get_or_init(|| fetch.boxed().shared()).clone().map(Ok)
        });
        let cache = Client::mock(cache).await.unwrap();
        let hasty = cache.with_options(CallOptions::new().timeout(SECOND));
        let patient = async || assert_eq!(cache.call::<bool>("Cache.Get", &()).await.unwrap(), outlives);
        // This call may time out.
        let _ = meanwhile(hasty.call::<bool>("Cache.Get", &()), MS * 100, patient).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_first_dial_does_not_use_up_the_hold_time() {
    for system in SYSTEMS {
        let world = World::new(1).await;
        let client = world.builder().hold(SECOND * 2).build().await.unwrap();
        world.machines[0].state.lock().drops_dials = true;
        // The first dial hangs until its time limit, which is longer than the hold time. The second dial succeeds.
        let recovers = async || world.machines[0].state.lock().drops_dials = false;
        let (result, time) = timed(meanwhile(Job::write(0).send(&client, system), SECOND, recovers)).await;
        assert!(result.is_ok() && time > SECOND * 2, "{system:?}: {result:?} after {time:?}");
        assert_eq!(world.machines[0].state.lock().dials, 2, "{system:?}");
    }
}
