//! The tokio driver: over in-memory pipes, against hand-written peers, and against another implementation.

mod endings; // closes, failures, timeouts
mod exchanges; // requests that are withdrawn, cancelled or unread
mod flow; // data, half-close, windows, wake-ups
mod large_messages; // requests and replies that the driver completes by itself
mod oracle; // the `yamux` crate on the other end
mod output; // gathered writes, shared buffers, a full connection
mod stalls; // outages, narrow links, pauses of the process

use proconsul_yamux::{
    Config, Connection, ConnectionError, Control, Incoming, Side,
    internal::{ControlExt as _, ExchangeExt as _, Flags, Header, Kind, Request},
};
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::task::JoinHandle;

/// Time limit of each wait. With the clock paused, it is longer than every timeout of the protocol together.
const FOREVER: Duration = Duration::from_secs(3600);

type Task = JoinHandle<Result<(), ConnectionError>>;

/// Awaits a future that must not hang.
async fn soon<F: Future>(future: F) -> F::Output {
    tokio::time::timeout(FOREVER, future).await.expect("something was never woken")
}

/// Runs a future in a task of its own, and returns its output with the number of its polls.
fn counting_polls<F: Future<Output: Send> + Send + 'static>(future: F) -> JoinHandle<(F::Output, usize)> {
    tokio::spawn(async move {
        let (mut future, mut polls) = (pin!(future), 0);
        let output = poll_fn(|cx| {
            polls += 1;
            future.as_mut().poll(cx)
        });
        (output.await, polls)
    })
}

fn start(io: DuplexStream, side: Side, config: Config) -> (Control, Incoming, Task) {
    let (control, incoming, driver) = Connection::new(io, side, Arc::new(config));
    (control, incoming, tokio::spawn(driver))
}

/// Connects a client and a server by a pipe of `capacity` bytes each way.
fn pair(capacity: usize) -> ((Control, Incoming, Task), (Control, Incoming, Task)) {
    let (here, there) = tokio::io::duplex(capacity);
    (start(here, Side::Client, Config::default()), start(there, Side::Server, Config::default()))
}

/// Creates a server and the raw byte stream of its peer.
fn by_hand(capacity: usize) -> (DuplexStream, (Control, Incoming, Task)) {
    let (here, there) = tokio::io::duplex(capacity);
    (here, start(there, Side::Server, Config::default()))
}

/// Begins an exchange on a new stream, whose request is `head` and then `body`.
fn begin(control: &Control, head: &[u8], body: bytes::Bytes) -> proconsul_yamux::Stream {
    let mut stream = control.unopened_stream(true);
    stream.begin(Request::new(head.to_vec(), vec![body]));
    stream
}

fn frame(kind: Kind, flags: Flags, stream: u32, length: u32) -> [u8; 12] {
    Header { kind, flags, stream, length }.encode()
}

async fn send(io: &mut DuplexStream, kind: Kind, flags: Flags, stream: u32, length: u32) {
    io.write_all(&frame(kind, flags, stream, length)).await.expect("the other end reads");
}

/// Reads the next frame, drops its data and returns its header.
async fn next(io: &mut DuplexStream) -> Header {
    let mut bytes = [0; 12];
    soon(io.read_exact(&mut bytes)).await.expect("a frame");
    let header = Header::decode(&bytes).expect("a frame");
    if header.kind == Kind::Data {
        let mut payload = vec![0; header.length as usize];
        soon(io.read_exact(&mut payload)).await.expect("its data");
    }
    header
}

fn header(kind: Kind, flags: Flags, stream: u32, length: u32) -> Header {
    Header { kind, flags, stream, length }
}

/// Returns bytes that differ by position and `seed`.
fn content(seed: u32, length: usize) -> Vec<u8> {
    (0..length).map(|at| (at as u32).wrapping_mul(2_654_435_761).wrapping_add(seed).to_be_bytes()[0]).collect()
}

/// Accepts streams and echoes their data.
fn echo(mut incoming: Incoming) -> JoinHandle<()> {
    tokio::spawn(async move {
        while let Some(stream) = incoming.accept().await {
            tokio::spawn(async move {
                let (mut reader, mut writer) = tokio::io::split(stream);
                // A test may cut the stream off.
                let _ = tokio::io::copy(&mut reader, &mut writer).await;
                let _ = writer.shutdown().await;
            });
        }
    })
}
