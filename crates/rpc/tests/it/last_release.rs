//! Clients and servers of the last release get the bytes that they send each other, and stored schemas of each format still pass.
mod shop; // the recorded service

use bytes::Bytes;
use proconsul_rpc::{Client, Schema, Server};
use proconsul_yamux::{Config, Connection, Side, internal::ControlExt as _};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::timeout,
};

use crate::fixture::*;

/// The forms of the recorded calls.
const FORMS: [&str; 2] = ["compact", "msgpack"];

/// Returns the method, the request and the response of each call that was recorded in this form.
fn recorded(form: &str) -> Vec<(&'static str, Vec<u8>, Vec<u8>)> {
    let bytes =
        |hex: &str| (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect();
    let lines = include_str!("last_release/shop.txt").lines().map(|line| Vec::from_iter(line.split(' ')));
    let calls = lines.filter(|it| it[0] == form).map(|it| (it[1], bytes(it[2]), bytes(it[3])));
    Some(Vec::from_iter(calls)).filter(|calls| calls.len() == 8).unwrap()
}

/// Clears the two numbers that differ between runs: the time that is left, and a watched value's hash.
fn comparable(mut bytes: Vec<u8>) -> Bytes {
    for key in [&b"\xa7Timeout\xcf"[..], b"\xa6Digest\xcf"] {
        if let Some(at) = bytes.windows(key.len()).position(|window| window == key) {
            bytes[at + key.len()..][..8].fill(0);
        }
    }
    // In the compact form, a watch's reply ends with the hash and the index 0, and then its shapes follow.
    if bytes.ends_with(b"\x93\xa5Value\xa6Digest\xa5Index") {
        let at = bytes.windows(6).position(|window| window[0] == 0xc9 && window[5] == 0x51).unwrap();
        let end = at + 10 + u32::from_be_bytes(*bytes[at + 6..].first_chunk().unwrap()) as usize;
        bytes[end - 9..end - 1].fill(0);
    }
    bytes.into()
}

/// A server responds in the form of each request.
#[tokio::test]
async fn a_client_of_the_last_release_gets_the_responses_of_its_own_version() {
    let builder = Server::builder().service(shop::ShopServer::new(())).service(shop::StandardServer::new(()));
    let server = builder.bind(ANY_PORT).await.unwrap();
    let mut socket = TcpStream::connect(server.address()).await.unwrap();
    socket.write_u8(4).await.unwrap();
    let (control, _streams, driver) = Connection::new(socket, Side::Client, Config::default());
    tokio::spawn(driver);
    for (method, request, expected) in FORMS.into_iter().flat_map(recorded) {
        let mut stream = control.open().await.unwrap();
        stream.write_all(&request).await.unwrap();
        let mut response = vec![0; expected.len()];
        timeout(MINUTE, stream.read_exact(&mut response)).await.unwrap().unwrap();
        assert_eq!(comparable(response), comparable(expected), "{method}");
    }
}

#[tokio::test]
async fn a_server_of_the_last_release_gets_the_requests_of_its_own_version() {
    for form in FORMS {
        replay_responses(form).await;
    }
}

async fn replay_responses(form: &str) {
    for (method, expected, response) in recorded(form) {
        let listener = TcpListener::bind(ANY_PORT).await.unwrap();
        let client = Client::connect(listener.local_addr().unwrap()).await.unwrap();
        let replay = async {
            let (mut socket, _) = listener.accept().await.unwrap();
            assert_eq!(socket.read_u8().await.unwrap(), 4);
            let (control, mut streams, driver) = Connection::new(socket, Side::Server, Config::default());
            if form == "compact" {
                control.offer_extension(2);
            }
            tokio::spawn(driver);
            let mut stream = streams.accept().await.unwrap();
            // A client sends items only after the server has opened the stream, and may drop the call once it has the last reply.
            let last = if method.ends_with("Relay") { 5 } else { response.len() };
            let mut request = vec![0; expected.len()];
            stream.write_all(&response[..response.len() - last]).await.unwrap();
            stream.read_exact(&mut request).await.unwrap();
            assert_eq!(comparable(request), comparable(expected), "{method}");
            stream.write_all(&response[response.len() - last..]).await.unwrap();
            (control, streams, stream)
        };
        timeout(MINUTE, async { tokio::join!(replay, shop::call(&client, method)) }).await.unwrap();
    }
}

#[test]
fn a_schema_file_of_either_format_passes_for_the_same_types() {
    let schema = Schema::of::<shop::ShopClient>().allow_unchecked("Order.payment");
    for earlier in
        [include_str!("last_release/shop-format-1.schema"), include_str!("last_release/shop-format-2.schema")]
    {
        assert_eq!(schema.breaking_changes(&earlier.parse().unwrap()), [""; 0]);
    }
}
