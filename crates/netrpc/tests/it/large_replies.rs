//! Large replies: many at once, unpolled, or beyond the client's limit.
use std::{pin::pin, time::Duration};

use bytes::Bytes;
use futures_util::FutureExt;
use proconsul_netrpc::{
    Answer, Call, CallError, Handler, HandlerFuture, Listener, MethodRow, MultiplexedClient, Registry, Reply,
    RequestSeq, Server,
    client::REPLY_BYTES_MAX,
    encoded,
    internal::{RegistryExt as _, write_request_header, write_response_header},
    server::Limits,
};
use proconsul_yamux::{
    Config, Connection, INITIAL_WINDOW_BYTES, Side,
    internal::{Flags, HEADER_BYTES, Header, Kind},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex},
    time::{sleep, timeout},
};

use crate::common::connection;

const MIB: usize = 1 << 20;
const SECOND: Duration = Duration::from_secs(1);

/// Replies of 8 MiB, which together exceed the 320 MiB that Consul's port keeps for a connection.
const REPLIES: usize = 44;

/// Replies after a second.
struct Later(Bytes);

impl Handler for Later {
    fn handle(&self, _: Call<'_>) -> HandlerFuture {
        let reply = Answer::Now(Reply::Encoded(self.0.clone()));
        HandlerFuture::pending(sleep(SECOND).map(|()| Ok(reply)))
    }

    fn probe(&self, _: &[u8]) -> Result<(), proconsul_msgpack::DecodeError> {
        Ok(())
    }
}

/// Lets all handlers finish, then reads one reply after another. Returns the number of whole replies.
async fn replies_that_arrive(io: DuplexStream, reply_bytes: usize) -> usize {
    let (control, _, driver) = Connection::new(io, Side::Client, Config::default());
    tokio::spawn(driver);
    let (mut request, mut header) = (Vec::new(), Vec::new());
    write_request_header(&mut request, "Test.Get", RequestSeq(1), None);
    request.push(0xc0);
    write_response_header(&mut header, b"", RequestSeq(1), b"Test.Get");
    let mut streams = Vec::new();
    for _ in 0..REPLIES {
        streams.push(control.open().await.unwrap());
        streams.last_mut().unwrap().write_all(&request).await.unwrap();
    }
    sleep(SECOND * 2).await;
    let (mut response, mut arrived) = (vec![0; header.len() + reply_bytes], 0);
    for mut stream in streams {
        arrived += usize::from(stream.read_exact(&mut response).await.is_ok());
    }
    arrived
}

#[tokio::test(start_paused = true)]
async fn only_consuls_port_discards_finished_replies_that_wait_for_their_turn() {
    static METHODS: [MethodRow; 1] = [MethodRow::bare("Test.Get")];
    let reply = encoded(&"x".repeat(8 * MIB)).unwrap();
    for is_consuls in [false, true] {
        let mut registry = Registry::new(&METHODS, Listener::Rpc);
        registry.insert(0, Later(reply.clone()));
        let service = if is_consuls { registry } else { registry.for_own_services(MIB) }.into_service();
        let (here, there) = duplex(MIB);
        tokio::spawn(Server::new(service.clone(), service.registry(), Limits::default()).session(there, connection()));
        assert_eq!(replies_that_arrive(here, reply.len()).await == REPLIES, !is_consuls);
    }

    let ((here, there), shared) = (duplex(MIB), reply.clone());
    let server = Server::builder().fallback(|_| sleep(SECOND).map(|()| Ok(shared))).build();
    tokio::spawn(server.session(there, connection()));
    assert_eq!(replies_that_arrive(here, reply.len()).await, REPLIES);
}

/// Returns a client, and the streams that it opens.
fn client() -> (MultiplexedClient, proconsul_yamux::Incoming) {
    let (here, there) = duplex(64 * 1024);
    let (_, incoming, driver) = Connection::new(there, Side::Server, Config::default());
    tokio::spawn(driver);
    (MultiplexedClient::new(here), incoming)
}

fn response(body: &[u8]) -> Vec<u8> {
    let mut response = Vec::new();
    write_response_header(&mut response, b"", RequestSeq(1), b"Test.Get");
    [&response, body].concat()
}

#[tokio::test(start_paused = true)]
async fn a_reply_without_a_declared_length_arrives_while_its_future_is_not_polled() {
    let ((client, mut incoming), reply) = (client(), vec!["x".repeat(1000); 3000]);
    let mut call = pin!(client.call::<Vec<String>>("Test.Get", &()));
    assert!((&mut call).now_or_never().is_none());
    let mut stream = incoming.accept().await.unwrap();
    let written = timeout(SECOND, stream.write_all(&response(&encoded(&reply).unwrap()))).await;
    written.expect("the client opens the window").unwrap();
    assert!(call.await.unwrap() == reply);
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_declares_too_many_bytes_is_refused_at_its_first_bytes() {
    let length = (REPLY_BYTES_MAX as u32 + 1).to_be_bytes();
    let mut compact = Vec::new();
    proconsul_compact::encode_into(&mut compact, &"x").unwrap();
    compact[1..5].copy_from_slice(&length);
    for start in [compact, [&[0xc6], &length[..]].concat()] {
        let (client, mut incoming) = client();
        let server = async {
            let mut stream = incoming.accept().await.unwrap();
            stream.write_all(&response(&start)).await.unwrap();
            stream
        };
        let (result, _open) = tokio::join!(timeout(SECOND, client.call::<()>("Test.Get", &())), server);
        let error = result.expect("the client does not wait for the rest").unwrap_err();
        assert!(matches!(error, CallError::TooLarge(_)) && error.to_string().contains("in parts"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unpolled_reply_gets_more_window_wherever_a_read_ends_in_its_headers() {
    let mut body = Vec::new();
    proconsul_compact::encode_into(&mut body, &"x".repeat(MIB)).unwrap();
    let header = Header { kind: Kind::Data, flags: Flags::ACK, stream: 1, length: INITIAL_WINDOW_BYTES };
    let frame = [&header.encode(), &response(&body)[..INITIAL_WINDOW_BYTES as usize]].concat();
    for cut in 1..HEADER_BYTES + response(&body[..16]).len() {
        let (here, mut server) = duplex(MIB);
        let client = MultiplexedClient::new(here);
        let mut call = pin!(client.call::<()>("Test.Get", &()));
        assert!((&mut call).now_or_never().is_none());
        assert!(server.read(&mut [0; 1024]).await.unwrap() > 0);
        for piece in [&frame[..cut], &frame[cut..]] {
            server.write_all(piece).await.unwrap();
            sleep(SECOND / 100).await;
        }
        let mut update = [0; HEADER_BYTES];
        assert!(server.read_exact(&mut update).now_or_never().is_some(), "a cut after {cut} bytes");
        let update = Header::decode(&update).unwrap();
        assert!(update.kind == Kind::WindowUpdate && update.length >= INITIAL_WINDOW_BYTES, "{cut}: {update:?}");
    }
}
