//! Pools of these members and members made of HashiCorp's serf and memberlist (`tests/interop/go/cmd/serfpeer`).
//!
//! `cargo xtask interop` builds that member, names its binary in `PROCONSUL_GO_SERFPEER` and runs these tests.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]
mod serfpeer;

use std::time::Duration;

use proconsul_gossip::{
    Config, Event, KeyOperation, Keyring, MemberChange, Pool, PoolOptions, QueryOptions, SerfConfig, Status, Tags,
};
use proconsul_testkit::{PATIENCE, ReservedPort, until};
use serde_json::json;
use serfpeer::GoMember;
use tokio::{sync::mpsc::Receiver, time::timeout};

/// A query collects responses until its time is up, so a test waits all of this. It has to be enough on a starved machine.
const QUERY_MILLIS: u64 = 10_000;

/// A member of ours with the intervals of the Go members.
async fn start(name: &str, keys: &[[u8; 32]]) -> (Pool, Receiver<Event>) {
    start_at(name, keys, 0).await
}

async fn start_at(name: &str, keys: &[[u8; 32]], port: u16) -> (Pool, Receiver<Event>) {
    let ms = Duration::from_millis;
    let memberlist = Config {
        gossip_interval: ms(20),
        probe_interval: ms(200),
        probe_timeout: ms(100),
        suspicion_mult: 2,
        push_pull_interval: ms(1000),
        stream_timeout: ms(2000),
        dead_node_reclaim: ms(1000),
        keyring: Keyring::new(keys).expect("keys of 32 bytes"),
        ..Config::lan()
    };
    let tags = Tags::from([("role".into(), "rust".into())]);
    let config = SerfConfig {
        broadcast_timeout: ms(1000),
        leave_propagate_delay: ms(100),
        reap_interval: ms(200),
        reconnect_interval: ms(200),
        ..SerfConfig::new(name, tags, memberlist)
    };
    let options = PoolOptions {
        bind: ([127, 0, 0, 1], port).into(),
        advertise: None,
        snapshot: None,
        rejoin_after_leave: false,
        label: "test",
    };
    Pool::start(config, options).await.expect("there is a free port")
}

async fn wait_for<T>(events: &mut Receiver<Event>, mut fits: impl FnMut(Event) -> Option<T>) -> T {
    let next = async {
        loop {
            if let Some(found) = fits(events.recv().await.expect("the member runs")) {
                return found;
            }
        }
    };
    timeout(PATIENCE, next).await.expect("the event comes")
}

async fn wait_for_member(events: &mut Receiver<Event>, change: MemberChange, name: &str) -> proconsul_gossip::Member {
    let fits = |event| match event {
        Event::Member(changed, member) if changed == change && *member.name == *name => Some(member),
        _ => None,
    };
    wait_for(events, fits).await
}

/// Runs a command of a Go member without holding up ours.
fn with_go<T>(work: impl FnOnce() -> T) -> T {
    tokio::task::block_in_place(work)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Go"]
async fn members_join_both_ways_and_see_tags_and_events_with_go_peers() {
    let mut go = GoMember::start("go", &["-tag", "role=go"]);
    let mut second = GoMember::start("second", &[]);
    let (ours, mut events) = start("rust", &[]).await;
    assert_eq!(ours.join(std::slice::from_ref(&go.address), false).await, Ok(1));
    assert_eq!(wait_for_member(&mut events, MemberChange::Joined, "go").await.tag("role"), "go");
    let joined = with_go(|| go.wait_for_member("member-join", "rust"));
    assert_eq!(joined["members"][0]["tags"], json!({ "role": "rust" }));
    assert_eq!(joined["members"][0]["delegate"], json!([2, 5, 4]));

    let address = ours.address().to_string();
    assert_eq!(with_go(|| second.run(json!({ "join": { "addresses": [address] } }))), 1);
    wait_for_member(&mut events, MemberChange::Joined, "second").await;
    with_go(|| go.wait_for_member("member-join", "second"));

    ours.set_tags(Tags::from([("role".into(), "new".into())])).expect("they are short");
    let updated = with_go(|| go.wait_for_member("member-update", "rust"));
    assert_eq!(updated["members"][0]["tags"]["role"], "new");

    ours.fire_event("ours", b"hello", false).expect("it is short");
    for member in [&mut go, &mut second] {
        let event = with_go(|| member.wait_for(|event| event["name"] == "ours"));
        assert_eq!(event["payload"], "aGVsbG8=");
    }
    with_go(|| second.run(json!({ "event": { "name": "theirs", "payload": "aGVsbG8=" } })));
    let payload = wait_for(&mut events, |event| match event {
        Event::User { name, payload, .. } if name == "theirs" => Some(payload),
        _ => None,
    });
    assert_eq!(payload.await, "hello");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Go"]
async fn queries_are_answered_both_ways_with_go_peers() {
    let mut go = GoMember::start("go", &["-tag", "role=go"]);
    let mut second = GoMember::start("second", &["-tag", "role=db"]);
    let (ours, mut events) = start("rust", &[]).await;
    ours.join(std::slice::from_ref(&go.address), false).await.expect("it listens");
    with_go(|| second.run(json!({ "join": { "addresses": [go.address] } })));
    wait_for_member(&mut events, MemberChange::Joined, "second").await;

    let options = QueryOptions {
        tags: Tags::from([("role".into(), "^(go|db)$".into())]),
        ack: true,
        relay_factor: 1,
        timeout: Some(Duration::from_millis(QUERY_MILLIS)),
        ..QueryOptions::default()
    };
    let mut answers = ours.ask("echo", b"loud", &options).await.expect("it is short");
    answers.acks.sort();
    assert_eq!(answers.acks, ["go", "second"]);
    let answered: Vec<_> = answers.answers.iter().map(|(from, payload)| (from.as_str(), &payload[..])).collect();
    assert_eq!(answered, [("go", &b"LOUD"[..]), ("second", b"LOUD")]);

    let responder = ours.clone();
    tokio::spawn(async move {
        while let Some(event) = events.recv().await {
            if let Event::Query(query) = event {
                responder.respond(&query, b"from rust").expect("it is in time");
            }
        }
    });
    let query = json!({ "query": {
        "name": "ask", "payload": "", "filter_nodes": ["rust"], "ack": true, "relay": 1, "timeout_ms": QUERY_MILLIS,
    } });
    let answer = with_go(|| go.run(query));
    assert_eq!(answer, json!({ "acks": ["rust"], "responses": { "rust": "ZnJvbSBydXN0" } }));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Go"]
async fn keys_rotate_whoever_asks_for_it_with_go_peers() {
    let [old, new] = [[1; 32], [2; 32]];
    let [old_text, new_text] =
        ["AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=", "AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI="];
    let mut go = GoMember::start("go", &["-key", old_text]);
    let (stranger, _events) = start("stranger", &[]).await;
    assert!(stranger.join(std::slice::from_ref(&go.address), false).await.is_err(), "it has no key");
    let (ours, _events) = start("rust", &[old]).await;
    ours.join(std::slice::from_ref(&go.address), false).await.expect("the keys fit");
    // Go answers a join before it adds the member, and a key operation asks only the members that it has.
    with_go(|| go.wait_for_member("member-join", "rust"));

    let installed = with_go(|| go.run(json!({ "keys": { "op": "install", "key": new_text } })));
    assert_eq!((&installed["responses"], &installed["errors"]), (&json!(2), &json!(0)), "{installed}");
    for (operation, key) in [(KeyOperation::Use, new), (KeyOperation::Remove, old)] {
        let summary = ours.change_keys(operation, &key, 0).await.expect("it is short");
        assert_eq!((summary.answers, summary.error()), (2, None), "{summary:?}");
    }
    let listed = with_go(|| go.run(json!({ "keys": { "op": "list", "key": "" } })));
    assert_eq!(listed["keys"], json!({ new_text: 2 }));
    assert_eq!(listed["primary_keys"], json!({ new_text: 2 }));
    ours.fire_event("still", b"", false).expect("it is short");
    with_go(|| go.wait_for(|event| event["name"] == "still"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Go"]
async fn a_leave_a_failure_and_a_return_are_told_apart_with_go_peers() {
    // Members bind TCP first and UDP on the same number, so the reservations keep the other tests off both.
    let reserved = [ReservedPort::new(), ReservedPort::new()];
    let [port, go_port] = reserved.each_ref().map(|port| port.address.port());
    let start_go = || GoMember::start("go", &["-port", &go_port.to_string()]);
    let mut go = start_go();
    let (first, _first_events) = start("first", &[]).await;
    let (second, mut events) = start_at("second", &[], port).await;
    for member in [&first, &second] {
        member.join(std::slice::from_ref(&go.address), false).await.expect("it listens");
    }
    with_go(|| go.wait_for_member("member-join", "second"));
    first.leave().await;
    with_go(|| go.wait_for_member("member-leave", "first"));
    wait_for_member(&mut events, MemberChange::Left, "first").await;

    second.shut_down();
    drop((second, events));
    with_go(|| go.wait_for_member("member-failed", "second"));
    let (again, mut events) = start_at("second", &[], port).await;
    again.join(std::slice::from_ref(&go.address), false).await.expect("it listens");
    with_go(|| go.wait_for_member("member-join", "second"));

    drop(go);
    wait_for_member(&mut events, MemberChange::Failed, "go").await;
    let _back = start_go();
    // The member that is there tries the failed one again by itself.
    wait_for_member(&mut events, MemberChange::Joined, "go").await;
    again.force_leave("first", true);
    assert!(again.member("first").is_none_or(|member| member.status != Status::Alive));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Go"]
async fn a_partition_heals_and_lost_packets_alone_are_none_with_go_peers() {
    let mut go = GoMember::start("go", &[]);
    let (ours, mut events) = start("rust", &[]).await;
    ours.join(std::slice::from_ref(&go.address), false).await.expect("it listens");
    with_go(|| go.wait_for_member("member-join", "rust"));

    with_go(|| go.run(json!({ "mute": { "drop": true } })));
    let is_lossy = async || ours.why("go").iter().any(|reason| reason.starts_with("UDP is lost, TCP is answered"));
    until("the cause is found", is_lossy).await;
    assert_eq!(ours.member("go").map(|member| member.status), Some(Status::Alive));

    with_go(|| go.run(json!({ "mute_all": { "drop": true } })));
    wait_for_member(&mut events, MemberChange::Failed, "go").await;
    with_go(|| go.wait_for_member("member-failed", "rust"));
    assert!(!ours.why("go").is_empty());
    with_go(|| go.run(json!({ "mute_all": { "drop": false } })));
    wait_for_member(&mut events, MemberChange::Joined, "go").await;
    with_go(|| go.wait_for_member("member-join", "rust"));
}
