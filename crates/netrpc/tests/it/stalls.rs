//! Large responses on a link that is narrow, or that takes nothing for a while.
use std::time::Duration;

use proconsul_netrpc::{
    internal::write_request_header,
    server::{End, Limits, WRITE_TIMEOUT},
};
use proconsul_types::RequestSeq;
use proconsul_yamux::{
    Config, KEEPALIVE_INTERVAL,
    internal::{Flags, HEADER_BYTES, Header, Kind},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex},
    task::JoinHandle,
    time::{Instant, sleep},
};

use crate::common::{connection, server};

const SECOND: Duration = Duration::from_secs(1);
const PACKET_BYTES: usize = 4096;
const LARGE_BYTES: usize = 2 << 20;

/// A client that speaks yamux by hand, behind a link of 32 KiB a second.
struct SlowClient(DuplexStream);

impl SlowClient {
    fn start(limits: Limits) -> (Self, JoinHandle<Result<(), End>>) {
        let (here, there) = duplex(PACKET_BYTES);
        (Self(here), tokio::spawn(server(limits).0.session(there, connection())))
    }

    async fn send(&mut self, kind: Kind, flags: Flags, stream: u32, length: usize) -> std::io::Result<()> {
        self.0.write_all(&Header { kind, flags, stream, length: length as u32 }.encode()).await
    }

    /// Asks for a response of this size on a new stream, whose window has room for all of it.
    async fn ask(&mut self, stream: u32, bytes: usize) {
        let mut request = Vec::new();
        write_request_header(&mut request, "Test.Big", RequestSeq(1), None);
        request.extend(proconsul_msgpack::to_vec(&(bytes as u64)).unwrap());
        self.send(Kind::WindowUpdate, Flags::SYN, stream, bytes).await.unwrap();
        self.send(Kind::Data, Flags::NONE, stream, request.len()).await.unwrap();
        self.0.write_all(&request).await.unwrap();
    }

    /// Reads up to the end of the next data frame, and answers pings meanwhile.
    async fn next_data(&mut self) -> Header {
        loop {
            let mut bytes = [0; HEADER_BYTES];
            self.0.read_exact(&mut bytes).await.expect("the session goes on");
            let header = Header::decode(&bytes).unwrap();
            if header.kind == Kind::Ping {
                self.send(Kind::Ping, Flags::ACK, 0, header.length as usize).await.unwrap();
            } else if header.kind == Kind::Data {
                for packet in vec![0; header.length as usize].chunks_mut(PACKET_BYTES) {
                    self.0.read_exact(packet).await.expect("the session goes on");
                    sleep(SECOND / 8).await;
                }
                return header;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_response_outlasts_an_outage_that_is_shorter_than_the_keepalives_time() {
    for (before, outage) in [(1, 12), (1, 38), (22, 12), (28, 25)] {
        let (mut client, serving) = SlowClient::start(Limits::default());
        client.ask(1, LARGE_BYTES).await;
        let mut outage_at = Some(Instant::now() + SECOND * before);
        let mut received = 0;
        while received < LARGE_BYTES {
            received += client.next_data().await.length as usize;
            if outage_at.take_if(|at| *at <= Instant::now()).is_some() {
                sleep(SECOND * outage).await;
            }
        }
        assert!(!serving.is_finished(), "an outage of {outage} s after {before} s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_takes_nothing_is_closed_although_it_pings() {
    let without_keepalive = Config { keepalive_interval: None, ..Config::default() }.into();
    let patient = Config { keepalive_interval: None, write_timeout: SECOND * 90, ..Config::default() }.into();
    for (limits, expected) in [
        (Limits::default(), KEEPALIVE_INTERVAL + WRITE_TIMEOUT),
        (Limits { write_timeout: SECOND * 9, ..Limits::default() }, SECOND * 9),
        (Limits { write_timeout: SECOND * 11, ..Limits::default() }, KEEPALIVE_INTERVAL + WRITE_TIMEOUT),
        (Limits { write_timeout: SECOND * 50, ..Limits::default() }, SECOND * 50),
        (Limits { yamux: without_keepalive, ..Limits::default() }, WRITE_TIMEOUT),
        (Limits { yamux: patient, ..Limits::default() }, SECOND * 90),
    ] {
        let (mut client, serving) = SlowClient::start(limits);
        let began = Instant::now();
        client.ask(1, LARGE_BYTES).await;
        tokio::spawn(async move {
            while client.send(Kind::Ping, Flags::SYN, 0, 1).await.is_ok() {
                sleep(SECOND * 3).await;
            }
        });
        let end = serving.await.unwrap().unwrap_err();
        assert!(matches!(end, End::SlowReader { limit } if limit == expected), "{end}");
        assert_eq!(began.elapsed(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn large_responses_take_turns_and_a_small_one_waits_for_one_frame() {
    let (mut client, _serving) = SlowClient::start(Limits::default());
    for stream in [1, 3, 5] {
        client.ask(stream, LARGE_BYTES).await;
    }
    for _ in 0..4 {
        let mut round = [client.next_data().await, client.next_data().await, client.next_data().await];
        round.sort_by_key(|frame| frame.stream);
        assert_eq!(round.map(|frame| (frame.stream, frame.length)), [1, 3, 5].map(|stream| (stream, 16 << 10)));
    }
    client.ask(7, 10).await;
    client.next_data().await;
    assert_eq!(client.next_data().await.stream, 7);
}
