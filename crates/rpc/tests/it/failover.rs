//! Servers that are lost, stopped and discovered.
use std::{collections::BTreeSet, sync::Arc, time::Duration};

use proconsul_rpc::{Balance, Client, Server};
use tokio::{sync::mpsc, time::Instant};

use crate::fixture::*;

/// Two servers in memory, and a client of both. The first is the one that gets the writes.
pub(crate) async fn pair() -> ([(Arc<Node>, Server); 2], Client) {
    let start = async |name| {
        let node = Node::new(name);
        let server = node.builder().in_memory().await.unwrap();
        (node, server)
    };
    let mut servers = [start("alpha").await, start("beta").await];
    let client = Client::builder().in_memory(&servers[0].1).in_memory(&servers[1].1).timeout(None);
    let client = client.balance(Balance::StickyWrites).build().await.unwrap();
    if client.call::<String>("Lab.Name", &()).await.unwrap() == "beta" {
        servers.reverse();
    }
    (servers, client)
}

/// Drops the server on which a handler sleeps, and returns the other one.
async fn lose_the_busy_one([first, second]: [(Arc<Node>, Server); 2]) -> (Arc<Node>, Server) {
    let is_first = tokio::select! {
        () = first.0.until_sleeping(1) => true,
        () = second.0.until_sleeping(1) => false,
    };
    if is_first { second } else { first }
}

#[tokio::test(start_paused = true)]
async fn a_repeatable_call_in_progress_goes_to_another_server() {
    let (servers, client) = pair().await;
    let lab = LaboratoryClient::new(&client);
    let (reply, survivor) = tokio::join!(lab.repeatable_sleep(MINUTE), lose_the_busy_one(servers));
    assert_eq!(reply.unwrap(), survivor.0.name().await.unwrap());

    let (servers, client) = pair().await;
    let (reply, survivor) =
        tokio::join!(query::<String>(client.channel().repeatable(), "sleep"), lose_the_busy_one(servers));
    assert_eq!(reply.unwrap(), survivor.0.name().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn any_other_call_in_progress_is_never_sent_twice_but_the_next_one_fails_over() {
    let (servers, client) = pair().await;
    let lab = LaboratoryClient::new(&client);
    let (reply, survivor) = tokio::join!(lab.sleep(MINUTE), lose_the_busy_one(servers));
    assert_unknown(reply, "");
    assert_eq!(survivor.0.begun(), 0);
    lab.sleep(MINUTE).await.unwrap();

    let (servers, client) = pair().await;
    let (reply, survivor) = tokio::join!(query::<String>(client.channel(), "sleep"), lose_the_busy_one(servers));
    assert_unknown(reply, "");
    assert_eq!(survivor.0.begun(), 0);
    query::<String>(client.channel(), "name").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_call_that_reaches_no_server_has_not_run() {
    let server = Node::new("alpha").builder().in_memory().await.unwrap();
    let client = server.client().await.unwrap();
    drop(server);
    assert_not_run(LaboratoryClient::new(&client).sleep(MINUTE).await, "connection refused");
    assert_not_run(LaboratoryClient::new(&client).name().await, "connection refused");
    assert_not_run(query::<String>(client.channel(), "name").await, "connection refused");
}

#[tokio::test(start_paused = true)]
async fn a_repeatable_call_that_finds_no_second_server_may_have_run_on_the_first() {
    let node = Node::new("alpha");
    let server = node.builder().in_memory().await.unwrap();
    let client = server.client().await.unwrap();
    let lab = LaboratoryClient::new(&client);
    let lose = async {
        node.until_sleeping(2).await;
        drop(server);
    };
    let (netrpc, grpc, ()) =
        tokio::join!(lab.repeatable_sleep(MINUTE), query::<String>(client.channel().repeatable(), "sleep"), lose);
    assert_unknown(netrpc, "connection refused");
    assert_unknown(grpc, "connection refused");
}

#[tokio::test(start_paused = true)]
async fn a_graceful_stop_finishes_its_calls_and_new_ones_go_elsewhere() {
    let ([(node, server), (other, _other_server)], client) = pair().await;
    let lab = LaboratoryClient::new(&client);
    let began = Instant::now();
    let stop = async {
        node.until_sleeping(1).await;
        tokio::join!(server.stop(MINUTE * 10), async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(lab.sleep(Duration::ZERO).await.unwrap(), other.name().await.unwrap());
        });
        assert_eq!(began.elapsed().as_secs(), 60);
    };
    assert_eq!(tokio::join!(lab.sleep(MINUTE), stop).0.unwrap(), node.name().await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_stop_waits_for_grpc_calls_too_but_only_for_its_grace_period() {
    for (grace, is_finished) in [(MINUTE * 2, true), (MINUTE / 2, false)] {
        let node = Node::new("alpha");
        let server = node.builder().in_memory().await.unwrap();
        let client = server.client().await.unwrap();
        let stop = async {
            node.until_sleeping(1).await;
            server.stop(grace).await;
        };
        let (reply, ()) = tokio::join!(query::<String>(client.channel(), "sleep"), stop);
        assert_eq!(reply.is_ok(), is_finished, "{reply:?}");
        node.until_sleeping(0).await;
    }
}

#[tokio::test]
async fn servers_come_from_names_and_from_a_stream_of_lists() {
    let alpha = Node::new("alpha").builder().bind(ANY_PORT).await.unwrap();
    let beta = Node::new("beta").builder().bind(ANY_PORT).await.unwrap();
    let named = Client::connect(format!("localhost:{}", alpha.address().port())).await.unwrap();
    assert_eq!(LaboratoryClient::new(&named).name().await.unwrap(), "alpha");

    let (lists, mut receiver) = mpsc::channel(1);
    lists.send(vec![alpha.address()]).await.unwrap();
    let stream = futures_util::stream::poll_fn(move |cx| receiver.poll_recv(cx));
    let client = Client::builder().discover(stream).build().await.unwrap();
    let lab = LaboratoryClient::new(&client);
    assert_eq!(lab.name().await.unwrap(), "alpha");
    for (list, expected) in
        [(vec![beta.address()], Some("beta")), (vec![], None), (vec![alpha.address()], Some("alpha"))]
    {
        lists.send(list.clone()).await.unwrap();
        // There is room again when the client has taken the list.
        drop(lists.reserve().await.unwrap());
        let known: BTreeSet<_> = client.servers().iter().filter_map(|view| view.address).collect();
        assert_eq!(known, list.into_iter().collect());
        match expected {
            Some(name) => assert_eq!(lab.name().await.unwrap(), name),
            None => assert_not_run(lab.sleep(Duration::ZERO).await, "no server is known"),
        }
    }
}

#[tokio::test]
async fn a_stop_closes_idle_connections_and_the_listener() {
    let server = Node::new("stopped").builder().bind(ANY_PORT).await.unwrap();
    let client = Client::builder().servers([server.address()]).hold(Duration::ZERO).build().await.unwrap();
    let lab = LaboratoryClient::new(&client);
    assert_eq!(lab.name().await.unwrap(), "stopped");
    query::<String>(client.channel(), "name").await.unwrap();
    tokio::time::timeout(MINUTE, server.stop(MINUTE * 10)).await.unwrap();
    // The server of another test may have got the port by now.
    assert!(!matches!(lab.name().await.as_deref(), Ok("stopped")));
}
