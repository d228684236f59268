//! Limits of connections, the server's keepalive, and its address.
use futures_util::future::try_join_all;
use proconsul_rpc::GrpcServerSettings;
use proconsul_testkit::ReservedPort;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{Instant, sleep, timeout},
};
use tonic::transport::{
    Certificate, ClientTlsConfig, Endpoint, Identity,
    server::{TcpConnectInfo, TlsConnectInfo},
};

use super::fixture::{frames::*, *};
use crate::fixture::{Pki, der, mutual};

#[tokio::test]
async fn many_clients_behind_one_address_are_served() {
    let server = builder().bind(ANY_PORT).await.unwrap();
    let endpoint = Endpoint::from_shared(format!("http://{}", server.address())).unwrap();
    let channels: Vec<_> = (0..120).map(|_| endpoint.connect_lazy()).collect();
    try_join_all(channels.iter().map(|channel| say(channel.clone(), ""))).await.unwrap();
}

#[tokio::test]
async fn a_dropped_server_frees_its_address() {
    let ports = [ReservedPort::new(), ReservedPort::new()];
    let server = builder().external_listener(ports[0].address).bind(ports[1].address).await.unwrap();
    let addresses = [server.address(), server.external_address().unwrap()];
    drop(server);
    for address in addresses {
        std::net::TcpListener::bind(address).unwrap();
    }
}

#[tokio::test]
async fn each_connection_has_its_own_certificate_and_address_unless_the_server_does_without() {
    let pki = Pki::new().unwrap();
    let checks_address = tonic::service::InterceptorLayer::new(|request: tonic::Request<()>| {
        let secure = request.extensions().get::<TlsConnectInfo<TcpConnectInfo>>();
        assert!(secure.is_none_or(|secure| secure.get_ref().remote_addr() == request.remote_addr()));
        Ok(request)
    });
    for (builder, has_certs) in [(builder(), true), (builder().without_peer_certs(), false)] {
        let server = builder.grpc_layer(checks_address).tls(mutual(&pki)).bind(ANY_PORT).await.unwrap();
        for client in [&pki.client, &pki.server, &pki.client] {
            let identity = Identity::from_pem(&client.cert_pem, &client.key_pem);
            let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&pki.ca)).identity(identity);
            let endpoint = Endpoint::from_shared(format!("https://{}", server.address())).unwrap();
            let seen = say(endpoint.tls_config(tls).unwrap().connect_lazy(), "certificates").await.unwrap();
            assert_eq!(seen, format!("{:?}", has_certs.then(|| [der(&client.cert_pem)])));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_silent_connections_locks_nobody_out() {
    for beginning in [&b""[..], b"P", b"\x08", b"\x04", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"] {
        let piped = Piped::start(builder().connections_max(10)).await;
        let earlier = piped.channel().await;
        say(earlier.clone(), "").await.unwrap();
        let mut flood: Vec<_> = (0..50).map(|_| piped.pipe(1000)).collect();
        for pipe in &mut flood {
            pipe.write_all(beginning).await.unwrap();
        }
        timeout(3 * SECOND, say(piped.channel().await, "")).await.unwrap().unwrap();
        say(earlier, "").await.unwrap();
        assert!(piped.server.connections().len() <= 10);
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_without_a_stream_gives_way_after_a_final_goaway() {
    let yamux = |kind: u8, flags: u8, stream: u8| [0, kind, 0, flags, 0, 0, 0, stream, 0, 0, 0, 0];
    let pings = [&[4][..], &yamux(2, 1, 0).repeat(5)].concat();
    // Peers without an address have the connections of 100 clients.
    for (builder, places) in [(builder().connections_max(4), 4), (builder().connections_per_client(1), 100)] {
        let piped = Piped::start(builder).await;
        let open = async |first: &[u8]| {
            let mut pipe = piped.pipe(1 << 16);
            pipe.write_all(first).await.unwrap();
            pipe
        };
        let mut used = vec![open(&[&pings[..], &yamux(1, 1, 1)].concat()).await];
        let (mut grpc, mut session) = (open(&hello()).await, open(&pings).await);
        for _ in 3..places {
            used.push(open(&[hello(), call(1, "Say", "")].concat()).await);
        }
        sleep(SECOND).await;
        let mut channels = Vec::new();
        for _ in 0..2 {
            channels.push(piped.channel().await);
            say(channels[channels.len() - 1].clone(), "").await.unwrap();
            assert_eq!(piped.server.connections().len(), places);
        }
        assert_eq!(next_of(&mut grpc, GOAWAY).await.1[..8], [0; 8], "no stream, and no error");
        assert_eq!(next(&mut grpc).await, None);
        let mut frames = Vec::new();
        session.read_to_end(&mut frames).await.unwrap();
        assert_eq!((frames.len(), frames[5 * 12 + 1]), (6 * 12, 3), "five pongs, and a GoAway");
        let reasons = piped.server.connections().reasons();
        assert!(matches!(reasons[..], [(reason, 2)] if reason.label() == "idle"), "{reasons:?}");
        next_of(&mut open(&hello()).await, GOAWAY).await;
        assert_eq!(piped.server.connections().len(), places, "the others are in use");
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_names_its_setting() {
    // Peers without an address have the connections of 100 clients.
    for (builder, admitted, setting) in [
        (builder().connections_max(3), 3, "`connections_max`"),
        (builder().connections_per_client(1), 100, "`connections_per_client`"),
    ] {
        let piped = Piped::start(builder).await;
        let mut open = Vec::new();
        for _ in 0..admitted {
            open.push(piped.channel().await);
            say(open[open.len() - 1].clone(), "").await.unwrap();
        }
        let mut refused = piped.pipe(1000);
        refused.write_all(&hello()).await.unwrap();
        assert!(String::from_utf8_lossy(&next_of(&mut refused, GOAWAY).await.1).contains(setting));
        let page = piped.http1("GET /", "", b"").await;
        assert!(page.starts_with("HTTP/1.1 503") && page.contains(setting), "{page}");
        assert!(piped.server.connections().closed()[0].detail.as_ref().unwrap().contains(setting));
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_may_rest_for_an_hour_within_a_call() {
    let piped = Piped::start(builder()).await;
    let mut pipe = piped.pipe(1 << 16);
    pipe.write_all(&[hello(), frame(HEADERS, END_HEADERS, 1, &block("Chat"))].concat()).await.unwrap();
    sleep(HOUR).await;
    pipe.write_all(&frame(DATA, 0, 1, &framed(&sized(1)))).await.unwrap();
    assert_eq!(next_of(&mut pipe, DATA).await.1, framed(&sized(1)));
}

/// The client is as nginx: it grants a huge window, and sends nothing while it passes a response on.
#[tokio::test(start_paused = true)]
async fn a_client_that_takes_bytes_is_alive_and_one_that_stops_is_not() {
    let settings = GrpcServerSettings::default().keepalive(3 * SECOND, 2 * SECOND);
    let piped = Piped::start(builder().grpc_settings(settings)).await;
    let mut pipe = piped.pipe(1 << 16);
    pipe.write_all(&[hello(), call(1, "Split", "flood")].concat()).await.unwrap();
    for _ in 0..60 {
        pipe.read_exact(&mut [0; 5000]).await.expect("the connection stays open");
        sleep(SECOND).await;
    }
    assert_eq!(piped.server.connections().len(), 1);
    sleep(6 * SECOND).await;
    assert_eq!(piped.server.connections().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_is_told_to_go_and_is_closed_even_if_it_ignores_the_ping() {
    let piped =
        Piped::start(builder().grpc_settings(GrpcServerSettings::default().max_connection_idle(5 * SECOND))).await;
    let (mut pipe, began) = (piped.pipe(1 << 16), Instant::now());
    pipe.write_all(&[hello(), call(1, "Split", "ten")].concat()).await.unwrap();
    let (_, first) = next_of(&mut pipe, GOAWAY).await;
    assert_eq!((began.elapsed().as_secs(), &first[..]), (15, &b"\x7f\xff\xff\xff\0\0\0\0max_idle"[..]));
    let (_, last) = next_of(&mut pipe, GOAWAY).await;
    assert_eq!((began.elapsed().as_secs(), &last[..4]), (35, &[0, 0, 0, 1][..]));
    assert_eq!(next(&mut pipe).await, None);
}
