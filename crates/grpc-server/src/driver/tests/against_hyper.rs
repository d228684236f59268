//! The server beside hyper's HTTP/2 server, with the same service and the same client (decision 0033).
use h2::client::{Builder, SendRequest};
use http::StatusCode;
use hyper::{server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use proptest::{collection::vec, prelude::*, sample::select};
use tokio::{io::DuplexStream, time::timeout};

use super::*;

/// The settings of a client, and the calls that it makes at the same time.
#[derive(Debug)]
struct Script {
    window: u32,
    header_table_bytes: u32,
    frame_bytes_max: u32,
    /// The capacity of the pipe in each direction. A small pipe splits frames across reads.
    pipe_bytes: usize,
    calls: Vec<Call>,
}

#[derive(Clone, Debug)]
struct Call {
    method: &'static str,
    /// Each name with a text and the number of its repetitions in the value.
    metadata: Vec<(&'static str, String, usize)>,
    message_bytes: usize,
    /// Size of the pieces in which the client sends the message.
    piece_bytes: usize,
    /// The client resets the stream when it has the response's head.
    cancels: bool,
}

/// What a client receives for one call.
#[derive(Debug, PartialEq)]
struct ReceivedResponse {
    status: StatusCode,
    headers: HeaderMap,
    body: Vec<u8>,
    trailers: Option<HeaderMap>,
}

fn call() -> impl Strategy<Value = Call> {
    let repetitions = prop_oneof![20 => 0..3_usize, 1 => Just(1500)];
    let metadata = vec((select(vec!["x-a", "x-b", "x-consul-token", "user-agent"]), "[!-~]{1,20}", repetitions), 0..4);
    let message_bytes = prop_oneof![0..100_usize, 16_370..16_390_usize, 0..80_000_usize];
    (select(vec!["Unary", "Echo"]), metadata, message_bytes, 1000..30_000_usize, prop::bool::weighted(0.15)).prop_map(
        |(method, metadata, message_bytes, piece_bytes, cancels)| Call {
            method,
            metadata,
            message_bytes,
            piece_bytes,
            cancels,
        },
    )
}

fn script() -> impl Strategy<Value = Script> {
    let window = prop_oneof![1000..20_000_u32, Just(65_535), Just(1 << 20)];
    let pipe_bytes = prop_oneof![200..2000_usize, Just(1 << 20)];
    (window, select(vec![0, 100, 4096]), 16_384..100_000_u32, pipe_bytes, vec(call(), 1..6)).prop_map(
        |(window, header_table_bytes, frame_bytes_max, pipe_bytes, calls)| Script {
            window,
            header_table_bytes,
            frame_bytes_max,
            pipe_bytes,
            calls,
        },
    )
}

fn proconsul(io: DuplexStream) {
    let (connection, surface, _) = server();
    tokio::spawn(connection.run(surface, io, || true));
}

fn hyper(io: DuplexStream) {
    let service = service_fn(|request: Request<_>| TestService(Arc::default()).call(request.map(Body::new)));
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder.auto_date_header(false).max_header_list_size(crate::HEADER_LIST_BYTES_MAX);
    tokio::spawn(builder.serve_connection(TokioIo::new(io), service));
}

async fn make_call(client: SendRequest<Bytes>, call: Call) -> Result<ReceivedResponse, h2::Error> {
    let mut request = Request::post(format!("http://x/t.T/{}", call.method)).header("content-type", "application/grpc");
    for (name, text, repetitions) in &call.metadata {
        request = request.header(*name, text.repeat(*repetitions));
    }
    let (response, mut sender) = client.ready().await?.send_request(request.body(()).expect("a request"), false)?;
    let pattern: Vec<u8> = (0..251).map(|at| (at + call.piece_bytes) as u8).collect();
    let message = message(&pattern.repeat(call.message_bytes / pattern.len() + 1)[..call.message_bytes]);
    for piece in message.chunks(call.piece_bytes) {
        sender.send_data(message.slice_ref(piece), false)?;
    }
    sender.send_data(Bytes::new(), true)?;
    let (head, mut stream) = response.await?.into_parts();
    let mut outcome = ReceivedResponse { status: head.status, headers: head.headers, body: Vec::new(), trailers: None };
    if call.cancels {
        sender.send_reset(h2::Reason::CANCEL);
        return Ok(outcome);
    }
    while let Some(data) = stream.data().await.transpose()? {
        stream.flow_control().release_capacity(data.len())?;
        outcome.body.extend_from_slice(&data);
    }
    outcome.trailers = stream.trailers().await?;
    Ok(outcome)
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn run(script: &Script, serve: fn(DuplexStream)) -> Vec<ReceivedResponse> {
    let (here, there) = tokio::io::duplex(script.pipe_bytes);
    serve(there);
    let mut builder = Builder::new();
    builder.initial_window_size(script.window).max_frame_size(script.frame_bytes_max);
    let (client, task) = builder.header_table_size(script.header_table_bytes).handshake(here).await.expect("a client");
    tokio::spawn(task);
    let calls: Vec<_> = script.calls.iter().map(|call| tokio::spawn(make_call(client.clone(), call.clone()))).collect();
    let mut outcomes = Vec::new();
    for call in calls {
        let ended = timeout(Duration::from_secs(20), call).await.expect("the call makes progress");
        outcomes.push(ended.expect("no panic").expect("a response"));
    }
    outcomes
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn concurrent_calls_get_the_responses_that_hyper_gives(script in script()) {
        for (number, (ours, theirs)) in run(&script, proconsul).iter().zip(run(&script, hyper)).enumerate() {
            prop_assert!(*ours == theirs, "call {}", number);
        }
    }
}
