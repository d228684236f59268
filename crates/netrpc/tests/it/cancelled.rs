//! A server that wakes from a pause finds requests, and behind them their cancellations.
use std::time::Duration;

use bytes::Bytes;
use proconsul_netrpc::server::Limits;
use proconsul_types::RequestSeq;
use proconsul_yamux::internal::{Flags, Header, Kind};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, duplex},
    time::{sleep, timeout},
};

use crate::common::{connection, server, until};

const PAUSE: Duration = Duration::from_secs(15);

fn frame(kind: Kind, flags: Flags, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&Header { kind, flags, stream, length: payload.len() as u32 }.encode(), payload].concat()
}

/// Opens a stream with a call that the server counts.
fn counted_call(stream: u32) -> Vec<u8> {
    let mut request = Vec::new();
    proconsul_netrpc::internal::write_request_header(&mut request, "Test.Big", RequestSeq(1), None);
    request.push(1);
    frame(Kind::Data, Flags::SYN, stream, &request)
}

/// Returns the number of calls that begin, of all that a paused server finds in its socket.
async fn begun_after_a_pause(arrived: &[u8], is_closed: bool) -> usize {
    let (server, bench) = server(Limits::default());
    let (mut client, socket) = duplex(arrived.len());
    let serving = server.session(socket, connection());
    client.write_all(arrived).await.unwrap();
    if is_closed {
        client.shutdown().await.unwrap();
    }
    sleep(PAUSE).await;
    let serving = tokio::spawn(serving);
    let _result = timeout(PAUSE, client.read_to_end(&mut Vec::new())).await;
    assert_eq!(serving.is_finished(), is_closed);
    bench.big()
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_reset_has_arrived_does_not_begin_however_much_lies_between() {
    // The second flag takes the place of RST while a Consul server could not bear that.
    for flags in [Flags::RST, Flags(0x0200)] {
        for pings in [0, 21_840, 21_845, 40_000] {
            let between = frame(Kind::Ping, Flags::ACK, 0, &[]).repeat(pings);
            let arrived =
                [counted_call(1), counted_call(3), between, frame(Kind::WindowUpdate, flags, 1, &[])].concat();
            assert_eq!(begun_after_a_pause(&arrived, false).await, 1, "{pings}");
        }
    }
}

/// Each of these frames takes two reads, which must not end the search for a reset any sooner.
#[tokio::test(start_paused = true)]
async fn a_request_whose_reset_has_arrived_behind_large_frames_does_not_begin() {
    let mut upload = Vec::new();
    proconsul_netrpc::internal::write_request_header(&mut upload, "Test.Echo", RequestSeq(1), None);
    upload.extend_from_slice(b"\xdb\x00\xf0\x00\x00"); // a text of 15 MiB
    upload.resize(256 * 1024, b'x');
    let uploads = (2..26).map(|number| frame(Kind::Data, Flags::SYN, 2 * number + 1, &upload));
    let between = uploads.collect::<Vec<_>>().concat();
    let arrived = [counted_call(1), counted_call(3), between, frame(Kind::WindowUpdate, Flags::RST, 1, &[])].concat();
    assert_eq!(begun_after_a_pause(&arrived, false).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_request_does_not_begin_after_its_connection_has_ended() {
    assert_eq!(begun_after_a_pause(&counted_call(1), true).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_large_request_that_is_completed_during_a_pause_does_not_begin_after_its_connection_has_ended() {
    let ((server, _bench), (mut client, socket)) = (server(Limits::default()), duplex(1 << 20));
    let mut serving = Box::pin(server.session(socket, connection()));
    let mut request = Vec::new();
    proconsul_netrpc::internal::write_request_header(&mut request, "Test.Echo", RequestSeq(1), None);
    proconsul_msgpack::encode_into(&mut request, &"x".repeat(200_000)).unwrap();
    let frame = frame(Kind::Data, Flags::SYN, 1, &request);
    client.write_all(&frame[..100_000]).await.unwrap();
    assert!(timeout(Duration::from_millis(1), &mut serving).await.is_err());
    client.write_all(&frame[100_000..]).await.unwrap();
    client.shutdown().await.unwrap();
    sleep(PAUSE).await;
    serving.await.unwrap();
    let written = client.read_to_end(&mut Vec::new()).await.unwrap();
    assert!(written < 1000, "the request has been echoed");
}

#[tokio::test(start_paused = true)]
async fn a_reset_frees_a_large_response_of_which_a_frame_waits_for_the_socket() {
    let ((server, bench), (mut client, socket)) = (server(Limits::default()), duplex(4096));
    tokio::spawn(server.session(socket, connection()));
    let mut request = Vec::new();
    proconsul_netrpc::internal::write_request_header(&mut request, "Test.Park", RequestSeq(1), None);
    request.push(0xc0);
    let grant = Header { kind: Kind::WindowUpdate, flags: Flags::NONE, stream: 1, length: 8 << 20 }.encode();
    client.write_all(&[&frame(Kind::Data, Flags::SYN, 1, &request)[..], &grant].concat()).await.unwrap();
    until("the call", || !bench.parked.lock().is_empty()).await;
    let response = Bytes::from(vec![0; 4 << 20]);
    bench.parked.lock().drain().for_each(|(_, call)| call.send(Ok(response.clone())));
    client.read_exact(&mut vec![0; 1 << 20]).await.unwrap();
    sleep(Duration::from_millis(1)).await;
    assert!(!response.is_unique());
    client.write_all(&frame(Kind::WindowUpdate, Flags::RST, 1, &[])).await.unwrap();
    until("the response to be freed", || response.is_unique()).await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_reset_before_its_first_byte_costs_nothing() {
    let [open, reset] = [Flags::SYN, Flags::RST].map(|flags| frame(Kind::WindowUpdate, flags, 1, &[]));
    assert_eq!(begun_after_a_pause(&[open, reset, counted_call(3)].concat(), false).await, 1);
}
