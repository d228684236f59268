//! No write of an agent, or of a server that forwards, overtakes a write that its caller has given up.
use std::sync::Arc;

use proconsul_router::{
    Outgoing, Peer, Router,
    internal::{RouterExt, RpcRequest, Target},
};
use proconsul_types::WireText;
use tokio::time::{sleep, timeout};
use tower::ServiceExt;

use super::{
    consul::{follower, router, send},
    world::*,
};

/// Returns a caller that has written to the first of its servers.
async fn caller(servers: u8, is_agent: bool) -> (World, Router) {
    let world = World::new(servers).await;
    world.set_links(|link| link.round_trip = MS * 10);
    let router = router(&world, is_agent);
    assert_eq!(write(&router).await, 0);
    (world, router)
}

/// Makes a write, and returns the number of its server.
async fn write(router: &Router) -> usize {
    send(router, Job::write(0)).await.unwrap()
}

async fn give_up_write(router: &Router) {
    timeout(SECOND * 2, send(router, Job::write(9000))).await.expect_err("the write is still in flight");
}

async fn fail(router: &Router, job: Job, error: &str) {
    send(router, Job { error: Some(error.to_owned()), ..job }).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn writes_wait_at_a_silent_server_while_reads_are_served_elsewhere() {
    for (is_agent, has_given_up) in [(true, true), (true, false), (false, true), (false, false)] {
        let (world, router) = caller(3, is_agent).await;
        world.machines[0].freeze(true);
        if has_given_up {
            give_up_write(&router).await;
        }
        // Meanwhile, pings of the silent server dial it again, and time out.
        for _ in 0..25 {
            assert_ne!(timeout(SECOND * 2, send(&router, Job::read(0))).await.unwrap().unwrap(), 0);
            sleep(SECOND).await;
        }
        assert_eq!(meanwhile(write(&router), SECOND * 3, async || world.machines[0].freeze(false)).await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn writes_stay_on_a_silent_connection_beside_its_successor_until_the_keepalive_closes_it() {
    for (is_agent, servers, next_server) in [(true, 1, 0), (false, 1, 0), (true, 2, 1), (false, 2, 1)] {
        let (world, router) = caller(servers, is_agent).await;
        world.machines[0].link.send_modify(|link| link.losses += 1);
        for _ in 0..2 {
            give_up_write(&router).await;
            send(&router, Job::read(0)).await.unwrap();
            sleep(SECOND * 8).await;
        }
        timeout(SECOND * 2, write(&router)).await.expect_err("it waits behind the others");
        sleep(SECOND * 22).await;
        assert_eq!(timeout(SECOND, write(&router)).await, Ok(next_server));
    }
}

#[tokio::test(start_paused = true)]
async fn writes_that_wait_for_a_stream_stay_at_a_frozen_server() {
    let (world, router) = caller(2, true).await;
    world.machines[0].freeze(true);
    let writes = futures_util::future::join_all((0..300).map(|_| Box::pin(write(&router))));
    let thaw = async || {
        assert_eq!(send(&router, Job::read(0)).await.unwrap(), 1);
        sleep(SECOND).await;
        world.machines[0].freeze(false);
    };
    assert_eq!(meanwhile(writes, SECOND * 2, thaw).await, [0; 300]);
}

#[tokio::test(start_paused = true)]
async fn grpc_writes_stay_on_a_silent_connection_beside_its_successor() {
    let (world, router) = caller(1, true).await;
    let channel = router.consul_grpc("dc2", Default::default());
    // The server lacks both methods, and its error shows that the request has arrived.
    let arrives = async |method: &str| {
        let path = format!("/hashicorp.consul.resource.ResourceService/{method}");
        let request = http::Request::post(path).header("content-type", "application/grpc");
        let sent = channel.clone().oneshot(request.body(tonic::body::Body::empty()).unwrap());
        timeout(SECOND * 10, sent).await.is_ok()
    };
    assert!(arrives("Write").await);
    world.set_links(|link| link.losses += 1);
    assert_eq!([arrives("Write").await, arrives("Read").await, arrives("Write").await], [false, true, false]);
}

#[tokio::test(start_paused = true)]
async fn a_followers_writes_stay_on_their_connection_to_the_leader() {
    let world = World::new(1).await;
    world.set_links(|link| link.round_trip = MS * 10);
    let router = follower(&world);
    let leader =
        Arc::new(Peer { datacenter: "dc1".into(), name: "leader".into(), address: address(0), use_tls: false });
    let body = &proconsul_msgpack::to_vec(&Job::write(0)).unwrap();
    let call = Outgoing { method: "Jobs.Run", body, timeout: Some(SECOND * 10), ..Outgoing::default() };
    let write = RpcRequest::new(Target::Peer(&leader), call, Default::default());
    router.send_request(&write).await.unwrap();
    world.set_links(|link| link.losses += 1);
    for _ in 0..3 {
        router.send_request(&write).await.unwrap_err();
    }
    sleep(SECOND * 15).await;
    router.send_request(&write).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn after_a_write_was_given_up_only_a_writes_error_moves_an_agent_for_40_seconds() {
    for (job, error, moves_at_once) in [
        (Job::read(0), "no such query", false),
        (Job::read(0), "ACL not found", false),
        (Job::write(0), "Permission denied", false),
        (Job::write(0), "leadership lost", true),
    ] {
        for (seconds, moves) in [(38, moves_at_once), (42, true)] {
            let (_world, router) = caller(2, true).await;
            give_up_write(&router).await;
            sleep(SECOND * seconds).await;
            fail(&router, job.clone(), error).await;
            assert_eq!(write(&router).await, usize::from(moves), "{error} after {seconds} s");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rate_limit_sends_no_write_past_one_that_was_given_up() {
    for limit in [WireText::RATE_LIMITED, WireText::RATE_LIMITED_AT_LEADER, WireText::RPC_RATE_EXCEEDED] {
        let (world, router) = caller(2, true).await;
        give_up_write(&router).await;
        fail(&router, Job::write(0), limit.as_str()).await;
        assert_eq!(write(&router).await, 0, "{limit:?}");
        assert!(world.machines[1].state.lock().runs.is_empty(), "{limit:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_rebalance_moves_an_agent_that_gives_up_writes() {
    for gives_up in [true, false] {
        let (_world, router) = caller(3, true).await;
        let mut has_moved = false;
        for _ in 0..30 {
            if gives_up {
                give_up_write(&router).await;
            }
            sleep(SECOND * 30).await;
            has_moved |= write(&router).await != 0;
        }
        assert_eq!(has_moved, !gives_up);
    }
}

#[tokio::test(start_paused = true)]
async fn an_agent_returns_to_the_server_of_a_given_up_write_unless_a_write_has_failed_there() {
    for (failing, expected) in [(Job::read(0), 0), (Job::write(0), 1)] {
        let (_world, router) = caller(2, true).await;
        meanwhile(give_up_write(&router), SECOND, async || fail(&router, failing, "broken").await).await;
        assert_eq!(write(&router).await, expected);
    }
}
