//! Gathered writes, shared buffers, and a full connection.

use super::*;
use bytes::Bytes;
use futures_util::FutureExt;
use proconsul_yamux::{KEEPALIVE_INTERVAL, OUTPUT_WRITERS_MAX, Stream, WRITE_TIMEOUT};
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::task::{Context, Poll};
use tokio::io::AsyncWrite;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// Takes every write whole, and reports its length.
struct Writes(mpsc::Sender<usize>);

impl AsyncWrite for Writes {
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

async fn open<const N: usize>(control: &Control) -> [Stream; N] {
    let streams = futures_util::future::try_join_all([(); N].map(|()| control.open())).await;
    streams.expect("open").try_into().expect("as many")
}

/// Only this kind of runtime runs the task that was woken last first. All tasks are on its one worker, so their order is fixed.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_writes_that_follow_one_read_are_gathered() {
    const STREAMS: usize = 16;
    let test = async {
        let (mut peer, input) = tokio::io::duplex(4096);
        let (report, mut writes) = mpsc::channel(2 * STREAMS);
        let config = Config { keepalive_interval: None, stream_open_timeout: None, ..Config::default() };
        let (client, _in, driver) = Connection::new(tokio::io::join(input, Writes(report)), Side::Client, config);
        let mut frames = Vec::new();
        let mut tasks = Vec::new();
        let reading = Arc::new(AtomicUsize::new(0));
        for mut stream in open::<STREAMS>(&client).await {
            frames.extend(frame(Kind::Data, Flags::ACK, stream.id().expect("open").0, 1));
            frames.push(7);
            let reading = Arc::clone(&reading);
            tasks.push(tokio::spawn(async move {
                reading.fetch_add(1, SeqCst);
                let byte = stream.read_u8().await.expect("read");
                stream.write_u8(byte).await.expect("written");
                stream
            }));
        }
        tokio::spawn(driver);
        assert_eq!(writes.recv().await, Some(STREAMS * 12), "the streams are announced");
        while reading.load(SeqCst) < STREAMS {
            tokio::task::yield_now().await;
        }
        peer.write_all(&frames).await.expect("room");
        assert_eq!(writes.recv().await, Some(frames.len()));
    };
    tokio::spawn(test).await.expect("passed");
}

/// See the test above for the runtime.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_requests_of_a_burst_leave_in_few_writes() {
    const CALLS: usize = 100;
    let test = async {
        let (_peer, input) = tokio::io::duplex(4096);
        let (report, mut writes) = mpsc::channel(CALLS);
        let (client, _in, driver) =
            Connection::new(tokio::io::join(input, Writes(report)), Side::Client, Config::default());
        tokio::spawn(driver);
        let call = |_| {
            let client = client.clone();
            tokio::spawn(async move { begin(&client, b"request", Bytes::new()) })
        };
        let _streams = Vec::from_iter((0..CALLS).map(call));
        let (mut bytes, mut count) = (0, 0);
        while bytes < CALLS * (2 * 12 + b"request".len()) {
            bytes += writes.recv().await.expect("the driver runs");
            count += 1;
        }
        assert!(count <= 5, "{count} writes");
    };
    tokio::spawn(test).await.expect("passed");
}

#[tokio::test(start_paused = true)]
async fn a_keepalive_ping_may_wait_behind_output_for_as_long_as_the_peer_reads() {
    let (here, mut peer) = tokio::io::duplex(1024);
    let (client, _in, task) = start(here, Side::Client, Config::default());
    let [mut stream] = open(&client).await;
    send(&mut peer, Kind::WindowUpdate, Flags::ACK, 1, 0).await;
    stream.write_all(&[0; 200_000]).await.expect("within its window");
    for _ in 0..3 * (KEEPALIVE_INTERVAL + WRITE_TIMEOUT).as_secs() {
        sleep(Duration::from_secs(1)).await;
        peer.read_exact(&mut [0; 1024]).await.expect("the session goes on");
    }
    // The peer now takes the ping too, and does not answer it.
    let began = tokio::time::Instant::now();
    soon(peer.read_to_end(&mut Vec::new())).await.expect("closed");
    let end = soon(task).await.expect("no panic");
    assert!(matches!(end, Err(ConnectionError::Session(proconsul_yamux::SessionError::KeepaliveTimeout))), "{end:?}");
    assert_eq!(began.elapsed(), WRITE_TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn shared_and_copied_bytes_arrive_in_order_over_pipes_of_any_width() {
    let all = Bytes::from(content(3, 300_000));
    for capacity in [1021, 50_000, 1 << 20] {
        let ((client, _in, _a), (_server, incoming, _b)) = pair(capacity);
        echo(incoming);
        let exchange = async |length: usize| {
            let [mut stream] = open(&client).await;
            let body = all.slice(all.len() - length..);
            for cut in [0, length / 5, length] {
                stream.begin(Request::new(b"head".to_vec(), vec![body.slice(..cut), body.slice(cut..)]));
                let mut back = vec![0; 4 + length];
                stream.read_exact(&mut back).await.expect("the echo");
                assert!(back == [b"head", &body[..]].concat(), "{length} bytes by {capacity}");
            }
        };
        soon(futures_util::future::join_all([10, 16_384, 70_000, 100_000, 200_000, 5].map(exchange))).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_shared_buffer_is_kept_only_until_it_is_written() {
    let (mut peer, (server, _in, _task)) = by_hand(64);
    let (shared, too_large) = (Bytes::from(vec![1; 100_000]), Bytes::from(vec![0; 64 << 20]));
    let (_first, second) = (begin(&server, b"", shared.clone()), begin(&server, b"", too_large.clone()));
    soon(peer.read_exact(&mut vec![0; 99_000])).await.expect("most of the first frame");
    assert!(!shared.is_unique());
    soon(peer.read_exact(&mut vec![0; 2000])).await.expect("its rest");
    // The second request has begun to leave, so its frame stays in the output.
    drop(second);
    assert!(shared.is_unique() && too_large.is_unique());
}

#[tokio::test(start_paused = true)]
async fn room_that_a_woken_writer_does_not_use_goes_to_the_next() {
    let (_peer, (server, _in, _task)) = by_hand(1 << 20);
    let [mut filling, mut idle, mut also_idle, mut waiting] = open(&server).await;
    let bytes = vec![0; OUTPUT_WRITERS_MAX];
    assert!(filling.write(&bytes).now_or_never().is_some());
    assert!(idle.write(&bytes).now_or_never().is_none() && also_idle.write(&bytes).now_or_never().is_none());
    let began = tokio::time::Instant::now();
    soon(waiting.write_all(&bytes)).await.expect("written");
    assert_eq!(began.elapsed(), Duration::ZERO);
}
