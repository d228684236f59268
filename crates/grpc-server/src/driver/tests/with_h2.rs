//! Differential tests: the h2 crate is a strict client that shares no code with the server.
use h2::{
    Reason, RecvStream, SendStream,
    client::{Builder, ResponseFuture, SendRequest},
};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};

use super::*;

struct Pair {
    client: SendRequest<Bytes>,
    connection: Arc<Connection>,
    probe: Arc<Probe>,
    served: JoinHandle<Result<(), ConnectionError>>,
}

impl Pair {
    /// Connects a client with these settings, over a pipe that holds `pipe_bytes`.
    async fn new(builder: &Builder, pipe_bytes: usize) -> Self {
        let ((connection, surface, probe), (here, there)) = (server(), tokio::io::duplex(pipe_bytes));
        let served = tokio::spawn(Arc::clone(&connection).run(surface, there, || true));
        let (client, task) = builder.handshake(here).await.expect("a handshake");
        tokio::spawn(task);
        Self { client, connection, probe, served }
    }

    async fn open(&self, method: &str, metadata: &[(&str, &str)]) -> (ResponseFuture, SendStream<Bytes>) {
        let request = Request::post(format!("http://x/t.T/{method}")).header("content-type", "application/grpc");
        let request = metadata.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let mut client = self.client.clone().ready().await.expect("an open connection");
        client.send_request(request.body(()).expect("a request"), false).expect("a stream")
    }

    async fn call(&self, method: &str, metadata: &[(&str, &str)], request: Bytes) -> ResponseFuture {
        let (response, mut sender) = self.open(method, metadata).await;
        sender.send_data(request, true).expect("an open stream");
        response
    }
}

/// Reads a body to its end, and returns it with its `grpc-status`.
async fn read_all(mut body: RecvStream) -> Result<(Bytes, Option<HeaderValue>), h2::Error> {
    let mut all = Vec::new();
    while let Some(data) = body.data().await.transpose()? {
        body.flow_control().release_capacity(data.len())?;
        all.extend_from_slice(&data);
    }
    Ok((all.into(), body.trailers().await?.and_then(|mut trailers| trailers.remove("grpc-status"))))
}

async fn outcome(response: ResponseFuture) -> Result<(Bytes, Option<HeaderValue>), h2::Error> {
    let reading = async { read_all(response.await?.into_body()).await };
    timeout(Duration::from_secs(20), reading).await.expect("the call makes progress")
}

fn status(code: &'static str) -> Option<HeaderValue> {
    Some(HeaderValue::from_static(code))
}

/// Waits until every task is idle. The clock is paused, so that takes no time.
async fn settle() {
    sleep(Duration::from_millis(5)).await;
}

#[tokio::test(start_paused = true)]
async fn concurrent_calls_of_any_size_return_their_own_bytes_under_any_windows() {
    for (window, table, pipe_bytes) in [(65_535, 4096, 1 << 20), (300, 0, 1 << 20), (1 << 20, 100, 61)] {
        let pair = Pair::new(Builder::new().initial_window_size(window).header_table_size(table), pipe_bytes).await;
        let mut calls = Vec::new();
        for (number, size) in [0, 1, 4091, 4092, 16_379, 16_380, 70_000].into_iter().enumerate() {
            for method in ["Unary", "Echo"] {
                let request = message(&(0..size).map(|at| (at * (number + 1)) as u8).collect::<Vec<_>>());
                calls.push((tokio::spawn(outcome(pair.call(method, &[], request.clone()).await)), request));
            }
        }
        for (call, request) in calls {
            assert!(call.await.expect("no panic").expect("a response") == (request, status("0")), "window {window}");
        }
        assert_eq!((pair.connection.counts(), pair.connection.calls().len()), ((14, 0), 0));
        drop(pair.client);
        assert!(matches!(pair.served.await, Ok(Ok(()))));
    }
}

#[tokio::test(start_paused = true)]
async fn metadata_survives_huffman_coding_eviction_and_continuation_frames() {
    let pair = Pair::new(&Builder::new(), 1 << 20).await;
    let printable: String = ('!'..='~').collect();
    for number in 0..200 {
        let (name, repeats) = (format!("x-{}", number % 7), if number % 50 == 49 { 500 } else { number % 5 });
        let value = format!("{}{}", number % 40, printable.repeat(repeats));
        let metadata = [(name.as_str(), value.as_str()), ("x-constant", "same")];
        let response = pair.call("Unary", &metadata, message(b"")).await.await.expect("a response");
        assert!(metadata.iter().all(|(name, value)| response.headers()[*name] == *value), "call {number}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_carries_more_than_all_windows_beside_a_call_that_does_not_read() {
    let pair = Pair::new(&Builder::new(), 1 << 16).await;
    let (_deaf, mut unread) = pair.open("Deaf", &[]).await;
    unread.send_data(vec![0; 2 << 20].into(), false).expect("an open stream");
    let request: Bytes = message(&[9; 9995]).repeat(1000).into();
    let echoed = outcome(pair.call("Echo", &[], request.clone()).await).await.expect("a response");
    assert!(echoed == (request, status("0")));
    unread.reserve_capacity(1);
    assert_eq!(unread.capacity(), 0, "the call that does not read holds back its client");
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_call_is_dropped_and_a_panic_resets_its_stream_alone() {
    let pair = Pair::new(&Builder::new(), 1 << 16).await;
    let feed = pair.call("Feed", &[], message(b"")).await.await.expect("a response");
    assert!(matches!(pair.connection.calls()[..], [call] if call.streams));
    let panicked = outcome(pair.call("Panic", &[], message(b"")).await).await;
    assert_eq!(panicked.expect_err("a reset").reason(), Some(Reason::INTERNAL_ERROR));
    assert!(!pair.probe.feeds.lock()[0].is_closed());
    drop(feed);
    settle().await;
    assert!(pair.probe.feeds.lock()[0].is_closed() && pair.connection.calls().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_refusal_reaches_a_client_that_is_still_sending() {
    let pair = Pair::new(&Builder::new(), 1 << 16).await;
    let (response, _sender) = pair.open("Unknown", &[]).await;
    assert_eq!(response.await.expect("a response").headers()["grpc-status"], "12");
    assert_eq!(pair.connection.counts(), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_at_its_deadline_and_an_idle_connection_outlives_many_keepalive_pings() {
    let pair = Pair::new(&Builder::new(), 1 << 16).await;
    let late = outcome(pair.call("Feed", &[("grpc-timeout", "10S")], message(b"")).await).await;
    assert_eq!(late.expect("a status"), (Bytes::new(), status("4")));
    sleep(Duration::from_secs(600)).await;
    assert_eq!(outcome(pair.call("Unary", &[], message(b"a")).await).await.expect("a response").0, message(b"a"));
}

#[tokio::test(start_paused = true)]
async fn a_graceful_stop_ends_streams_and_waits_for_unary_calls() {
    let pair = Pair::new(&Builder::new(), 1 << 16).await;
    let feed = pair.call("Feed", &[], message(b"")).await;
    let (unary, mut request) = pair.open("Unary", &[]).await;
    settle().await;
    pair.connection.stop(Stop::Drain);
    assert_eq!(outcome(feed).await.expect("a status").1, status("14"));
    settle().await;
    assert!(!pair.served.is_finished());
    request.send_data(message(b"late"), true).expect("an open stream");
    assert_eq!(outcome(unary).await.expect("a response"), (message(b"late"), status("0")));
    assert!(matches!(pair.served.await, Ok(Ok(()))));
}

#[tokio::test(start_paused = true)]
async fn an_immediate_stop_drops_all_calls() {
    let pair = Pair::new(&Builder::new(), 1 << 16).await;
    let _feed = pair.call("Feed", &[], message(b"")).await.await.expect("a response");
    pair.connection.stop(Stop::Now);
    assert!(matches!(pair.served.await, Ok(Err(ConnectionError::Stopped))));
    assert!(pair.probe.feeds.lock()[0].is_closed() && pair.connection.calls().is_empty());
}
