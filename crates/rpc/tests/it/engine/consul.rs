//! The policies of Consul's callers, on real sessions: neither a slow link nor a pause is an outage.
use std::{io, sync::Arc};

use futures_util::{
    StreamExt,
    future::{BoxFuture, join_all, try_join_all},
    stream,
};
use proconsul_mux::{
    Route,
    driver::dial::{DialError, Step},
};
use proconsul_proto_public::pbserverdiscovery::{
    WatchServersRequest, server_discovery_service_client::ServerDiscoveryServiceClient,
    server_discovery_service_server::ServerDiscoveryServiceServer,
};
use proconsul_router::{
    Area, Cause, Connect, Destination, Directory, Io, Order, Outgoing, Peer, Policy, Router, RouterOptions, RpcSession,
    RpcSessionOptions, SendError, SendOptions, ServerMeta, Session,
    internal::{PolicyExt, RouterExt},
};
use proconsul_rpc::CallError;
use tokio::time::{sleep, timeout};

use super::{http2::Feed, world::*};

struct OverLinks(Vec<Arc<Machine>>);

impl Connect for OverLinks {
    fn connect<'a>(&'a self, to: &'a Peer) -> BoxFuture<'a, Result<Arc<dyn Session>, Arc<DialError>>> {
        Box::pin(async {
            Ok(Arc::new(RpcSession::dial(self.open(to, Route::RpcMulti), &RpcSessionOptions::default()).await?) as _)
        })
    }

    fn open<'a>(&'a self, to: &'a Peer, route: Route) -> BoxFuture<'a, Result<Box<dyn Io>, Arc<DialError>>> {
        let failed =
            |error: io::Error| DialError { server: to.address.to_string(), step: Step::Connect, cause: error.into() };
        let machine = Arc::clone(&self.0[usize::from(to.address.port() - 1)]);
        Box::pin(async move { Ok(Box::new(machine.dial(route).await.map_err(failed)?) as _) })
    }
}

/// Returns the router of a client agent of `dc2`, or of a server in another datacenter.
pub(super) fn router(world: &World, is_agent: bool) -> Router {
    let (own, policy) = if is_agent { ("dc2", Policy::CONSUL_AGENT) } else { ("dc1", Policy::CONSUL_SERVER) };
    let connect = OverLinks(world.machines.clone());
    let directory = Directory::new(own, "near", Order::Balanced, 1);
    let router = Router::with_policy(
        if is_agent { directory.sticky() } else { directory },
        connect,
        RouterOptions::default(),
        policy,
    );
    list(&router, world, &Vec::from_iter(0..world.machines.len()));
    let maintained = router.clone();
    tokio::spawn(async move { maintained.run().await });
    router
}

/// Returns the router of a follower's writes.
pub(super) fn follower(world: &World) -> Router {
    let (directory, connect) = (Directory::new("dc1", "", Order::Consul, 0), OverLinks(world.machines.clone()));
    Router::with_policy(directory, connect, RouterOptions::default(), Policy::CONSUL_LEADER)
}

/// Makes a net/rpc call, and returns the number of its server.
pub(super) async fn send(router: &Router, job: Job) -> Result<usize, CallError> {
    let body = &proconsul_msgpack::to_vec(&job).unwrap();
    let call = Outgoing { method: "Jobs.Run", body, repeatable: job.is_repeatable, ..Outgoing::default() };
    match router.send(Destination::Datacenter("dc2"), call, SendOptions::default()).await {
        Ok(reply) => Ok(proconsul_msgpack::from_slice(&reply).unwrap()),
        Err(SendError { cause: Cause::Answered(text), .. }) => Err(CallError::Failed(text.to_string())),
        Err(error) if error.may_have_run() => Err(CallError::MayHaveRun(error.into())),
        Err(error) => Err(CallError::NotRun(error.into())),
    }
}

/// Makes a read, and returns the index of its reply.
pub(super) async fn read(router: &Router, query: Query) -> Option<u64> {
    let body = &proconsul_msgpack::to_vec(&query).unwrap();
    let call = Outgoing {
        method: "Jobs.Read",
        body,
        repeatable: true,
        waits: query.min_query_index > 0,
        ..Outgoing::default()
    };
    let reply = router.call(Destination::Datacenter("dc2"), call).await.ok()?;
    Some(proconsul_msgpack::from_slice::<Indexed>(&reply).unwrap().index)
}

/// Replaces the servers of a router that [`router`] has made.
pub(super) fn list(router: &Router, world: &World, listed: &[usize]) {
    let area = if router.has_datacenter("dc1") { Area::Wan } else { Area::Lan };
    for number in 0..world.machines.len() {
        let server = ServerMeta::at("dc2", &format!("far{number}"), address(number));
        if listed.contains(&number) { router.upsert(area, server) } else { router.remove(area, "dc2", &server.name) }
    }
}

const STALE: Query = Query { allow_stale: true, min_query_index: 0, max_query_time: 0 };

async fn with_indexes(indexes: &[u64]) -> World {
    let world = World::new(indexes.len() as u8).await;
    world.machines.iter().zip(indexes).for_each(|(machine, index)| machine.state.lock().index = *index);
    world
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
            let write = async || assert!(send(&router, Job::write(0)).await.is_ok());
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
    meanwhile(upload, SECOND * 8, async || assert!(send(&router, Job::read(0)).await.is_ok())).await.unwrap();
    assert_eq!(world.runs().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn calls_outlast_a_pause_of_their_only_server() {
    for is_agent in [true, false] {
        let world = World::new(1).await;
        let router = router(&world, is_agent);
        send(&router, Job::read(0)).await.unwrap();
        world.machines[0].freeze(true);
        // The later calls find the connection silent, and wait for its successor.
        let calls =
            [(0, Job::read(0)), (0, Job::write(0)), (8, Job::read(0)), (8, Job::write(0))].map(async |(delay, job)| {
                sleep(SECOND * delay).await;
                send(&router, job).await
            });
        meanwhile(try_join_all(calls), SECOND * 25, async || world.machines[0].freeze(false)).await.unwrap();
        assert_eq!(world.runs().len(), 5);
    }
}

#[tokio::test(start_paused = true)]
async fn suspicion_moves_no_subscription_and_no_agent() {
    let world = World::new(2).await;
    let feed = ServerDiscoveryServiceServer::new(Feed(Box::new(|| stream::pending().boxed())));
    let server = proconsul_rpc::Server::builder().grpc(feed).in_memory().await.unwrap();
    world.machines[0].state.lock().server = Some(server);
    let router = router(&world, true);
    let mut client = ServerDiscoveryServiceClient::new(router.consul_grpc("dc2", Default::default()));
    let mut subscribe = async || client.watch_servers(WatchServersRequest::default()).await.unwrap().into_inner();
    let mut items = subscribe().await;
    world.machines[0].freeze(true);
    let during_pause = async {
        send(&router, Job::read(0)).await.unwrap();
        // Only the first server has the method.
        meanwhile(subscribe(), SECOND * 10, async || {
            assert!(*router.stalls().borrow());
            world.machines[0].freeze(false);
        })
        .await
    };
    let (ended, _second) = tokio::join!(timeout(SECOND * 30, items.message()), during_pause);
    assert!(ended.is_err() && !*router.stalls().borrow(), "{ended:?}");
    assert!(router.view().iter().any(|server| server.position == 0 && server.address == Some(address(0))));

    // The server responds on a new connection, while the subscription's connection passes nothing.
    world.machines[0].link.send_modify(|link| link.losses += 1);
    sleep(SECOND * 15).await;
    // The call fails, because the server has no such method.
    let _ = send(&router, Job::read(0)).await;
    sleep(SECOND * 15).await;
    assert!(*router.stalls().borrow());
}

#[tokio::test(start_paused = true)]
async fn stale_reads_of_another_datacenter_stay_with_one_server() {
    let world = with_indexes(&[9, 5, 9]).await;
    let router = router(&world, false);
    for _ in 0..100 {
        assert_eq!(read(&router, STALE).await, Some(9));
    }
    assert_eq!(world.machines[1].state.lock().dials, 0);
}

#[tokio::test(start_paused = true)]
async fn a_read_leaves_its_paused_server_only_for_one_that_is_as_current() {
    for (indexes, has_current) in [([9, 5, 9], true), ([9, 5, 5], false)] {
        for (query, delay) in [(STALE, 0), (STALE, 2), (Query { min_query_index: 8, ..STALE }, 0)] {
            let world = with_indexes(&indexes).await;
            let router = router(&world, true);
            read(&router, STALE).await.unwrap();
            world.machines[0].freeze(true);
            let reading = async {
                // Another call has found the pause by then.
                drop(timeout(SECOND * delay, send(&router, Job::write(9000))).await);
                timed(read(&router, query)).await
            };
            let (index, time) = meanwhile(reading, SECOND * 10, async || world.machines[0].freeze(false)).await;
            assert_eq!((index, time < SECOND * 2), (Some(9), has_current), "{indexes:?}, {time:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_by_a_third_server_does_not_let_a_lagging_one_stand_in_for_a_paused_one() {
    let world = with_indexes(&[9, 5, 9]).await;
    let router = router(&world, true);
    read(&router, STALE).await.unwrap();
    world.machines[0].freeze(true);
    world.machines[2].state.lock().limits_reads = true;
    drop(timeout(SECOND * 2, send(&router, Job::write(9000))).await);
    let index = meanwhile(read(&router, STALE), SECOND * 10, async || world.machines[0].freeze(false)).await;
    assert_eq!(index, Some(9));
}

#[tokio::test(start_paused = true)]
async fn a_blocking_query_that_a_lagging_server_forwards_does_not_make_that_server_look_current() {
    let world = with_indexes(&[9, 5]).await;
    let router = router(&world, true);
    read(&router, STALE).await.unwrap();
    world.machines[0].freeze(true);
    world.machines[1].state.lock().forwards_to = Some(9);
    assert_eq!(read(&router, Query { min_query_index: 9, ..STALE }).await, Some(9));
    let index = meanwhile(read(&router, STALE), SECOND * 3, async || world.machines[0].freeze(false)).await;
    assert_eq!(index, Some(9));
}

#[tokio::test(start_paused = true)]
async fn a_stand_in_for_a_paused_server_has_to_be_as_current_as_the_leaders_last_reply() {
    let world = with_indexes(&[5, 5, 9]).await;
    let router = router(&world, true);
    read(&router, STALE).await.unwrap();
    world.machines[0].freeze(true);
    assert_eq!(read(&router, STALE).await, Some(5));
    world.machines[1].state.lock().forwards_to = Some(9);
    assert_eq!(read(&router, Query::default()).await, Some(9));
    assert_eq!(timeout(SECOND, read(&router, STALE)).await, Ok(Some(9)));
}

#[tokio::test(start_paused = true)]
async fn a_stand_in_that_lags_is_not_asked_first_again() {
    let world = with_indexes(&[9, 5, 9]).await;
    let router = router(&world, true);
    read(&router, STALE).await.unwrap();
    world.machines[0].freeze(true);
    assert_eq!(read(&router, STALE).await, Some(9));
    // This index would be accepted, and so would show that the server was asked.
    world.machines[1].state.lock().index = 10;
    assert_eq!(read(&router, STALE).await, Some(9));
}

#[tokio::test(start_paused = true)]
async fn a_call_that_the_other_servers_refuse_waits_at_the_agents_paused_server() {
    for job in [Job::read(0), Job::write(0)] {
        let world = World::new(3).await;
        let router = router(&world, true);
        send(&router, Job::read(0)).await.unwrap();
        world.machines[0].freeze(true);
        world.machines[1..].iter().for_each(|machine| machine.kill());
        drop(timeout(SECOND * 2, send(&router, Job::write(0))).await);
        let thaw = async || world.machines[0].freeze(false);
        assert_eq!(meanwhile(send(&router, job), SECOND * 2, thaw).await.unwrap(), 0);
    }
}

/// Returns an agent whose own server is frozen, and whose new connection to the other server has just lost its first call.
async fn agent_in_a_dial_pause() -> (World, Router) {
    let world = World::new(2).await;
    let router = router(&world, true);
    send(&router, Job::read(0)).await.unwrap();
    world.machines[0].freeze(true);
    drop(timeout(SECOND * 2, send(&router, Job::write(0))).await);
    let first_call = timeout(MS * 350, send(&router, Job::read(9000)));
    meanwhile(first_call, MS * 300, async || world.machines[1].cut()).await.unwrap_err();
    (world, router)
}

#[tokio::test(start_paused = true)]
async fn a_call_does_not_sleep_through_the_long_pause_between_dials_once_no_server_is_silent() {
    let (world, router) = agent_in_a_dial_pause().await;
    list(&router, &world, &[1]);
    assert_eq!(timeout(SECOND * 4, send(&router, Job::read(0))).await.unwrap().unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_read_that_waits_for_a_dial_goes_to_a_server_that_has_recovered_meanwhile() {
    let (world, router) = agent_in_a_dial_pause().await;
    let thaw = async || world.machines[0].freeze(false);
    assert_eq!(meanwhile(send(&router, Job::read(0)), MS * 50, thaw).await.unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_agents_own_server_may_be_behind_the_leaders_last_reply() {
    let world = with_indexes(&[5, 9]).await;
    world.machines[0].state.lock().forwards_to = Some(9);
    let router = router(&world, true);
    for (query, index) in [(STALE, 5), (Query::default(), 9), (STALE, 5)] {
        assert_eq!(read(&router, query).await, Some(index));
    }
    assert_eq!(world.machines[1].state.lock().dials, 0);
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_responds_again_gets_new_calls_while_the_dial_of_its_successor_hangs() {
    let world = World::new(1).await;
    let router = router(&world, true);
    send(&router, Job::read(0)).await.unwrap();
    world.machines[0].state.lock().drops_dials = true;
    world.machines[0].freeze(true);
    let dials_successor = async || drop(timeout(SECOND, send(&router, Job::read(0))).await);
    let stalled = meanwhile(send(&router, Job::write(0)), SECOND * 8, dials_successor);
    meanwhile(stalled, SECOND * 14, async || world.machines[0].freeze(false)).await.unwrap();
    assert_eq!(world.machines[0].state.lock().dials, 2);
    timeout(SECOND, send(&router, Job::write(0))).await.expect("it does not wait for the dial").unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_read_is_hedged_on_a_new_connection_when_the_connections_to_all_servers_are_lost_silently() {
    for (is_agent, servers, min_query_index) in [(true, 1, 0), (true, 3, 8), (false, 1, 8), (false, 3, 0)] {
        let world = with_indexes(&vec![9; servers]).await;
        let router = router(&world, is_agent);
        let body = &proconsul_msgpack::to_vec(&Job::read(0)).unwrap();
        for number in 0..servers {
            let to = Destination::Server { datacenter: "dc2", address: address(number) };
            router.call(to, Outgoing { method: "Jobs.Run", body, ..Outgoing::default() }).await.unwrap();
        }
        world.set_links(|link| link.losses += 1);
        let reading = read(&router, Query { min_query_index, ..STALE });
        assert_eq!(timeout(SECOND * 15, reading).await, Ok(Some(9)), "{servers} servers, before the keepalive");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lower_index_is_accepted_after_a_restore_and_from_the_last_servers() {
    let world = with_indexes(&[9, 5, 5]).await;
    let router = router(&world, true);
    read(&router, STALE).await.unwrap();
    world.machines[0].state.lock().index = 7;
    assert_eq!(read(&router, STALE).await, Some(7));
    world.machines[0].kill();
    assert_eq!(timeout(SECOND, read(&router, STALE)).await, Ok(Some(5)));
}

#[tokio::test(start_paused = true)]
async fn a_blocking_query_that_has_waited_at_a_lagging_server_returns_the_reply_of_a_current_one() {
    let world = with_indexes(&[9, 5, 6, 9]).await;
    let router = router(&world, true);
    read(&router, STALE).await.unwrap();
    world.machines[0].kill();
    for waits in [1, 0] {
        let (index, time) = timed(read(&router, Query { min_query_index: 9, max_query_time: 300, ..STALE })).await;
        assert_eq!((index, time.as_secs() / 300), (Some(9), waits));
    }
}

#[tokio::test(start_paused = true)]
async fn all_subscriptions_and_calls_share_one_pause_between_dials() {
    for system in SYSTEMS {
        let world = World::new(1).await;
        world.set_links(|link| link.has_proxy = true);
        world.machines[0].kill();
        let router = router(&world, true);
        let channel = router.consul_grpc("dc2", Default::default());
        let callers = join_all((0..200).map(async |number| {
            loop {
                sleep(MS * (100 + number)).await;
                let mut client = ServerDiscoveryServiceClient::new(channel.clone());
                match system {
                    System::Grpc => drop(client.watch_servers(WatchServersRequest::default()).await.unwrap_err()),
                    System::NetRpc => drop(send(&router, Job::read(0)).await.unwrap_err()),
                }
            }
        }));
        assert!(timeout(SECOND * 10, callers).await.is_err());
        let dials = world.machines[0].state.lock().dials;
        assert!((10..=50).contains(&dials), "{dials} dials of {system:?}");
    }
}
