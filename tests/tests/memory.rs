//! Bounds on the memory that one peer can make the server use.
#![cfg(target_os = "linux")] // They read /proc, and call from several loopback addresses.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]
mod support;

use std::{
    iter::{once, repeat},
    time::{Duration, Instant},
};

use proconsul_netrpc::{
    internal::OUTPUT_BYTES_STOP_READING,
    server::{HELD_BYTES_MAX, Limits},
};
use proconsul_server::{Config, Server};
use proconsul_tests::golden::yamux::frame;
use proconsul_yamux::BACKLOG_BYTES_MAX;
use serde_json::json;
use support::{
    Neighbour, PEER_IP, PROMPTLY, dial,
    frames::{PING, SYN, WINDOW, id, open},
    put, request, resident_bytes, session, start, unlimited, until,
};
use tokio::{io::AsyncWriteExt, net::TcpStream, sync::Mutex, time::sleep};

/// Lock that runs one test at a time, as memory is measured for the whole process.
static ALONE: Mutex<()> = Mutex::const_new(());

/// Bytes of the value that is read again and again.
const VALUE_BYTES: usize = 512 * 1024;

/// Maximum time in which a peer reads nothing.
const WRITE_TIMEOUT: Duration = Duration::from_millis(500);

/// Maximum growth of the process for one connection that never reads: queued output, including the answer that exceeded the bound,
/// and other memory of the process.
const UNREAD_BYTES_MAX: u64 = (OUTPUT_BYTES_STOP_READING + 16 * VALUE_BYTES) as u64;

async fn server() -> Server {
    let connection = Limits { write_timeout: WRITE_TIMEOUT, ..Limits::default() };
    let server = start(Config { connection, ..unlimited() }).await;
    let writer = session(PEER_IP, server.rpc_address()).await;
    put(&writer, "large", &"v".repeat(VALUE_BYTES)).await;
    writer.close().await;
    until("the writer to be gone", PROMPTLY, || server.connections() == 0).await;
    server
}

/// Writes `bytes` without reading until the server closes the connection. Returns the growth of the process in bytes.
async fn never_reads(server: &Server, mut tcp: TcpStream, mut bytes: impl Iterator<Item = Vec<u8>>) -> u64 {
    let before = resident_bytes();
    let start = Instant::now();
    let (mut taken, mut chunk, mut most) = (0, Vec::new(), before);
    until("its connection and the neighbour's", PROMPTLY, || server.connections() == 2).await;
    while server.connections() == 2 {
        if chunk.is_empty() {
            chunk = bytes.next().unwrap_or_default();
        }
        tokio::select! {
            biased;
            written = tcp.write(&chunk), if !chunk.is_empty() => match written {
                Ok(count) => {
                    taken += count;
                    chunk.drain(..count);
                }
                Err(_) => break,
            },
            () = sleep(Duration::from_millis(2)) => {}
        }
        most = most.max(resident_bytes());
        assert!(start.elapsed() < PROMPTLY, "a connection that never reads is closed within {PROMPTLY:?}");
    }
    println!("after {:?}: took {taken} bytes, grew by {}", start.elapsed(), most - before);
    assert!(start.elapsed() >= WRITE_TIMEOUT, "it was closed because it never reads");
    most - before
}

/// Request for the large value.
fn get() -> Vec<u8> {
    request("KVS.Get", &json!({"Datacenter": "dc1", "Key": "large"}))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_that_asks_and_never_reads_is_bounded() {
    let _alone = ALONE.lock().await;
    let server = server().await;
    let neighbour = Neighbour::connect(&server).await;
    let tcp = dial(PEER_IP, server.rpc_address(), &[0]).await;
    let grown = never_reads(&server, tcp, repeat(get().repeat(1000))).await;
    assert!(grown <= UNREAD_BYTES_MAX, "{grown}");
    neighbour.assert_unaffected().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_asks_and_never_reads_is_bounded() {
    let _alone = ALONE.lock().await;
    let server = server().await;
    let neighbour = Neighbour::connect(&server).await;
    let mut tcp = dial(PEER_IP, server.rpc_address(), &[4]).await;
    // All the window there is: the window keeps nothing back.
    tcp.write_all(&frame(WINDOW, SYN, 1, u32::MAX / 2, &[])).await.expect("the session begins");
    let get = get();
    // As much as the server's window allows.
    let requests = frame(0, 0, 1, get.len() as u32, &get).repeat(256 * 1024 / get.len());
    let grown = never_reads(&server, tcp, once(requests)).await;
    assert!(grown <= UNREAD_BYTES_MAX, "{grown}");
    neighbour.assert_unaffected().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_of_many_streams_that_never_reads_is_bounded() {
    let _alone = ALONE.lock().await;
    let server = server().await;
    let neighbour = Neighbour::connect(&server).await;
    let tcp = dial(PEER_IP, server.rpc_address(), &[4]).await;
    let streams = (0..).map(|n| open(id(n), &get()));
    let grown = never_reads(&server, tcp, streams).await;
    assert!(grown <= UNREAD_BYTES_MAX + BACKLOG_BYTES_MAX as u64, "{grown}");
    neighbour.assert_unaffected().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_of_pings_from_one_that_never_reads_is_bounded() {
    let _alone = ALONE.lock().await;
    let server = server().await;
    let neighbour = Neighbour::connect(&server).await;
    let tcp = dial(PEER_IP, server.rpc_address(), &[4]).await;
    let grown = never_reads(&server, tcp, repeat(frame(PING, SYN, 0, 1, &[]).repeat(5000))).await;
    assert!(grown <= UNREAD_BYTES_MAX, "{grown}");
    neighbour.assert_unaffected().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_whose_window_stays_shut_is_served_no_further() {
    let _alone = ALONE.lock().await;
    let server = server().await;
    let neighbour = Neighbour::connect(&server).await;
    let before = resident_bytes();
    let mut tcp = dial(PEER_IP, server.rpc_address(), &[4]).await;
    tcp.write_all(&open(1, &get().repeat(400))).await.expect("the session begins");
    // It reads all that comes, and never grants a byte more of window.
    let mut reader = support::frames::FrameReader::default();
    tcp.write_all(&frame(PING, SYN, 0, 1, &[])).await.expect("the session goes on");
    support::promptly("what the window allows", async {
        while reader.pongs == 0 || reader.streams.get(&1).is_none_or(|received| received.bytes.len() < 256 * 1024) {
            assert!(reader.read(&mut tcp).await, "the session goes on");
        }
    })
    .await;
    let grown = resident_bytes().saturating_sub(before);
    println!("grew by {grown}");
    assert!(!reader.streams[&1].ended, "it waits for window; it is not given up");
    assert!(grown <= UNREAD_BYTES_MAX, "{grown}");
    neighbour.assert_unaffected().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_that_are_never_whole_are_bounded() {
    let _alone = ALONE.lock().await;
    let connection = Limits { request_read_timeout: Duration::from_millis(1500), ..Limits::default() };
    let server = start(Config { connection, ..unlimited() }).await;
    let neighbour = Neighbour::connect(&server).await;
    let mut begun = request("KVS.Apply", &json!({"Op": "set"}));
    begun.truncate(begun.len() - 8); // the header, and one byte of the body at most
    begun.extend(b"\x81\xa6DirEnt\x81\xa5Value\xdb\x00\xf0\x00\x00");
    begun.resize(256 * 1024, b'v');
    // More than is held, and than lies in the buffers of the system.
    let streams = HELD_BYTES_MAX / begun.len() + 100;
    let tcp = dial(PEER_IP, server.rpc_address(), &[4]).await;
    let before = resident_bytes();
    let mut most = before;
    let (mut reads, mut writes) = tcp.into_split();
    let writer = tokio::spawn(async move {
        for n in 0..streams {
            writes.write_all(&open(id(n), &begun)).await?;
        }
        writes.flush().await.map(|()| writes)
    });
    let reader = tokio::spawn(async move {
        let _end = tokio::io::copy(&mut reads, &mut tokio::io::sink()).await;
    });
    while !writer.is_finished() {
        most = most.max(resident_bytes());
        sleep(Duration::from_millis(5)).await;
    }
    let writes = writer.await.expect("no panic").expect("the session reads on");
    println!("grew by {}", most - before);
    // A buffer may have twice the room for what it holds.
    assert!(most - before <= 2 * HELD_BYTES_MAX as u64, "{}", most - before);
    neighbour.assert_answered().await;
    drop(writes);
    reader.abort();
    until("the connection to be gone", PROMPTLY, || server.connections() == 1).await;
    neighbour.assert_unaffected().await;
}
