//! The HTTP/1 wrapper beside one plain hyper connection with the same handlers (decision 0040).
use std::{convert::Infallible, sync::Arc, time::Duration};

use futures_util::FutureExt;
use hyper::{server::conn::http1::Builder, service::service_fn};
use hyper_util::rt::TokioIo;
use proptest::{collection::vec, prelude::*, sample::select};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    time::{sleep, timeout},
};

use super::fixture::FakeServer;
use crate::{
    Settings,
    clients::{Admission, Clients},
    connection::{self, Stream},
    dispatch,
    state::State,
};

/// A body that is answered as a request if a server misplaces the end of a head or of a body.
const DECOY: &str = "\r\n\r\nGET /v1/kv/decoy?raw HTTP/1.1\r\nHost: a\r\n\r\n";

/// What a client does on one connection.
#[derive(Debug)]
struct Script {
    requests: Vec<String>,
    /// Lengths of the client's writes, which are a millisecond apart. The list is repeated.
    pieces: Vec<usize>,
    /// Unread bytes that the connection holds in each direction.
    capacity: usize,
    /// Time at which blocking queries and slow calls get their replies.
    release_ms: u64,
}

/// A method with its target, the header that delimits the body, and the body.
fn call() -> impl Strategy<Value = (&'static str, String, String)> {
    let reads = select(vec![
        "GET /v1/kv/a?raw",
        "GET /v1/kv/b?raw&index=1",
        "GET /v1/kv/c?index=1",
        "GET /v1/kv/slow?raw",
        "HEAD /v1/kv/a",
        "GET /nothing",
    ]);
    // The handler of the empty key does not read its body.
    let with_body = select(vec!["PUT /v1/kv/a", "PUT /v1/kv/slow", "PUT /v1/kv/", "GET /v1/kv/d?raw&index=1"]);
    let chunked = |body: &str, trailer| format!("{:x};x\r\n{body}\r\n0\r\n{trailer}\r\n", body.len());
    prop_oneof![
        2 => reads.prop_map(|start| (start, String::new(), String::new())),
        1 => (with_body, select(vec!["x", "\n", DECOY]), 0..4).prop_map(move |(start, body, framing)| match framing {
            0 => (start, "Transfer-Encoding: chunked".into(), chunked(body, "")),
            1 => (start, "Transfer-Encoding: chunked".into(), chunked(body, "A: b\r\n")),
            _ => (start, format!("Content-Length: {}", body.len()), body.into()),
        }),
    ]
}

fn header() -> impl Strategy<Value = &'static str> {
    prop_oneof![
        30 => select(vec!["X-Consul-Token: t", "A:", "A: GET / HTTP/1.1", "Connection: keep-alive", "Expect: 100-continue"]),
        2 => select(vec!["Connection: close", "Connection: a, Close"]),
        // Malformed lines, most of which resemble the empty line.
        2 => select(vec!["\r\r", " ", "\t", "A: b\r\rC: d", " folded", "no colon"]),
    ]
}

/// A request with a well-formed request line. For other request lines the wrapper responds as Go does, and not as hyper does.
fn request() -> impl Strategy<Value = String> {
    let empty_lines = select(vec!["", "", "", "\r\n", "\n", "\r\n\n\r\n"]);
    let version = prop_oneof![9 => Just("1.1"), 1 => Just("1.0")];
    let line_ends = vec(select(vec!["\r\n", "\r\n", "\n"]), 1..5);
    (empty_lines, call(), version, vec(header(), 0..3), line_ends).prop_map(
        |(empty_lines, (start, framing, body), version, headers, line_ends)| {
            let request_line = format!("{start} HTTP/{version}");
            let lines = [&request_line, "Host: a", &framing].into_iter().filter(|line| !line.is_empty());
            let lines = lines.chain(headers).chain([""]).zip(line_ends.into_iter().cycle());
            let head: String = lines.flat_map(|(line, end)| [line, end]).collect();
            [empty_lines, &head, &body].concat()
        },
    )
}

fn script() -> impl Strategy<Value = Script> {
    let pieces = vec(prop_oneof![1..4_usize, 4..80_usize, 80..600_usize], 1..5);
    let capacity = prop_oneof![20..200_usize, Just(1 << 16)];
    let release_ms = prop_oneof![0..30_u64, Just(5000)];
    (vec(request(), 1..7), pieces, capacity, release_ms).prop_map(|(requests, pieces, capacity, release_ms)| Script {
        requests,
        pieces,
        capacity,
        release_ms,
    })
}

async fn wrapper(state: Arc<State>, admission: Admission, socket: DuplexStream) {
    connection::serve(state, admission, Stream::new(socket), None).await;
}

async fn plain_hyper(state: Arc<State>, admission: Admission, socket: DuplexStream) {
    let service = service_fn(|request| {
        dispatch::respond(&state, &admission.connection, request, Default::default()).0.map(Ok::<_, Infallible>)
    });
    let mut builder = Builder::new();
    builder.half_close(true).title_case_headers(true).header_read_timeout(None);
    let _the_client_sees_it = builder.serve_connection(TokioIo::new(socket), service).await;
}

/// Runs a script, and returns the lines that the server has sent, without dates, and the writes that reached the backend.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn run(
    script: &Script,
    serve: impl AsyncFnOnce(Arc<State>, Admission, DuplexStream),
) -> (Vec<String>, Vec<(String, usize)>) {
    let (backend, agent) = FakeServer::start().await;
    let state = Arc::new(State::new(agent, Settings::default()));
    let (client, socket) = tokio::io::duplex(script.capacity);
    let (mut reader, mut writer) = tokio::io::split(client);
    let send = async {
        let input = script.requests.concat();
        let mut rest = input.as_bytes();
        for length in script.pieces.iter().cycle() {
            let piece = rest.split_off(..rest.len().min(*length)).unwrap();
            if piece.is_empty() || writer.write_all(piece).await.is_err() {
                break;
            }
            sleep(Duration::from_millis(1)).await;
        }
        // Only the wrapper cancels a blocking query when its client closes, so the client stays until all queries have ended.
        sleep(Duration::from_secs(10)).await;
        writer.shutdown().await.unwrap();
    };
    let release = sleep(Duration::from_millis(script.release_ms)).map(|()| backend.release());
    let mut output = String::new();
    let serving = serve(state, Clients::new(0, 0).admit(None).unwrap(), socket);
    let all = async { tokio::join!(reader.read_to_string(&mut output), serving, send, release).0 };
    timeout(Duration::from_secs(60), all).await.expect("the server closes the connection").unwrap();
    // hyper rejects a malformed head in the version of the request before it, which the wrapper has forgotten.
    let output = output.replace(
        "HTTP/1.0 400 Bad Request\r\nContent-Length: 0",
        "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: 0",
    );
    let lines = output.split_inclusive('\n').filter(|line| !line.starts_with("Date: ")).map(String::from);
    (lines.collect(), backend.written.lock().clone())
}

/// The pipe holds less than a response, so hyper is done with the connection before the client has the last bytes.
#[test]
fn the_last_response_of_a_connection_arrives_whole() {
    for request in [
        "GET /v1/kv/a HTTP/1.1\r\nConnection: close\r\n\r\n",
        "GET /v1/kv/c?index=1 HTTP/1.0\r\n\r\n",
        "GET /v1/kv/a HTTP/1.1\r\nno colon\r\n\r\n",
    ] {
        let script = Script { requests: vec![request.to_owned()], pieces: vec![100], capacity: 20, release_ms: 5 };
        assert_eq!(run(&script, wrapper), run(&script, plain_hyper), "{request:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn responses_and_writes_are_those_of_plain_hyper_however_the_bytes_are_cut(script in script()) {
        let expected = run(&script, plain_hyper);
        prop_assert!(!expected.0.is_empty());
        prop_assert_eq!(run(&script, wrapper), expected);
    }
}
