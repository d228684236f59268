//! Writes, snapshots, leader tasks, and TLS.
use std::time::Duration;

use bytes::Bytes;
use proconsul_msgpack::to_vec;
use proconsul_mux::{Route, driver::dial::Via};
use proconsul_raft::wire::{Decoder, Header, Request, VoteRequest};
use proconsul_server::{Server, internal::ServerInternals};
use proconsul_state::{Entry, Snapshot};
use proconsul_structs::{
    kvs::{DirEntry, KvOp, KvsRequest},
    snapshot::SnapshotResponse,
};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::support::{Cluster, call, set, stale};
use crate::support::{Certs, Dialler, connect, promptly, until};

/// Sends bytes on a route, closes that side, and returns all that comes back.
pub(super) async fn exchange(server: &Server, route: Route, via: &Via, bytes: &[u8]) -> Decoder {
    let (mut answer, mut decoder) = (Vec::new(), Decoder::default());
    let mut io = connect(server, route, via).await.unwrap();
    let exchanged = async {
        io.write_all(bytes).await?;
        io.shutdown().await?;
        io.read_to_end(&mut answer).await
    };
    let _refused = promptly("an answer", exchanged).await;
    decoder.push(&answer);
    decoder
}

/// True if the server answers on Raft's route.
pub(crate) async fn answers_raft(server: &Server, via: &Via) -> bool {
    let mut bytes = Vec::new();
    let request = VoteRequest { header: Header::new("stranger", "127.0.0.1:1"), term: 9, ..VoteRequest::default() };
    Request::PreVote(request).encode(&mut bytes).unwrap();
    exchange(server, Route::Raft, via, &bytes).await.value::<String>().unwrap() == Some(String::new())
}

/// Saves (0) or restores (1) a snapshot.
async fn snapshot(server: &Server, op: u8, file: &[u8]) -> Bytes {
    let request = to_vec(&json!({"Datacenter": "dc1", "Op": op})).unwrap();
    let mut answer = exchange(server, Route::Snapshot, &Via::Plain, &[&request, file].concat()).await;
    assert_eq!(answer.value::<SnapshotResponse>().unwrap().unwrap().error.to_string(), "");
    answer.raw(usize::MAX)
}

#[tokio::test]
async fn a_large_value_is_chunked_and_reaches_every_store() {
    let cluster = Cluster::start(3, |_| ()).await;
    let [leader, one, two] = cluster.roles().await;
    let value = "x".repeat(1_200_000);
    set(cluster.server(one), "large", &value).await;
    cluster.settled().await;
    assert!(stale(cluster.server(two), "large").await == value);
    let log = cluster.raft(leader).entries(0..1000).await.unwrap();
    assert_eq!(log.iter().filter(|entry| !entry.extensions.is_empty()).count(), 3);
}

#[tokio::test]
async fn a_snapshot_is_saved_and_restored_through_a_follower() {
    let cluster = Cluster::start(3, |_| ()).await;
    let [leader, one, two] = cluster.roles().await;
    set(cluster.server(one), "k", "saved").await;
    set(cluster.server(two), "other", "saved").await;
    let file = snapshot(cluster.server(one), 0, &[]).await;
    assert_eq!(proconsul_server::internal::read_snapshot(&file[..]).unwrap().0.configuration.servers.unwrap().len(), 3);
    set(cluster.server(leader), "k", "later").await;
    snapshot(cluster.server(two), 1, &file).await;
    set(cluster.server(one), "after", "restore").await;
    cluster.settled().await;
    for server in cluster.running() {
        assert_eq!([stale(server, "k").await, stale(server, "after").await], ["saved", "restore"]);
    }
}

#[tokio::test]
async fn the_server_whose_store_differs_is_named() {
    let mut cluster = Cluster::start(2, |setup| setup.cluster.trailing_logs = 0).await;
    let leader = cluster.leader().await;
    let proxy = json!({"Service": "p", "Kind": "connect-proxy", "Port": 1, "Proxy": {"DestinationServiceName": "web"}});
    let registration = json!({"Node": "n", "Address": "127.0.0.2", "Service": proxy, "Check": {"Name": "c"}});
    call(cluster.server(leader), "Catalog.Register", registration).await.unwrap();
    cluster.settled().await;
    // The third store is made of a snapshot, the others of the log.
    cluster.raft(leader).snapshot().await.unwrap();
    until("compaction", async || cluster.raft(leader).entries(1..2).await.unwrap().is_empty()).await;
    let third = cluster.add(|_| ()).await;
    cluster.settled().await;
    assert!(cluster.raft(third).progress().snapshot.index > 0);
    assert_eq!(cluster.server(leader).differing_stores().await, Some(Vec::new()));

    let store = cluster.server(third).store();
    let dir_ent = DirEntry { key: "stray".into(), ..DirEntry::default() };
    let stray = Entry::Kvs(Box::new(KvsRequest { op: KvOp::Set, dir_ent, ..KvsRequest::default() }));
    let now = store.snapshot();
    store.replace(Snapshot { index: now.index, tables: now.apply(now.index, &stray).0 });
    assert_eq!(cluster.server(leader).differing_stores().await, Some(vec!["s2".to_owned()]));
}

#[tokio::test]
async fn a_leader_that_stops_hands_over_and_its_successor_runs_the_leader_tasks() {
    let mut cluster = Cluster::start(3, |setup| {
        setup.config.session_ttl_min = Duration::from_secs(1);
        setup.config.node_meta.insert("rack".into(), setup.config.node_name.clone());
    })
    .await;
    let [leader, one, _] = cluster.roles().await;
    let has_racks = async || {
        let listed = call(cluster.server(one), "Catalog.ListNodes", json!({})).await.unwrap();
        (0..3).all(|number| listed["Nodes"][number]["Meta"]["rack"] == format!("s{number}"))
    };
    until("every server's own metadata in the catalog", has_racks).await;
    let session = json!({"Op": "create", "Session": {"Node": format!("s{one}"), "TTL": "1s"}});
    call(cluster.server(one), "Session.Apply", session).await.unwrap();
    let (old, term) = (cluster.raft(leader).clone(), cluster.raft(leader).view().term);
    cluster.stop(leader).await;
    assert!(old.view().term > term, "it saw its successor's election");
    let sessions = async || call(cluster.server(one), "Session.List", json!({})).await.unwrap()["Sessions"].take();
    until("the session to expire", async || sessions().await[0].is_null()).await;
}

#[tokio::test]
async fn writes_wait_for_the_next_leader() {
    let cluster = Cluster::start(3, |_| ()).await;
    let writes = async |number| {
        for count in 0..60 {
            set(cluster.server(number), "k", &count.to_string()).await;
        }
    };
    let transfers = async {
        for _ in 0..4 {
            cluster.raft(cluster.leader().await).transfer(None).await.unwrap();
        }
    };
    tokio::join!(writes(0), writes(1), writes(2), transfers);
    cluster.settled().await;
    let log = cluster.raft(0).entries(0..1000).await.unwrap();
    assert_eq!(log.iter().filter(|entry| matches!(Entry::decode(&entry.data), Ok(Entry::Kvs(_)))).count(), 180);
}

#[tokio::test]
async fn a_server_that_has_left_passes_calls_on_until_it_stops() {
    let cluster = Cluster::start(3, |_| ()).await;
    let [leader, left, _] = cluster.roles().await;
    cluster.server(left).leave().await;
    until("it to forget the leader", async || cluster.raft(left).view().leader.is_none()).await;
    set(cluster.server(left), "k", "v").await;
    assert_eq!(stale(cluster.server(leader), "k").await, "v");
}

#[tokio::test]
async fn raft_runs_in_tls_and_for_servers_only() {
    let certs = Certs::new();
    let cluster = Cluster::start(2, |setup| setup.config.tls = certs.strict("server")).await;
    for (name, is_served) in [("server", true), ("client", false)] {
        let dialler = Dialler::new(certs.strict(name));
        for via in [dialler.type_byte(), dialler.native("consul/raft")] {
            assert_eq!(answers_raft(cluster.server(0), &via).await, is_served, "{name}");
        }
    }
    assert!(!answers_raft(cluster.server(0), &Via::Plain).await);
}

#[tokio::test]
async fn an_entry_of_an_unknown_type_stops_the_server() {
    let cluster = Cluster::start(1, |_| ()).await;
    assert!(cluster.raft(0).propose(Bytes::from_static(&[99, 0xc0]), Bytes::new()).await.is_err());
    assert!(promptly("the failure", cluster.server(0).failed()).await.contains("unknown type 99"));
}
