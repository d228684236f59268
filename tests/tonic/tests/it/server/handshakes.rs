//! The times of a handshake, on the server and on the client.
use std::{io, sync::Arc, time::Duration};

use proconsul_rpc::{Client, ClientBuilder, Route, ServerBuilder};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, copy_bidirectional, duplex},
    net::TcpStream,
    time::{Instant, sleep},
};
use tokio_rustls::TlsConnector;

use super::fixture::{frames::*, *};
use crate::fixture::{Pki, SessionClient, mutual, rustls_client, server_only};

/// Returns the default builder and one with a setting, each with the seconds of a handshake.
fn builders() -> [(ServerBuilder, u64); 2] {
    [(builder(), 120), (builder().handshake_timeout(7 * SECOND), 7)]
}

async fn seconds_until_closed(mut io: impl AsyncReadExt + Unpin) -> u64 {
    let began = Instant::now();
    let _ends_either_way = io.read_to_end(&mut Vec::new()).await;
    began.elapsed().as_secs()
}

#[tokio::test(start_paused = true)]
async fn a_server_closes_a_stalled_handshake_at_its_timeout() {
    let pki = Pki::new().unwrap();
    for (builder, seconds) in builders() {
        let piped = Piped::start(builder.tls(server_only(&pki))).await;
        for beginning in [&b""[..], b"\x03", b"\x16\x03\x01"] {
            let mut pipe = piped.pipe(1 << 16);
            pipe.write_all(beginning).await.unwrap();
            assert_eq!(seconds_until_closed(pipe).await, seconds, "{beginning:?}");
        }
        // The TLS handshake is complete, and neither a type byte nor HTTP/2's preface follows.
        for alpn in [None, Some("h2")] {
            let connector = TlsConnector::from(rustls_client(&pki, alpn));
            let tls = connector.connect("localhost".try_into().unwrap(), piped.pipe(1 << 16)).await.unwrap();
            assert_eq!(seconds_until_closed(tls).await, seconds, "{alpn:?}");
        }
    }
}

#[tokio::test]
async fn the_external_listener_has_the_same_timeout() {
    for (builder, seconds) in builders() {
        let server = builder.external_listener(ANY_PORT).bind(ANY_PORT).await.unwrap();
        let mut tcp = TcpStream::connect(server.external_address().unwrap()).await.unwrap();
        // The server's settings show that its timer runs.
        tcp.read_u8().await.unwrap();
        tokio::time::pause();
        sleep(Duration::from_secs(seconds / 2)).await;
        assert_eq!(server.connections().len(), 1);
        sleep(Duration::from_secs(seconds / 2 + 2)).await;
        assert_eq!(server.connections().len(), 0);
        tokio::time::resume();
    }
}

#[tokio::test(start_paused = true)]
async fn a_handshake_without_a_timeout_may_take_hours() {
    for unlimited in [Duration::ZERO, Duration::MAX] {
        let piped = Piped::start(builder().handshake_timeout(unlimited)).await;
        let mut pipe = piped.pipe(1 << 16);
        for part in [&[8][..], &[hello(), call(1, "Say", "")].concat()] {
            sleep(HOUR).await;
            pipe.write_all(part).await.unwrap();
        }
        next_of(&mut pipe, DATA).await;
    }
}

#[tokio::test(start_paused = true)]
async fn unfinished_handshakes_give_way_to_new_connections_and_do_not_delay_a_stop() {
    let pki = Pki::new().unwrap();
    let piped = Piped::start(builder().tls(server_only(&pki)).connections_max(2)).await;
    let mut stalled = Vec::new();
    for _ in 0..3 {
        let mut pipe = piped.pipe(1 << 16);
        pipe.write_all(b"\x16\x03\x01").await.unwrap();
        stalled.push(pipe);
    }
    assert_eq!(seconds_until_closed(stalled.remove(0)).await, 0);
    sleep(SECOND).await;
    assert_eq!(piped.server.connections().len(), 2);
    let began = Instant::now();
    piped.server.stop(HOUR).await;
    assert_eq!(began.elapsed().as_secs(), 0);
}

/// Returns a client whose connections pass nothing for their first seconds.
fn stalling_for(seconds: u64, piped: Arc<Piped>, has_tls: bool) -> ClientBuilder {
    Client::builder().servers(["127.0.0.1:1"]).hold(Duration::ZERO).connect_with(move |_, route| {
        let ((mut near, mut relay), mut far) = (duplex(1 << 16), piped.pipe(1 << 16));
        tokio::spawn(async move {
            sleep(Duration::from_secs(seconds)).await;
            copy_bidirectional(&mut relay, &mut far).await
        });
        async move {
            if route == Route::RpcMulti && !has_tls {
                near.write_u8(4).await?;
            }
            io::Result::<DuplexStream>::Ok(near)
        }
    })
}

/// In clear, the client waits for the server's first frame. With TLS, it waits within that handshake.
#[tokio::test(start_paused = true)]
async fn a_client_waits_for_a_slow_handshake_until_its_timeout_on_both_systems() {
    let pki = Pki::new().unwrap();
    for has_tls in [false, true] {
        let piped = Arc::new(Piped::start(if has_tls { builder().tls(mutual(&pki)) } else { builder() }).await);
        for (setting, stall, expected) in [(None, 19, (true, 19)), (None, 21, (false, 20)), (Some(30), 29, (true, 29))]
        {
            let mut client = stalling_for(stall, Arc::clone(&piped), has_tls);
            if has_tls {
                client = client.tls(mutual(&pki).domain_name("localhost"));
            }
            if let Some(seconds) = setting {
                client = client.connect_timeout(Duration::from_secs(seconds));
            }
            let (client, began) = (client.build().await.unwrap(), Instant::now());
            let outcome = |is_ok: bool| (is_ok, began.elapsed().as_secs());
            let outcomes = tokio::join!(async { outcome(say(client.channel(), "").await.is_ok()) }, async {
                outcome(SessionClient::new(&client).has_certificate().await.is_ok())
            });
            assert_eq!(outcomes, (expected, expected), "TLS: {has_tls}, a stall of {stall} s");
        }
    }
}
