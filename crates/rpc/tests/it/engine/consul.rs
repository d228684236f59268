//! The policies of Consul's callers, on real sessions: a slow link is no outage, and a silent datacenter is one.
use std::sync::Arc;

use futures_util::{StreamExt, future::BoxFuture, stream};
use proconsul_mux::{Route, driver::dial::DialError};
use proconsul_proto_public::pbserverdiscovery::{
    WatchServersRequest, server_discovery_service_client::ServerDiscoveryServiceClient,
    server_discovery_service_server::ServerDiscoveryServiceServer,
};
use proconsul_router::{
    Area, Connect, Destination, Directory, Io, NoRoute, Order, Outgoing, Peer, Policy, RouteError, Router,
    RouterOptions, RpcSession, RpcSessionOptions, ServerMeta, Session,
};
use tokio::time::{sleep, timeout};

use super::{http2::Feed, world::*};

struct OverLink(Arc<Machine>);

impl Connect for OverLink {
    fn connect<'a>(&'a self, to: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>> {
        Box::pin(async {
            Ok(Arc::new(RpcSession::dial(self.open(to, Route::RpcMulti), &RpcSessionOptions::default()).await?) as _)
        })
    }

    fn open<'a>(&'a self, _: &'a Peer, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>> {
        Box::pin(async move { Ok(Box::new(Arc::clone(&self.0).dial(route).await.unwrap()) as _) })
    }
}

/// Returns the router of a client agent of `dc2`, or of a server in another datacenter.
fn router(world: &World, is_agent: bool) -> Router {
    let (own, area, policy) =
        if is_agent { ("dc2", Area::Lan, Policy::CONSUL_AGENT) } else { ("dc1", Area::Wan, Policy::CONSUL) };
    let connect = OverLink(Arc::clone(&world.machines[0]));
    let router =
        Router::with_policy(Directory::new(own, "near", Order::Balanced, 1), connect, RouterOptions::default(), policy);
    router.upsert(area, ServerMeta::at("dc2", "far", address(0)));
    let maintained = router.clone();
    tokio::spawn(async move { maintained.run().await });
    router
}

async fn send(router: &Router, job: Job) -> Result<(), RouteError> {
    let body = &proconsul_msgpack::to_vec(&job).unwrap();
    let call = Outgoing { method: "Jobs.Run", body, repeatable: job.is_repeatable, ..Outgoing::default() };
    router.call(Destination::Datacenter("dc2"), call).await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn distant_servers_and_datacenters_serve_every_call_once() {
    for (is_agent, round_trips) in
        [true, false].into_iter().flat_map(|it| [(it, [0, 900]), (it, [0, 5000]), (it, [5000, 5000])])
    {
        let world = World::new(1).await;
        let router = router(&world, is_agent);
        for millis in round_trips {
            world.set_links(|link| link.round_trip = MS * millis);
            let write = async || send(&router, Job::write(0)).await.unwrap();
            meanwhile(send(&router, Job::read(9000)), SECOND * 4, write).await.unwrap();
        }
        assert_eq!(world.runs().len(), 4);
    }
}

#[tokio::test(start_paused = true)]
async fn an_upload_on_a_narrow_link_does_not_make_its_datacenter_look_down() {
    let world = World::new(1).await;
    world.set_links(|link| link.bytes_per_second = Some(10_000));
    let router = router(&world, false);
    let upload = send(&router, Job { padding: "x".repeat(400_000), ..Job::write(0) });
    meanwhile(upload, SECOND * 8, async || send(&router, Job::read(0)).await.unwrap()).await.unwrap();
    assert_eq!(world.runs().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn silent_servers_fail_reads_within_seconds_and_a_silent_datacenter_then_at_once() {
    for (is_agent, limits) in [(true, [SECOND * 8; 2]), (false, [SECOND * 6, MS])] {
        let world = World::new(1).await;
        let router = router(&world, is_agent);
        send(&router, Job::read(0)).await.unwrap();
        world.machines[0].freeze(true);
        for limit in [limits[0]].into_iter().chain([limits[1]; 6]) {
            let (result, time) = timed(send(&router, Job::read(0))).await;
            let is_down = matches!(result.unwrap_err(), RouteError::NoRoute(NoRoute::NoServer));
            assert!(is_down != is_agent && time < limit, "{time:?}");
            sleep(SECOND * 7).await;
        }
        world.machines[0].freeze(false);
        drop(send(&router, Job::read(0)).await);
        sleep(MS * 1100).await;
        send(&router, Job::read(0)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscription_leaves_a_server_that_calls_suspect_only_if_there_is_another() {
    for has_other in [true, false] {
        let world = World::new(1).await;
        let feed = ServerDiscoveryServiceServer::new(Feed(Box::new(|| stream::pending().boxed())));
        let server = proconsul_rpc::Server::builder().grpc(feed).in_memory().await.unwrap();
        world.machines[0].state.lock().server = Some(server);
        let router = router(&world, true);
        let mut client = ServerDiscoveryServiceClient::new(router.consul_grpc("dc2", Default::default()));
        let mut items = client.watch_servers(WatchServersRequest::default()).await.unwrap().into_inner();
        // The stream's own probes become rare meanwhile.
        assert!(timeout(SECOND * 14, items.message()).await.is_err());
        world.set_links(|link| link.round_trip = SECOND * 2);
        let add = async || {
            if has_other {
                router.upsert(Area::Lan, ServerMeta::at("dc2", "other", address(1)));
            }
        };
        let call = meanwhile(send(&router, Job::write(0)), MS, add);
        let (ended, _) = tokio::join!(timeout(SECOND, items.message()), call);
        assert_eq!(ended.is_ok(), has_other);
    }
}
