//! Two of three servers freeze, and the third reports that it is not serving, as a Raft follower does that has lost its leader.
use std::{
    future::{pending, ready},
    net::SocketAddr,
    time::Duration,
};

use futures_util::future::BoxFuture;
use proconsul_netrpc::Server;
use proconsul_router::{Client, DialError, Dialler, Io, Policy, Route};
use serde::de::IgnoredAny;
use tokio::{
    io::{copy_bidirectional, duplex},
    sync::watch,
    time::{Instant, sleep},
};

const SEC: Duration = Duration::from_secs(1);

/// The only server that does not freeze.
const SURVIVOR: &str = "survivor:1";

/// Servers in memory. The value says whether the majority is frozen.
struct Cluster(watch::Receiver<bool>);

impl Dialler for Cluster {
    fn dial<'a>(&'a self, name: &'a str, _: Route) -> BoxFuture<'a, Result<Box<dyn Io>, DialError>> {
        let (mut is_frozen, is_cut_off, can_freeze) = (self.0.clone(), self.0.clone(), name != SURVIVOR);
        if can_freeze && *is_frozen.borrow() {
            // The kernel accepts the connection of a frozen process, but the TLS handshake never ends.
            return Box::pin(pending());
        }
        let health = move || if *is_cut_off.borrow() { Err("rpc: not serving".into()) } else { Ok(()) };
        let server = Server::builder()
            .method("Status.Ping", move |_, _: IgnoredAny| ready(health()))
            .method("Queue.ListStale", async |_, _: IgnoredAny| Ok(()))
            .build();
        let ((client_end, mut near), (mut far, server_end)) = (duplex(4096), duplex(4096));
        tokio::spawn(async move { server.serve_session(server_end, SocketAddr::from(([127, 0, 0, 1], 1))).await });
        tokio::spawn(async move {
            tokio::select! {
                _ = copy_bidirectional(&mut near, &mut far) => return,
                _ = is_frozen.wait_for(|is_frozen| *is_frozen), if can_freeze => {}
            }
            // The connection stays open.
            pending().await
        });
        Box::pin(ready(Ok(Box::new(client_end) as Box<dyn Io>)))
    }
}

/// Returns the longest time that a read takes in the two minutes after the freeze.
async fn longest_stall(connect_timeout: Duration) -> Duration {
    let (freeze, is_frozen) = watch::channel(false);
    let builder = Client::builder().servers(["a:1", "b:1", SURVIVOR]).dialler(Cluster(is_frozen));
    let client = builder.policy(Policy::SERVICE).connect_timeout(connect_timeout).build().unwrap();
    let mut longest = Duration::ZERO;
    for read in 0..1200 {
        freeze.send_replace(read >= 30);
        let began = Instant::now();
        client.read::<()>("Queue.ListStale", &()).await.unwrap();
        longest = longest.max(began.elapsed());
        sleep(SEC / 10).await;
    }
    longest
}

/// As in gRPC (gRFC A17), a server that is not serving gets no call until the connections to the serving servers have failed.
#[tokio::test(start_paused = true)]
async fn the_connect_timeout_limits_how_long_reads_wait_for_frozen_servers() {
    proconsul_testkit::ensure_seeded();
    for connect_timeout in [20 * SEC, 2 * SEC] {
        let stall = longest_stall(connect_timeout).await;
        assert!((connect_timeout..connect_timeout + 8 * SEC).contains(&stall), "{connect_timeout:?}: {stall:?}");
    }
}
