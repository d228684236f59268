//! Bytes that no server would send end their connection, and harm nothing else.
use std::{fs, io::ErrorKind};

use bytes::Bytes;
use proconsul_raft::{
    Configuration, Entry, STALL_MAX,
    wire::{
        AppendEntriesRequest, AppendEntriesResponse, Header, InstallSnapshotResponse, MESSAGE_BYTES_MAX, Request,
        encode_reply,
    },
};
use tokio::{io::AsyncWriteExt, time::sleep};

use crate::{
    lab::{Lab, OURS, TICK, TIMEOUT, soon},
    link::{append, candidacy, commands, encoded, heartbeat, log, snapshot, voter},
    peer::Script,
};

type Cases = Vec<(&'static str, Vec<u8>)>;

/// Start of an AppendEntries whose id has 4 GiB.
const HUGE_STRING: &[u8] = b"\x00\x81\xa2ID\xdb\xff\xff\xff\xff";

/// Sends each case to a follower with `log(3)` on a connection of its own, while the leader's connection goes on.
async fn check(expected: ErrorKind, cases: Cases) {
    let mut lab = Lab::follower(log(3), 3).await;
    let ((mut leader, _), before) = (lab.dial(), (lab.raft.view(), lab.raft.progress(), lab.state()));
    for (name, bytes) in cases {
        let (mut link, served) = lab.dial();
        // The server may close the connection before it has read all bytes.
        let _ = soon(link.stream.write_all(&bytes)).await;
        link.stream.shutdown().await.unwrap();
        let error = soon(served).await.expect(name).expect_err(name);
        assert_eq!(error.kind(), expected, "{name}: {error}");
        sleep(TICK).await;
        assert_eq!((lab.raft.view(), lab.raft.progress(), lab.state()), before, "{name}");
        assert!(leader.call::<AppendEntriesResponse>(Request::AppendEntries(heartbeat(2))).await.success, "{name}");
    }
    assert_eq!(fs::read_dir(lab.directory.path().join("snapshots")).unwrap().count(), 0);
    lab.accept(append(2, (2, 3), commands(2, 4..=4), 4)).await;
    lab.restart().await.unwrap();
    assert_eq!((lab.entries().await, lab.raft.view().term), (log(4), 2));
}

/// Bytes of a request with the entries 4 and 5, after a change.
fn entries(change: impl FnOnce(&mut AppendEntriesRequest)) -> Vec<u8> {
    let mut request = append(2, (2, 3), commands(2, 4..=5), 5);
    change(&mut request);
    encoded(&Request::AppendEntries(request))
}

#[tokio::test(start_paused = true)]
async fn garbage_and_huge_messages() {
    let cases = vec![
        ("another protocol", b"GET / HTTP/1.1\r\n\r\n".to_vec()),
        ("no MessagePack", b"\x00\xc1".to_vec()),
        ("no map", b"\x01\xa3abc".to_vec()),
        ("nil", b"\x02\xc0".to_vec()),
        ("a field of another type", b"\x00\x81\xa4Term\xa1x".to_vec()),
        ("deep nesting", [&b"\x00\x81\xa1x"[..], &vec![0x91; 100_000], b"\xc0"].concat()),
        ("more than a message", [HUGE_STRING, &vec![0; MESSAGE_BYTES_MAX]].concat()),
    ];
    check(ErrorKind::InvalidData, cases).await;
}

#[tokio::test(start_paused = true)]
async fn messages_and_snapshots_that_are_cut_short() {
    let cases = vec![
        ("a type byte", vec![0]),
        ("entries", entries(|_| ()).split_last().unwrap().1.to_vec()),
        ("a huge string", HUGE_STRING.to_vec()),
        ("a huge list", b"\x00\x81\xa7Entries\xdd\xff\xff\xff\xff".to_vec()),
        ("a snapshot", snapshot(9, b"short", |it| it.size += 1)),
        ("an old snapshot", snapshot(2, b"short", |it| it.size += 1)),
        ("a huge snapshot", snapshot(9, &vec![b'x'; 3 << 19], |it| it.size = i64::MAX)),
    ];
    check(ErrorKind::UnexpectedEof, cases).await;
}

#[tokio::test(start_paused = true)]
async fn impossible_senders_terms_and_indexes() {
    let cases = vec![
        ("an old protocol", entries(|it| it.header.protocol_version = 2)),
        ("no id", entries(|it| it.header.id.clear())),
        ("the own id", entries(|it| (it.header.id, it.term) = (OURS.to_owned(), 3))),
        ("a second leader of the term", entries(|it| it.header = Header::new("b", "b"))),
        ("a gap before the entries", entries(|it| it.entries = commands(2, 5..=6))),
        ("a gap between them", entries(|it| it.entries[1].index = 7)),
        ("an index twice", entries(|it| it.entries[1].index = 4)),
        ("index 0", entries(|it| *it = append(2, (0, 0), commands(2, 0..=1), 0))),
        ("a falling term", entries(|it| it.entries[1].term = 1)),
        ("an entry of a later term than the leader's", entries(|it| it.entries[1].term = 3)),
        ("another committed entry", entries(|it| *it = append(2, (1, 1), commands(1, 2..=2), 2))),
        ("term 0", entries(|it| *it = heartbeat(0))),
        ("the last term", entries(|it| it.term = u64::MAX)),
        ("the last index", entries(|it| it.prev_log_entry = u64::MAX)),
        ("a vote in the last term", encoded(&Request::Vote(candidacy("a", u64::MAX, 3)))),
        ("a pre-vote with the last index", encoded(&Request::PreVote(candidacy("a", 3, u64::MAX)))),
        ("a snapshot at the last index", snapshot(u64::MAX, b"", |_| ())),
        ("a snapshot of a later term", snapshot(9, b"", |it| it.last_log_term = 3)),
        ("a snapshot of a term before the committed one", snapshot(9, b"", |it| it.last_log_term = 1)),
    ];
    check(ErrorKind::InvalidData, cases).await;
}

#[tokio::test(start_paused = true)]
async fn bad_configurations_and_snapshots() {
    let mut cases = vec![
        ("a negative size", snapshot(9, b"", |it| it.size = -1)),
        ("an unknown version", snapshot(9, b"", |it| it.snapshot_version = 2)),
        ("a configuration from after the snapshot", snapshot(9, b"", |it| it.configuration_index = 10)),
        ("content that the machine cannot read", snapshot(9, b"\xff\xfe", |_| ())),
    ];
    let of = |ids: &[&str]| Configuration { servers: ids.iter().copied().map(voter).collect() }.encode();
    let bad = [
        ("garbage", Bytes::from("?")),
        ("no bytes", Bytes::new()),
        ("no voter", of(&[])),
        ("no id", of(&[""])),
        ("an id twice", of(&["a", "a"])),
    ];
    for (name, data) in bad {
        cases.push((name, snapshot(9, b"", |it| it.configuration = data.clone())));
        cases.push((name, entries(|it| (it.entries[1].kind, it.entries[1].data) = (Entry::CONFIGURATION, data))));
    }
    check(ErrorKind::InvalidData, cases).await;
}

#[tokio::test(start_paused = true)]
async fn an_order_to_campaign_from_another_than_the_leader() {
    check(ErrorKind::Other, vec![("b", encoded(&Request::TimeoutNow(Header::new("b", "b"))))]).await;
}

#[tokio::test(start_paused = true)]
async fn a_sender_that_stalls_holds_nobody_up_and_is_closed() {
    let lab = Lab::follower(log(3), 3).await;
    let [mut in_message, mut in_snapshot, (mut leader, _)] = [(); 3].map(|()| lab.dial());
    in_message.0.send(HUGE_STRING).await;
    in_snapshot.0.send(&snapshot(8, b"short", |it| it.size += 1)).await;
    sleep(TICK).await;
    leader.send(&snapshot(9, b"whole", |_| ())).await;
    sleep(TICK).await;
    lab.accept(append(2, (2, 9), Vec::new(), 9)).await;
    assert_eq!(lab.state(), ["whole"]);
    assert!(leader.response::<InstallSnapshotResponse>().await.success);

    sleep(STALL_MAX + TICK).await;
    assert!(in_message.1.is_finished() && in_snapshot.1.is_finished());
    let response: AppendEntriesResponse = leader.call(Request::AppendEntries(heartbeat(2))).await;
    assert!(response.success, "an idle connection stays open");
}

#[tokio::test(start_paused = true)]
async fn bad_replies_acknowledge_nothing_and_depose_no_leader() {
    let reply = |error, id: &str, term, success| {
        let (mut bytes, header) = (Vec::new(), Header::new(id, id));
        let response = AppendEntriesResponse { header, term, success, last_log: u64::MAX, no_retry_backoff: true };
        encode_reply(&mut bytes, error, &response).map(|()| bytes).unwrap()
    };
    let cases = [
        ("garbage", vec![0xc1]),
        ("a huge text", b"\xdb\xff\xff\xff\xff".to_vec()),
        ("an error", reply("no room", "b", 3, true)),
        ("another server", reply("", "d", 3, true)),
        ("the last term", reply("", "b", u64::MAX, true)),
        ("the last index", reply("", "b", 3, false)),
    ];
    let lab = Lab::leader().await;
    for (name, bytes) in cases {
        lab.peers.get("b").script = Script::Reply(bytes);
        let index = lab.write(name).await;
        sleep(TIMEOUT).await;
        assert!(lab.raft.progress().followers.iter().any(|it| it.id == "b" && it.matched < index), "{name}");
        assert_eq!((lab.raft.leads(), lab.raft.view().term), (true, 3), "{name}");
        lab.script(&Script::Follow);
        lab.replicated_to("b").await;
    }
}
