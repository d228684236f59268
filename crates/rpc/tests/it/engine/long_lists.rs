//! Each client balances over its own subset of a long list, and a long list does not keep a waiting call busy.
use std::{collections::BTreeSet, future::poll_fn, io, net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use futures_util::stream;
use proconsul_router::{
    Directory, Order, Policy, Router, RouterOptions, SERVERS_MAX, ServerMeta, ServerView, TcpConnect,
};
use proconsul_rpc::{Balance, Client, ClientBuilder};
use tokio::time::sleep;

use super::world::*;

const SERVERS: usize = 500;

fn addresses() -> Vec<SocketAddr> {
    (0..SERVERS).map(address).collect()
}

/// Returns a builder for which only the addresses from `first_live` on lead to a server. The others refuse connections.
fn live_from(first_live: usize, world: &World) -> ClientBuilder {
    let machine = Arc::clone(&world.machines[0]);
    Client::builder().servers(addresses()).connect_with(move |to, route| {
        let machine = Arc::clone(&machine);
        async move {
            sleep(MS).await;
            if to < address(first_live) {
                Err(io::ErrorKind::ConnectionRefused.into())
            } else {
                machine.dial(route).await
            }
        }
    })
}

#[tokio::test(start_paused = true)]
async fn clients_of_each_source_of_servers_cover_a_long_list_together() {
    proconsul_testkit::ensure_seeded();
    let of_router = || {
        let directory = Directory::new("dc1", "", Order::Balanced, fastrand::u64(..)).with_balance(Balance::RoundRobin);
        let router =
            Router::with_policy(directory, TcpConnect::new("dc1", None), RouterOptions::default(), Policy::SERVICE);
        router.set_servers("dc1", addresses().iter().map(|it| ServerMeta::at("dc1", &it.to_string(), *it)).collect());
        router.view()
    };
    let mut used: [BTreeSet<_>; 3] = Default::default();
    for _ in 0..3 {
        let named = Client::builder().servers(addresses()).build().await.unwrap();
        let discovered = Client::builder().discover(stream::iter([addresses()])).build().await.unwrap();
        for (used, subset) in used.iter_mut().zip([named.servers(), discovered.servers(), of_router()]) {
            assert_eq!(subset.len(), SERVERS_MAX);
            used.extend(subset.iter().map(|server: &ServerView| server.address));
        }
    }
    let counts = used.each_ref().map(BTreeSet::len);
    assert!(counts.iter().all(|count| *count > 400), "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn calls_succeed_while_the_head_of_a_long_list_is_down() {
    let world = World::new(1).await;
    for balance in [Balance::default(), Balance::FirstListed] {
        let client = live_from(SERVERS_MAX + 4, &world).balance(balance).hold(Duration::ZERO).build().await.unwrap();
        Job::write(0).send(&client, System::Grpc).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_waits_in_an_outage_is_not_woken_for_each_failed_dial() {
    let world = World::new(1).await;
    let client = live_from(SERVERS, &world).hold(SECOND).build().await.unwrap();
    let (mut call, mut polls) = (pin!(Job::write(0).send(&client, System::NetRpc)), 0);
    let counted = poll_fn(|cx| {
        polls += 1;
        call.as_mut().poll(cx)
    });
    assert!(counted.await.unwrap_err().to_string().contains("refused"));
    assert!(polls <= 20, "{polls} polls");
}
