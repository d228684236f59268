//! Bounds on the time and memory of a peer. The clock is paused: it moves on whenever every task waits.

use std::time::Duration;

use super::support::{Behavior, Running, status, to_the_end};
use proconsul_admin::{
    ANSWER_TIME_MAX, BODY_TIME_MAX, CONNECTIONS_MAX, DRAIN_TIME_MAX, EXPLAIN_TIME_MAX, HEADER_BYTES_MAX,
    HEADER_TIME_MAX, HEADERS_MAX, Listen, PROXY_REPORTS_MAX, SNAPSHOT_INTERVAL, SUBSCRIBERS_MAX, TOKEN_HEADER,
    WRITE_TIME_MAX,
    client::{Client, ClientError, QUESTION_TIME_MAX},
};
use proconsul_testkit::ReservedPort;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{self, Instant, sleep},
};

/// Tolerance for a clock that other tasks have moved a little further.
const SLACK: Duration = Duration::from_millis(200);

async fn running() -> Running {
    Running::tcp(Behavior::default()).await
}

async fn send(running: &Running, text: &str) -> TcpStream {
    let mut io = running.connect().await;
    io.write_all(text.as_bytes()).await.expect("written");
    io
}

#[tokio::test(start_paused = true)]
async fn a_silent_peer_is_not_waited_for() {
    let running = running().await;
    let start = Instant::now();
    assert_eq!(to_the_end(&mut running.connect().await).await, "");
    assert!((HEADER_TIME_MAX..HEADER_TIME_MAX + SLACK).contains(&start.elapsed()), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_head_that_drips_in_has_the_same_time() {
    let running = running().await;
    let start = Instant::now();
    let mut io = running.connect().await;
    let (mut read, mut write) = io.split();
    let drip = async {
        while write.write_all(b"G").await.is_ok() {
            sleep(HEADER_TIME_MAX / 8).await;
        }
    };
    let mut got = Vec::new();
    tokio::select! {
        () = drip => {}
        _closed = read.read_to_end(&mut got) => {}
    }
    assert!(start.elapsed() < HEADER_TIME_MAX + SLACK, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_connection_at_rest_ends() {
    let running = running().await;
    let mut io = send(&running, &format!("GET /healthz HTTP/1.1\r\nHost: {}\r\n\r\n", running.port())).await;
    let start = Instant::now();
    let got = to_the_end(&mut io).await;
    assert_eq!(status(&got), 200);
    assert!(start.elapsed() < HEADER_TIME_MAX + SLACK, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_body_that_does_not_come_is_not_waited_for() {
    let running = running().await;
    let token = running.token.reveal();
    let head = running.request("POST /v1/conns/1/kill", &format!("{TOKEN_HEADER}: {token}\r\nContent-Length: 5\r\n"));
    let start = Instant::now();
    let answer = to_the_end(&mut send(&running, &head).await).await;
    assert_eq!(status(&answer), 408);
    assert!(start.elapsed() < BODY_TIME_MAX + SLACK, "{:?}", start.elapsed());
    assert!(running.killed.lock().expect("no panic").is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_server_that_does_not_answer_is_not_waited_for() {
    let running = Running::tcp(Behavior { streams_hang: true, ..Behavior::default() }).await;
    let start = Instant::now();
    assert_eq!(running.status("GET /v1/streams", "").await, 503);
    assert!(start.elapsed() < ANSWER_TIME_MAX + SLACK, "{:?}", start.elapsed());
}

/// Requests the report about a proxy, and moves the clock by `takes` while the report is made. A paused clock does not move by itself
/// while a blocking thread works.
async fn report_that_takes(takes: Duration) -> Result<u64, ClientError> {
    let behavior = Behavior::default();
    let running = Running::tcp(behavior.clone()).await;
    let client = Client::new(running.address.clone()).with_token(running.token.clone());
    let request = tokio::spawn(async move { client.get("/v1/proxies/7").await });
    behavior.report.have_started(1).await;
    time::pause();
    time::advance(takes).await;
    time::resume();
    sleep(SLACK).await; // the time limits that have passed take effect
    if takes < EXPLAIN_TIME_MAX {
        behavior.report.released.send_replace(true);
    }
    let answer = request.await;
    behavior.report.released.send_replace(true);
    answer.expect("no panic")
}

#[tokio::test]
async fn the_report_about_a_proxy_has_a_longer_time_limit_than_other_answers() {
    assert_eq!(report_that_takes(ANSWER_TIME_MAX.max(QUESTION_TIME_MAX)).await.expect("a report"), 7);
    let late = report_that_takes(EXPLAIN_TIME_MAX).await;
    assert!(matches!(late, Err(ClientError::Refused { status: 503, .. })), "{late:?}");
}

#[tokio::test]
async fn reports_about_proxies_count_towards_their_bound_after_their_clients_have_left() {
    let behavior = Behavior::default();
    let running = Running::tcp(behavior.clone()).await;
    let request = || {
        let client = Client::new(running.address.clone()).with_token(running.token.clone());
        tokio::spawn(async move { client.get::<u64>("/v1/proxies/7").await })
    };
    for count in 1..=PROXY_REPORTS_MAX {
        let leaving = request();
        behavior.report.have_started(count).await;
        leaving.abort();
    }
    let mut requested = behavior.report.requested.subscribe();
    let waiting = request();
    requested.changed().await.expect("a sender");
    // Blocking tasks start in their order. Without the bound, the report would start before this one.
    tokio::task::spawn_blocking(|| ()).await.expect("no panic");
    assert_eq!(running.status("GET /healthz", "").await, 200);
    let started = *behavior.report.started.borrow();
    behavior.report.released.send_replace(true);
    assert_eq!(started, PROXY_REPORTS_MAX);
    assert_eq!(waiting.await.expect("no panic").expect("a report"), 7);
}

#[tokio::test]
async fn a_head_is_bounded_in_bytes_and_in_lines() {
    let running = running().await;
    assert_eq!(running.status(&format!("GET /healthz?{}", "x".repeat(8_000)), "").await, 200);
    let long = "x".repeat(HEADER_BYTES_MAX);
    assert!((400..500).contains(&running.status("GET /", &format!("Long: {long}\r\n")).await));
    assert!((400..500).contains(&running.status(&format!("GET /{long}"), "").await));
    assert!((400..500).contains(&running.status("GET /", &"A: b\r\n".repeat(HEADERS_MAX)).await));
    // A head without an end is not buffered for ever, either.
    let mut io = running.connect().await;
    let mut sent = 0;
    while sent < 64 * HEADER_BYTES_MAX && io.write_all(&[b'x'; 1024]).await.is_ok() {
        sent += 1024;
        tokio::task::yield_now().await;
    }
    let answer = to_the_end(&mut io).await;
    assert!(matches!(status(&answer), 0 | 400..500), "{answer}");
}

#[tokio::test]
async fn a_subscriber_beyond_the_bound_is_refused_and_others_are_served() {
    let running = running().await;
    let mut watching = Vec::new();
    for _ in 0..SUBSCRIBERS_MAX {
        let mut io = send(&running, &running.request("GET /events", "")).await;
        let mut first = [0; 12];
        io.read_exact(&mut first).await.expect("an answer");
        assert_eq!(&first, b"HTTP/1.1 200");
        watching.push(io);
    }
    assert_eq!(running.status("GET /events", "").await, 503);
    assert_eq!(running.status("GET /healthz", "").await, 200);
    drop(watching);
    // A subscriber's place is free again when the server sees that the peer has gone, which takes an event at most.
    while running.events_are_refused().await {}
}

#[tokio::test(start_paused = true)]
async fn connections_beyond_the_bound_wait_until_another_ends() {
    let running = running().await;
    let mut silent = Vec::new();
    for _ in 0..CONNECTIONS_MAX {
        silent.push(running.connect().await);
    }
    let start = Instant::now();
    let answer = running.status("GET /healthz", "").await;
    assert_eq!(answer, 200);
    assert!(start.elapsed() >= HEADER_TIME_MAX - SLACK, "it waited for a place: {:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_watcher_that_does_not_read_is_dropped() {
    let running = Running::tcp(Behavior { conns: 200, name_bytes: 128, ..Behavior::default() }).await;
    let mut io = send(&running, &running.request("GET /events", "")).await;
    // Its buffers and ours fill up; then its time runs.
    sleep(2_000 * SNAPSHOT_INTERVAL + WRITE_TIME_MAX).await;
    let start = Instant::now();
    let got = to_the_end(&mut io).await;
    assert!(got.len() > 10_000 && !got.ends_with("0\r\n\r\n"), "cut off, after {} bytes", got.len());
    assert!(start.elapsed() < SNAPSHOT_INTERVAL, "it had ended before: {:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_stop_waits_for_answers_in_hand_and_not_for_ever() {
    let reserved = ReservedPort::new();
    let listen = Listen::Loopback(reserved.address.port());
    let running = Running::at(listen, Behavior { streams_hang: true, ..Behavior::default() }).await;
    let mut hanging = send(&running, &running.request("GET /v1/streams", "")).await;
    let mut silent = running.connect().await;
    sleep(SNAPSHOT_INTERVAL).await;
    let (start, port) = (Instant::now(), running.port());
    running.stop().await;
    assert!(start.elapsed() <= DRAIN_TIME_MAX + SLACK, "{:?}", start.elapsed());
    assert_eq!(to_the_end(&mut hanging).await, "", "dropped");
    assert_eq!(to_the_end(&mut silent).await, "", "dropped");
    TcpStream::connect(port).await.expect_err("nobody listens any more");
}
