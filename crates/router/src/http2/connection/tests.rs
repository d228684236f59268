//! A connection against the server of the `h2` crate.
use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::future::{join, join_all};
use h2::{RecvStream, server::SendResponse};
use http::{HeaderMap, HeaderName, Request, Response};
use proconsul_http2::{
    client::{Failure, Piece},
    hpack,
};
use proptest::{collection::vec, prelude::*, sample::select};
use tokio::{
    io::{AsyncWrite, AsyncWriteExt, DuplexStream, copy, duplex, sink},
    runtime::{Builder, Runtime},
    time::{sleep, timeout},
};

use super::*;

#[derive(Clone, Debug)]
struct Call {
    metadata_bytes: usize,
    pieces: Vec<usize>,
    /// The caller leaves after the head of the response.
    is_cancelled: bool,
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_time().start_paused(true).build().unwrap()
}

async fn serve(builder: h2::server::Builder, io: DuplexStream) -> Result<(), h2::Error> {
    let mut connection = builder.handshake(io).await?;
    while let Some((request, respond)) = connection.accept().await.transpose()? {
        tokio::spawn(echo(request, respond));
    }
    Ok(())
}

/// Returns the request's metadata as the head and as the trailers, and its data in between.
async fn echo(request: Request<RecvStream>, mut respond: SendResponse<Bytes>) -> Result<(), h2::Error> {
    let (mut head, mut body) = request.into_parts();
    assert!(head.uri == "https://a:1/b/c" && head.headers.remove("te").is_some());
    let mut response = Response::new(());
    *response.headers_mut() = head.headers.clone();
    let mut stream = respond.send_response(response, false)?;
    while let Some(data) = body.data().await.transpose()? {
        body.flow_control().release_capacity(data.len())?;
        stream.send_data(data, false)?;
    }
    stream.send_trailers(head.headers)
}

fn open(connection: &Connection, metadata: &HeaderMap) -> (RequestWriter, ResponseReader) {
    let mut block = Vec::new();
    hpack::put_request(&mut block, "POST", "https", "a:1", "/b/c");
    hpack::put_fields(&mut block, metadata);
    connection.shared.open(block, true).unwrap()
}

async fn check(connection: &Connection, call: &Call) {
    let metadata =
        HeaderMap::from_iter([(HeaderName::from_static("x"), "z".repeat(call.metadata_bytes).parse().unwrap())]);
    let sent = Bytes::from_iter((0..call.pieces.iter().sum()).map(|position: usize| (position % 251) as u8));
    let (mut writer, mut reader) = open(connection, &metadata);
    let mut unsent = sent.clone();
    let upload = async move {
        for length in &call.pieces {
            let mut piece = unsent.split_to(*length);
            assert!(poll_fn(|cx| writer.poll_send(&mut piece, cx)).await);
            writer.flush();
        }
        writer.is_complete = true;
        drop(writer);
    };
    let download = async move {
        assert_eq!(reader.head().await.unwrap().1, metadata);
        reader.cancels_request = false;
        if call.is_cancelled {
            return;
        }
        let mut received = Vec::new();
        loop {
            match poll_fn(|cx| reader.poll_body(cx)).await.unwrap() {
                Piece::Data(data) => received.extend_from_slice(&data),
                Piece::End(trailers) => return assert!(received == sent && trailers == Some(metadata)),
            }
        }
    };
    join(upload, download).await;
}

fn call() -> impl Strategy<Value = Call> {
    let piece = prop_oneof![0..20_usize, 16_380..16_390_usize, 0..70_000_usize];
    (select(vec![0, 1, 127, 300, 20_000]), vec(piece, 0..4), prop::bool::weighted(0.2))
        .prop_map(|(metadata_bytes, pieces, is_cancelled)| Call { metadata_bytes, pieces, is_cancelled })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn h2_echoes_any_calls_under_any_settings(
        calls in vec(call(), 1..7),
        windows in prop::array::uniform3(select(vec![2000, 65_535, 1 << 20])),
        streams_max in 1..5_u32,
        table_bytes in select(vec![0, 4096]),
        frame_bytes_max in 16_384..100_000_u32,
        pipe_bytes in select(vec![333, 20_000, 1 << 20]),
    ) {
        let [stream_window_bytes, connection_window_bytes, server_window] = windows;
        // No probe may wake a task whose wake-up was lost.
        let first_probe = Duration::from_secs(3600);
        let settings = Http2Settings { stream_window_bytes, connection_window_bytes, frame_bytes_max, first_probe, ..Http2Settings::default() };
        let mut server = h2::server::Builder::new();
        server.initial_window_size(server_window).max_concurrent_streams(streams_max).header_table_size(table_bytes);
        runtime().block_on(async {
            let (near, far) = duplex(pipe_bytes);
            let serving = tokio::spawn(serve(server, far));
            let connection = Connection::start(Box::new(near), "h2", &settings, now()).await.unwrap();
            let limit = Duration::from_millis(100);
            timeout(limit, join_all(calls.iter().map(|call| check(&connection, call)))).await.unwrap();
            sleep(limit).await;
            assert!(connection.takes_calls() && !connection.marks_refusals);
            drop(connection);
            let closed = timeout(limit, serving).await.unwrap().unwrap();
            assert!(closed.err().is_none_or(|error| error.is_io()));
        });
    }
}

#[test]
fn a_call_fails_when_the_runtime_of_its_connection_is_gone() {
    let first = runtime();
    let (near, far) = duplex(1000);
    first.spawn(serve(h2::server::Builder::new(), far));
    let connection = first.block_on(Connection::start(Box::new(near), "h2", &Http2Settings::default(), now())).unwrap();
    let (_writer, mut reader) = open(&connection, &HeaderMap::new());
    drop(first);
    assert_eq!(runtime().block_on(reader.head()).unwrap_err().failure, Failure::Retired);
    assert!(!connection.takes_calls());
}

/// Starts a call whose request is complete.
async fn send(connection: &Connection, bytes: usize) -> ResponseReader {
    let (mut writer, reader) = open(connection, &HeaderMap::new());
    let mut piece = Bytes::from(vec![0; bytes]);
    writer.is_complete = poll_fn(|cx| writer.poll_send(&mut piece, cx)).await;
    reader
}

#[tokio::test(start_paused = true)]
async fn unread_streams_of_a_consul_server_stop_no_other_stream() {
    let (near, far) = duplex(1 << 16);
    tokio::spawn(serve(h2::server::Builder::new(), far));
    let connection = Connection::start(Box::new(near), "h2", &Http2Settings::for_consul(), now()).await.unwrap();
    let _unread = join_all((0..4).map(|_| send(&connection, 3 << 20))).await;
    sleep(Duration::from_secs(1)).await;
    let call = Call { metadata_bytes: 0, pieces: vec![100], is_cancelled: false };
    timeout(Duration::from_secs(1), check(&connection, &call)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn uploads_do_not_postpone_the_keepalive_of_a_consul_server() {
    let (near, mut far) = duplex(1 << 16);
    // This server sends empty settings, and then only reads.
    far.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await.unwrap();
    tokio::spawn(async move { copy(&mut far, &mut sink()).await });
    let settings = Http2Settings::for_consul();
    let connection = Connection::start(Box::new(near), "h2", &settings, now()).await.unwrap();
    let _in_flight = connection.shared.liveness.begin();
    let mut reader = send(&connection, 2 << 20).await;
    let closed = timeout(settings.keepalive_timeout + Duration::from_secs(1), reader.head()).await;
    assert_eq!(closed.unwrap().unwrap_err().failure, Failure::Silent);
}

#[tokio::test(start_paused = true)]
async fn the_ping_of_a_consul_server_that_hears_nothing_does_not_postpone_the_keepalive() {
    const EMPTY_SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    let (client, mut server) = duplex(1 << 16);
    server.write_all(&EMPTY_SETTINGS).await.unwrap();
    let connection = Connection::start(Box::new(client), "a", &Http2Settings::for_consul(), now()).await.unwrap();
    let _call = connection.shared.liveness.begin();
    sleep(Duration::from_secs(30)).await;
    server.write_all(&[&driver::PING_HEADER[..], &[0; 8]].concat()).await.unwrap();
    assert!(!connection.is_over());
    sleep(Duration::from_secs(12)).await;
    assert!(connection.is_over());
}

/// A writer that reports the size of each write, and discards the bytes.
struct WriteSizes(tokio::sync::mpsc::Sender<usize>);

impl AsyncWrite for WriteSizes {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(self.0.try_send(bytes.len()).map(|()| bytes.len()).map_err(io::Error::other))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Only the multi-threaded runtime has the LIFO slot, which runs the connection's task right after each caller.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_burst_of_calls_shares_its_writes() {
    const CALLS: usize = 20;
    const BODY_BYTES: usize = 2000;
    let (input, mut server) = duplex(100);
    server.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await.unwrap();
    let (sizes, mut writes) = tokio::sync::mpsc::channel(10 * CALLS);
    let io = Box::new(tokio::io::join(input, WriteSizes(sizes)));
    let connection = Arc::new(Connection::start(io, "a", &Http2Settings::default(), now()).await.unwrap());
    let callers = [(); CALLS].map(|()| Arc::clone(&connection));
    // A caller never finishes, because waking the task that joins it would displace the connection's task from the LIFO slot.
    let call = |connection: Arc<Connection>| async move {
        let _response = send(&connection, BODY_BYTES).await;
        std::future::pending::<()>().await;
    };
    // Spawn the callers from the worker, so that all of them are in its run queue before the first one runs.
    tokio::spawn(async move { callers.map(|connection| tokio::spawn(call(connection))) });
    let mut of_requests = Vec::new();
    while of_requests.iter().sum::<usize>() < CALLS * BODY_BYTES {
        of_requests.extend(writes.recv().await.filter(|bytes| *bytes > BODY_BYTES));
    }
    assert!(of_requests.len() <= 3, "{of_requests:?}");
}
