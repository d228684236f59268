use proconsul_services::{
    Log,
    blocking::{ParkedQueries, QueryTimes},
};
use proconsul_state::{Entry, Store};
use proconsul_structs::{
    kvs::{DirEntry, KvOp, KvsRequest},
    snapshot::SnapshotOp,
};
use tokio::io::{DuplexStream, duplex};

use super::{answer::GoRune, request::*, *};
use crate::sole_log::SoleLog;

/// Serves a store that is larger than the buffers between it and a client that reads nothing.
fn snapshots() -> Arc<Snapshots> {
    let store = Arc::new(Store::new());
    let parked_queries = ParkedQueries::new(Arc::clone(&store), QueryTimes::default());
    let log = Arc::new(SoleLog::new(Arc::clone(&store), GoStr::default()));
    let context =
        Arc::new(Context::new("dc1".into(), store, parked_queries, Arc::clone(&log) as _, Arc::clone(&log) as _));
    let mut noise = 1_u64; // incompressible
    for key in 0..8 {
        let value: Vec<u8> = (0..250_000)
            .map(|_| {
                noise = noise.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                (noise >> 56) as u8
            })
            .collect();
        let dir_ent =
            DirEntry { key: format!("k{key}").as_str().into(), value: Some(value.into()), ..DirEntry::default() };
        log.append(Entry::Kvs(Box::new(KvsRequest { op: KvOp::Set, dir_ent, ..KvsRequest::default() })));
    }
    Arc::new(Snapshots::new(context, log, "id".to_owned(), None))
}

/// Requests a snapshot without reading the answer.
async fn save(snapshots: &Arc<Snapshots>) -> DuplexStream {
    let (mut here, there) = duplex(1024);
    let snapshots = Arc::clone(snapshots);
    tokio::spawn(async move { snapshots.serve(there, |_| {}).await });
    here.write_all(b"\x82\xaaDatacenter\xa3dc1\xa2Op\x00").await.expect("written");
    here
}

#[tokio::test]
async fn clients_that_take_their_snapshots_slowly_keep_nobody_from_theirs() {
    let snapshots = snapshots();
    let mut slow = Vec::new();
    for _ in 0..2 * SNAPSHOTS_AT_ONCE {
        let mut client = save(&snapshots).await;
        client.read_u8().await.expect("its answer begins");
        slow.push(client);
    }
    let mut file = Vec::new();
    let mut quick = save(&snapshots).await;
    let read = timeout(Duration::from_secs(20), quick.read_to_end(&mut file));
    assert!(read.await.expect("a turn").expect("a snapshot") > 2_000_000);
}

#[test]
fn a_request_may_come_in_pieces_with_a_snapshot_behind_it() {
    let bytes = b"\x82\xaaDatacenter\xa3dc1\xa2Op\x01\xde\xad";
    for cut in 1..bytes.len() - 2 {
        let mut buffer = RequestBuffer::default();
        assert!(buffer.feed(&bytes[..cut]).expect("so far it is fine").is_none());
        let (request, rest) = buffer.feed(&bytes[cut..]).expect("it is one").expect("it is whole");
        assert_eq!((&*request.datacenter, request.op), (&b"dc1"[..], SnapshotOp::RESTORE));
        assert_eq!(rest, b"\xde\xad");
    }
}

#[test]
fn a_request_has_a_bound() {
    let mut long = b"\x81\xa5Token\xda\xff\xff".to_vec();
    long.resize(REQUEST_BYTES_MAX + 1, b'x');
    assert!(RequestBuffer::default().feed(&long).is_err());
    assert!(RequestBuffer::default().feed(b"\xc1").is_err());
    assert!(RequestBuffer::default().feed(b"GET / HTTP/1.1\r\n\r\n").is_err(), "a number is no request");
}

#[test]
fn an_unknown_operation_is_shown_as_go_shows_it() {
    let shown = |op| GoRune(op).to_string();
    assert_eq!(shown(2), r"'\x02'");
    assert_eq!([shown(9), shown(11)], [r"'\t'", r"'\v'"]);
    assert_eq!([shown(34), shown(39), shown(92)], [r#"'"'"#, r"'\''", r"'\\'"]);
    assert_eq!(shown(65), "'A'");
    assert_eq!(shown(-1), "'\u{fffd}'");
}
