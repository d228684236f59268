//! The gRPC port in TLS, where no byte and no name chooses a route.
use std::sync::Arc;

use proconsul_mux::{GRPC_TLS_PORT, Reason, driver::Settings};
use proconsul_tls::{Dial, Tls};
use tokio::io::AsyncWriteExt;
use tokio_rustls::{TlsConnector, rustls::ClientConfig};

use super::lab::{Holder, Port, lab, says, settings, within};

/// A port that speaks gRPC in TLS, with the certificates and the policy of the server port.
fn grpc_port(tls: &Tls) -> Port {
    let policy = tls.settings().internal_rpc;
    let tls = Tls::load(proconsul_tls::Settings { grpc: policy, ..tls.settings() }).expect("loads");
    Port::start(Settings { only: Some(&GRPC_TLS_PORT), ..settings(Some(tls)) })
}

/// Dials with these ALPN names, checks the route, and returns the agreed name.
async fn agrees_on(port: &Port, names: &[&str]) -> Option<String> {
    let Dial { config, name } = lab().dial(Holder::Client);
    let mut config = ClientConfig::clone(&config);
    config.alpn_protocols = names.iter().map(|name| name.as_bytes().to_vec()).collect();
    let connects = TlsConnector::from(Arc::new(config)).connect(name, port.connect().await);
    let mut io = within(connects).await.unwrap_or_else(|error| panic!("{names:?}: {error}"));
    io.write_all(b"hello").await.expect("sent");
    says(&mut io, b"grpc_tls_port:hello").await;
    io.get_ref().1.alpn_protocol().map(|name| String::from_utf8_lossy(name).into_owned())
}

#[tokio::test]
async fn h2_is_agreed_on_where_it_is_offered_and_no_other_offer_is_refused() {
    let port = grpc_port(&lab().load(Holder::Server, |policy| policy.verify_incoming = true));
    for (names, agreed) in [
        (&["h2"][..], Some("h2")),
        (&["grpc-exp", "h2"], Some("h2")),
        (&["h2", "http/1.1"], Some("h2")),
        (&[], None),
        (&["grpc-exp"], None),
        (&["http/1.1", "consul/rpc-grpc"], None),
    ] {
        assert_eq!(agrees_on(&port, names).await.as_deref(), agreed, "{names:?}");
    }
}

#[tokio::test]
async fn bytes_that_are_no_handshake_are_refused() {
    let port = grpc_port(&lab().load(Holder::Server, |_| {}));
    assert_eq!(port.refuses(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await, Reason::TlsNotTls);
    // The header of a ClientHello without the rest.
    assert_eq!(port.refuses(&[0x16, 3, 1, 0, 5, 1, 0, 0, 1, 0]).await, Reason::TlsNotTls);
}
