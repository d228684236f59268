//! Streams that hold too much memory are ended; the others of their session go on.
use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use proconsul_netrpc::{
    client::Client,
    internal::{ConnectionExt as _, ResetCause, ServerExt as _, StreamReset, write_request_header},
    server::{BACKLOG_BYTES_STOP_SERVING, Connection as Served, HELD_BYTES_MAX, Limits},
};
use proconsul_testkit::{PATIENCE, report_time};
use proconsul_types::RequestSeq;
use proconsul_yamux::{Config, Connection, Control, Side, Stream};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, duplex},
    time::{Instant, timeout},
};

use crate::common::{connection, server, until};

const MIB: usize = 1024 * 1024;

struct Rig {
    control: Control,
    connection: Arc<Served>,
    resets: Arc<Mutex<Vec<StreamReset>>>,
}

/// Connects a client's session to a server that records its stream resets.
fn rig() -> Rig {
    // A call that waits for an unread reply must hang, and not be freed by this timeout.
    rig_with(Limits { write_timeout: 10 * PATIENCE, ..Limits::default() })
}

fn rig_with(limits: Limits) -> Rig {
    let resets = Arc::new(Mutex::new(Vec::new()));
    let noted = Arc::clone(&resets);
    let (server, _) = server(limits);
    let server = server.on_stream_reset(move |_, reset| noted.lock().push(*reset));
    let (here, there) = duplex(256 * 1024);
    let connection = connection();
    tokio::spawn(server.session(there, connection.clone()));
    let (control, _, driver) = Connection::new(here, Side::Client, Config::default());
    tokio::spawn(driver);
    Rig { control, connection, resets }
}

/// Requests an answer of `bytes` bytes on a new stream.
async fn ask(control: &Control, bytes: usize) -> Stream {
    let mut request = Vec::new();
    write_request_header(&mut request, "Test.Big", RequestSeq(1), None);
    request.push(0xce);
    request.extend_from_slice(&u32::try_from(bytes).expect("a u32").to_be_bytes());
    let mut stream = control.open().await.expect("a stream");
    stream.write_all(&request).await.expect("written");
    stream
}

async fn echo(control: &Control, text: &str) {
    let stream = control.open().await.expect("a stream");
    let mut client = Client::new(stream);
    let began = Instant::now();
    let answer =
        timeout(PATIENCE, client.call::<String>("Test.Echo", text)).await.expect("others go on").expect("a reply");
    report_time("a call beside them", began.elapsed(), Duration::from_secs(2));
    assert!(answer == text);
}

#[tokio::test]
async fn answers_that_callers_gave_up_are_dropped_and_hold_up_nobody() {
    let rig = rig();
    let mut given_up = Vec::new();
    for _ in 0..60 {
        let mut stream = ask(&rig.control, 4 * MIB).await;
        stream.shutdown().await.expect("finished"); // as Consul's pool does after a timeout
        given_up.push(stream);
        echo(&rig.control, "between them").await;
    }
    let kept = BACKLOG_BYTES_STOP_SERVING / (3 * MIB);
    until("all to be answered", || rig.resets.lock().len() >= 60 - kept).await;
    echo(&rig.control, "after them").await;
    let unread = rig.connection.describe().await.expect("it goes on").unsent_bytes;
    assert!(unread <= BACKLOG_BYTES_STOP_SERVING + 4 * MIB, "{unread}");
    let resets = rig.resets.lock();
    assert!(resets.iter().all(|reset| reset.cause == ResetCause::Unread && reset.bytes > 3 * MIB), "{resets:?}");
    assert!(resets.windows(2).all(|pair| pair[0].stream < pair[1].stream), "the longest unread first: {resets:?}");
}

#[tokio::test]
async fn small_calls_are_answered_between_the_large_answers_that_nobody_reads() {
    const ASKED: usize = 400;
    const SMALL: usize = 60;
    let rig = rig();
    // Go's client only finishes the streams that it gives up. A drop would reset them.
    let mut given_up = Vec::new();
    for _ in 0..ASKED {
        let mut stream = ask(&rig.control, 4 * MIB).await;
        stream.shutdown().await.expect("finished");
        given_up.push(stream);
    }
    // From here on, each further large answer has one reset that nobody read.
    until("the first reset", || !rig.resets.lock().is_empty()).await;
    let mut undisturbed = 0;
    for _ in 0..SMALL {
        let before = rig.resets.lock().len();
        echo(&rig.control, "between them").await;
        undisturbed += usize::from(rig.resets.lock().len() == before);
    }
    let resets = rig.resets.lock().len();
    assert!(resets < ASKED - BACKLOG_BYTES_STOP_SERVING / (4 * MIB) - 1, "all were made before: {resets}");
    assert!(undisturbed > SMALL / 3, "{undisturbed} of {SMALL} waited for no large answer");
}

#[tokio::test]
async fn answers_that_nobody_reads_make_room_for_the_next_after_a_while() {
    let rig = rig_with(Limits { write_timeout: Duration::from_millis(500), ..Limits::default() });
    let mut unread = Vec::new();
    for _ in 0..20 {
        unread.push(ask(&rig.control, 4 * MIB).await);
    }
    echo(&rig.control, "small calls go on at once").await;
    // There is no room left, or some was made already.
    while rig.resets.lock().is_empty()
        && rig.connection.describe().await.expect("it goes on").unsent_bytes < BACKLOG_BYTES_STOP_SERVING
    {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let mut next = ask(&rig.control, 4 * MIB).await;
    let mut got = vec![0; 4 * MIB];
    next.read_exact(&mut got).await.expect("an answer");
    assert!(!rig.resets.lock().is_empty());
}

#[tokio::test]
async fn large_answers_that_are_read_all_come_however_many_there_are() {
    let rig = rig();
    let mut reading = Vec::new();
    for _ in 0..40 {
        let mut client = Client::new(rig.control.open().await.expect("a stream"));
        reading.push(tokio::spawn(async move { client.call::<String>("Test.Big", &(4 * MIB)).await }));
    }
    for answer in reading {
        assert_eq!(answer.await.expect("no panic").expect("a whole answer").len(), 4 * MIB);
    }
    assert!(rig.resets.lock().is_empty(), "{:?}", rig.resets.lock());
}

#[tokio::test]
async fn two_hundred_large_requests_at_once_are_all_answered() {
    let rig = rig();
    let text = Arc::new("x".repeat(500_000));
    let mut calls = Vec::new();
    for _ in 0..200 {
        let (stream, text) = (rig.control.open().await.expect("a stream"), Arc::clone(&text));
        calls.push(tokio::spawn(async move { Client::new(stream).call::<String>("Test.Echo", &*text).await }));
    }
    for call in calls {
        assert!(call.await.expect("no panic").expect("a reply") == *text);
    }
    assert!(rig.resets.lock().is_empty());
}

#[tokio::test]
async fn requests_that_are_never_finished_are_refused_the_stillest_first() {
    const WINDOW: usize = 256 * 1024;
    let rig = rig();
    let mut begun = Vec::new();
    write_request_header(&mut begun, "Test.Echo", RequestSeq(7), None);
    begun.extend_from_slice(b"\xdb\x00\xf0\x00\x00"); // a text of 15 MiB
    begun.resize(WINDOW, b'x');
    let mut streams = Vec::new();
    for _ in 0..HELD_BYTES_MAX / WINDOW + 20 {
        let mut stream = rig.control.open().await.expect("a stream");
        stream.write_all(&begun).await.expect("written");
        stream.flush().await.expect("sent");
        streams.push(stream);
    }
    echo(&rig.control, "others go on").await;
    echo(&rig.control, &"large ones too".repeat(50_000)).await;
    let held = rig.connection.describe().await.expect("it goes on").held_bytes;
    assert!(held <= HELD_BYTES_MAX, "{held}");
    let refused = rig.resets.lock().len();
    assert!((20..40).contains(&refused), "{refused}");
    assert!(rig.resets.lock().iter().all(|reset| reset.cause == ResetCause::Unfinished));
    let mut answer = Vec::new();
    streams[0].read_to_end(&mut answer).await.expect("an answer and the end");
    assert!(String::from_utf8_lossy(&answer).contains("given up unfinished"), "{answer:?}");
}

#[tokio::test]
async fn calls_that_use_up_turns_and_replies_from_the_pool_all_arrive() {
    let rig = rig();
    let client = async || Client::new(rig.control.open().await.expect("a stream"));
    let spend = async |_| client().await.call::<u64>("Test.Spend", &()).await.expect("a reply");
    let list = async { client().await.call::<Vec<u64>>("Test.List", &200_000).await.expect("a reply") };
    let (mut turns, list) = tokio::join!(futures_util::future::join_all((0..100).map(spend)), list);
    turns.sort_unstable();
    assert!(turns.into_iter().eq(0..100) && list.into_iter().eq(0..200_000));
}
