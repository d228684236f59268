//! Clients that disconnect while queries are parked. Their queries, memory and gauges are released at once.
#![cfg(target_os = "linux")] // They read /proc, and call from several loopback addresses.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]
mod support;

use std::time::{Duration, Instant};

use proconsul_server::{Server, internal::ServerInternals};
use proconsul_testkit::{PATIENCE, report_time};
use serde_json::json;
use support::{
    Neighbour, PEER_IP, PROMPTLY, assert_no_panic, dial,
    frames::{FrameReader, id, open},
    request, reset, resident_bytes, start, unlimited, until, write_until_closed,
};
use tokio::{io::AsyncWriteExt, net::TcpStream, sync::Mutex};

/// Number of parked queries.
const PARKED: usize = 10_000;

/// Number of sessions with these queries.
const SESSIONS: usize = 20;

/// Maximum time until the queries are released.
const RELEASE_TIME_MAX: Duration = Duration::from_secs(1);

/// Maximum memory that a round adds to that of the first one, as the allocator keeps some.
const KEPT_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Lock that runs one test at a time, as memory is measured for the whole process.
static ALONE: Mutex<()> = Mutex::const_new(());

/// Blocking query for a key that does not exist.
fn query(key: &str) -> Vec<u8> {
    request(
        "KVS.Get",
        &json!({"Datacenter": "dc1", "Key": key, "MinQueryIndex": 1_000_000, "MaxQueryTime": 300_000_000_000_i64}),
    )
}

/// Parks [`PARKED`] queries on [`SESSIONS`] sessions. Half of them are identical; the others differ from each other.
async fn park(server: &Server, round: usize) -> Vec<TcpStream> {
    let mut clients = Vec::new();
    for session in 0..SESSIONS {
        let mut blob = Vec::new();
        for n in 0..PARKED / SESSIONS {
            let key = if n % 2 == 0 { "the same".to_owned() } else { format!("key/{round}/{session}/{n}") };
            blob.extend(open(id(n), &query(&key)));
        }
        let mut tcp = dial(PEER_IP, server.rpc_address(), &[4]).await;
        write_until_closed(&mut tcp, &blob).await;
        clients.push(tcp);
    }
    until("all to wait", PATIENCE, || server.parked_queries().counts().parked == PARKED).await;
    assert_eq!(server.parked_queries().counts().entries, 1 + PARKED / 2, "identical ones are one");
    clients
}

/// Waits until no parked query is left. Returns the time that it took.
async fn wait_until_released(server: &Server, connections: usize) -> Duration {
    let took = until("nothing to be left", PROMPTLY, || {
        let counts = server.parked_queries().counts();
        (counts.parked, counts.entries, server.connections()) == (0, 0, connections)
    })
    .await;
    report_time("the release", took, RELEASE_TIME_MAX);
    took
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_parked_queries_vanish_with_their_clients() {
    let _alone = ALONE.lock().await;
    let server = start(unlimited()).await;
    let neighbour = Neighbour::connect(&server).await;
    let mut resident = Vec::new();
    // The first round shows the allocator what there is to keep; those after it must not add to that.
    for round in 0..4 {
        let clients = park(&server, round).await;
        let at_most = resident_bytes();
        clients.into_iter().for_each(reset);
        wait_until_released(&server, 1).await;
        resident.push((at_most, resident_bytes()));
        neighbour.assert_answered().await;
    }
    println!("resident bytes, parked and after: {resident:?}");
    assert!(resident[3].1 <= resident[0].1 + KEPT_BYTES_MAX, "each round keeps more: {resident:?}");
    let counts = server.parked_queries().counts();
    assert_eq!((counts.evaluations, counts.encodings), (0, 0), "nobody was answered");
    neighbour.assert_unaffected().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn parked_queries_go_with_a_connection_that_is_closed_in_order() {
    let _alone = ALONE.lock().await;
    let server = start(unlimited()).await;
    let neighbour = Neighbour::connect(&server).await;
    let mut clients = park(&server, 0).await;
    for tcp in &mut clients {
        tcp.shutdown().await.expect("the connection is open");
    }
    wait_until_released(&server, 1).await;
    neighbour.assert_unaffected().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn parked_queries_on_connections_of_their_own_vanish_too() {
    let _alone = ALONE.lock().await;
    let server = start(unlimited()).await;
    let mut clients = Vec::new();
    for n in 0..100 {
        let mut tcp = dial(PEER_IP, server.rpc_address(), &[0]).await;
        write_until_closed(&mut tcp, &query(&format!("key/{}", n / 2))).await;
        clients.push(tcp);
    }
    until("all to wait", PATIENCE, || server.parked_queries().counts().parked == clients.len()).await;
    assert_eq!(server.parked_queries().counts().entries, clients.len() / 2);
    clients.into_iter().for_each(reset);
    wait_until_released(&server, 0).await;
    assert_no_panic();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_write_answers_ten_thousand_and_is_evaluated_once() {
    let _alone = ALONE.lock().await;
    let server = start(unlimited()).await;
    let writer = support::session(PEER_IP, server.rpc_address()).await;
    support::put(&writer, "the same", "before").await;
    let mut clients = Vec::new();
    let each = PARKED / SESSIONS;
    for _ in 0..SESSIONS {
        let mut tcp = dial(PEER_IP, server.rpc_address(), &[4]).await;
        let blob: Vec<u8> = (0..each).flat_map(|n| open(id(n), &waiting_for_change(&server))).collect();
        write_until_closed(&mut tcp, &blob).await;
        clients.push(tcp);
    }
    until("all to wait", PATIENCE, || server.parked_queries().counts().parked == PARKED).await;
    let before = server.parked_queries().counts();
    assert_eq!(before.entries, 1, "identical ones are one");

    support::put(&writer, "another", "x").await;
    support::put(&writer, "the same/but longer", "x").await;
    let after = server.parked_queries().counts();
    assert_eq!((after.parked, after.evaluations), (PARKED, before.evaluations), "a write that concerns none");

    let wrote = Instant::now();
    support::put(&writer, "the same", "after").await;
    let answers = clients.into_iter().map(|mut tcp| {
        tokio::spawn(async move {
            let mut reader = FrameReader::default();
            support::promptly("every answer", async {
                while reader.streams_with_data < each {
                    assert!(reader.read(&mut tcp).await, "the session goes on");
                }
            })
            .await;
            let right = |bytes: &[u8]| bytes.windows(5).any(|bytes| bytes == b"after");
            assert!(reader.streams.values().all(|received| right(&received.bytes)), "each has the new value");
            tcp
        })
    });
    let answers: Vec<_> = answers.collect();
    let mut open = Vec::new();
    for answer in answers {
        open.push(answer.await.expect("every call is answered"));
    }
    println!("{PARKED} were answered within {:?} of the write", wrote.elapsed());
    let counts = server.parked_queries().counts();
    assert_eq!((counts.parked, counts.entries), (0, 0));
    assert_eq!(counts.evaluations - before.evaluations, 1, "one evaluation for all");
    assert_eq!(counts.encodings - before.encodings, 1, "one encoding for all");
    assert_no_panic();
}

/// Blocking query that is answered at the next change of an existing key.
fn waiting_for_change(server: &Server) -> Vec<u8> {
    let index = server.store().snapshot().index;
    request("KVS.Get", &json!({"Key": "the same", "MinQueryIndex": index, "MaxQueryTime": 300_000_000_000_i64}))
}
