use std::sync::Arc;

use ::http::{HeaderMap, Response};
use bytes::Bytes;
use proconsul_tls::provider;
use rustls::{
    RootCertStore, ServerConfig,
    pki_types::PrivateKeyDer,
    server::WebPkiClientVerifier,
    sign::{CertifiedKey, SingleCertAndKey},
};
use tokio::net::UdpSocket;
use tokio_rustls::TlsAcceptor;

use super::{Status::*, *};
use crate::{
    host::AgentTls,
    outbound::{dial::Stream, test_targets::listen},
};

/// Serves HTTP/2: gRPC's health protocol, and `up` for any other path.
async fn serve_h2(stream: impl Stream) -> Option<()> {
    let mut connection = h2::server::handshake(stream).await.ok()?;
    while let Some(Ok((request, mut respond))) = connection.accept().await {
        tokio::spawn(async move {
            let is_grpc = request.uri().path() == "/grpc.health.v1.Health/Check";
            let message = if is_grpc { request.into_body().data().await?.ok()? } else { Bytes::new() };
            if message.ends_with(b"missing") {
                let head = Response::builder().header("grpc-status", "5").header("grpc-message", "unknown%20service");
                return respond.send_response(head.body(()).ok()?, true).ok().map(drop);
            }
            let mut body = respond.send_response(Response::new(()), false).ok()?;
            let status = if message.ends_with(b"down") { 2 } else { 1 };
            body.send_data(if is_grpc { vec![0, 0, 0, 0, 2, 8, status].into() } else { Bytes::from("up") }, false)
                .ok()?;
            body.send_trailers(HeaderMap::from_iter([("grpc-status".parse().ok()?, 0.into())])).ok()
        });
    }
    None
}

async fn h2_server(tls: Option<TlsAcceptor>) -> String {
    let (listener, address) = listen().await;
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            match &tls {
                None => drop(tokio::spawn(serve_h2(stream))),
                Some(tls) => drop(tls.accept(stream).await.map(|stream| tokio::spawn(serve_h2(stream)))),
            }
        }
    });
    address
}

fn mutual_tls() -> (TlsAcceptor, AgentTls) {
    mutual_tls_for("web.test")
}

/// Returns a server for `name` that requires its own certificate of clients, and the agent's side of it.
fn mutual_tls_for(name: &str) -> (TlsAcceptor, AgentTls) {
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = rcgen::CertificateParams::new([name.to_owned()]).unwrap().self_signed(&key).unwrap();
    let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let pair = CertifiedKey::from_der(vec![certificate.der().clone()], key, provider()).unwrap();
    let pair = Arc::new(SingleCertAndKey::from(pair));
    let mut roots = RootCertStore::empty();
    roots.add(certificate.der().clone()).unwrap();
    let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), provider().clone()).build().unwrap();
    let builder =
        ServerConfig::builder_with_provider(provider().clone()).with_safe_default_protocol_versions().unwrap();
    let mut config = builder.with_client_cert_verifier(clients).with_cert_resolver(pair.clone());
    config.alpn_protocols = vec![b"h2".to_vec()];
    (
        Arc::new(config).into(),
        AgentTls { ca_pems: vec![certificate.pem()], certificate: Some(pair), ..AgentTls::default() },
    )
}

#[tokio::test]
async fn tcp_passes_if_the_port_accepts() {
    let ((_listener, open), (_socket, closed)) = (listen().await, refusing());
    let tcp = |address: &str| CheckType { tcp: address.into(), ..periodic() };
    assert_eq!(run(tcp(&open)).await, (Passing, format!("TCP connect {open}: Success")));
    assert_eq!(run(tcp(&closed)).await, (Critical, format!("dial tcp {closed}: connect: connection refused")));
    let silent = CheckType { tcp_use_tls: true, tls_skip_verify: true, timeout: SHORT, ..tcp(&open) };
    assert_eq!(run(silent).await, (Critical, "context deadline exceeded".into()));
}

#[tokio::test]
async fn udp_passes_in_silence_and_fails_at_a_closed_port() {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    let check = CheckType { udp: address.to_string().into(), timeout: SHORT, ..periodic() };
    assert_eq!(run(check.clone()).await, (Passing, format!("UDP connect {address}: Success")));
    // A socket that is connected to another peer keeps the port, and rejects the check's datagram.
    socket.connect(address).await.unwrap();
    let (status, output) = run(CheckType { timeout: GoDuration::ZERO, ..check }).await;
    assert!(status == Critical && output.ends_with(&format!("->{address}: read: connection refused")), "{output}");
}

#[tokio::test]
async fn grpc_reports_the_serving_status_or_the_error() {
    let (address, (_socket, closed), (_listener, silent)) = (h2_server(None).await, refusing(), listen().await);
    let grpc = |target: &str| CheckType { grpc: target.into(), ..periodic() };
    assert_eq!(run(grpc(&address)).await, (Passing, format!("gRPC check {address}: success")));
    let dial_error = format!("\"transport: Error while dialing: dial tcp {closed}: connect: connection refused\"");
    let cases = [
        (grpc(&format!("{address}/down")), format!("gRPC {address}/down serving status: NOT_SERVING")),
        (grpc(&format!("{address}/missing")), "rpc error: code = NotFound desc = unknown service".into()),
        (grpc(&closed), format!("rpc error: code = Unavailable desc = connection error: desc = {dial_error}")),
        (
            CheckType { timeout: SHORT, ..grpc(&silent) },
            "rpc error: code = DeadlineExceeded desc = context deadline exceeded".into(),
        ),
    ];
    for (check, output) in cases {
        assert_eq!(run(check).await, (Critical, output));
    }
}

#[tokio::test]
async fn an_h2_ping_needs_a_pong() {
    let (address, (_listener, silent)) = (h2_server(None).await, listen().await);
    assert_eq!(
        run(CheckType { h2ping: address.into(), ..periodic() }).await,
        (Passing, "HTTP2 ping was successful".into())
    );
    let check = CheckType { h2ping: silent.into(), timeout: SHORT, ..periodic() };
    assert_eq!(run(check).await, (Critical, "HTTP2 ping failed: context deadline exceeded".into()));
}

#[tokio::test]
async fn every_kind_verifies_the_certificate_and_follows_the_agents_tls() {
    let (acceptor, trusting) = mutual_tls();
    let address = h2_server(Some(acceptor)).await;
    let distrusting = AgentTls { ca_pems: mutual_tls().1.ca_pems, ..trusting.clone() };
    let current = Arc::new(parking_lot::Mutex::new(trusting.clone()));
    let source = current.clone();
    let tls = TlsClient::new(move || Some(source.lock().clone()));
    let named = CheckType { tls_server_name: "web.test".into(), ..periodic() };
    let checks = tls_checks(&address, &named);
    for check in &checks {
        *current.lock() = trusting.clone();
        let (status, output) = run_with(check.clone(), &tls, "").await;
        assert_eq!(status, Passing, "{output}");
        let (status, output) =
            run_with(CheckType { tls_server_name: "other.test".into(), ..check.clone() }, &tls, "").await;
        assert!(status == Critical && output.contains("failed to verify certificate"), "{output}");
        *current.lock() = distrusting.clone();
        let (status, output) = run_with(check.clone(), &tls, "").await;
        assert!(status == Critical && output.contains("x509: certificate signed by unknown authority"), "{output}");
        assert_eq!(run_with(CheckType { tls_skip_verify: true, ..check.clone() }, &tls, "").await.0, Passing);
    }
    // Without the agent's TLS there is no client certificate.
    assert_eq!(run(CheckType { tls_skip_verify: true, ..checks[0].clone() }).await.0, Critical);
}

/// Returns a check of each kind that uses TLS.
fn tls_checks(address: &str, base: &CheckType) -> [CheckType; 4] {
    [
        CheckType { http: format!("https://{address}/").into(), ..base.clone() },
        CheckType { tcp: address.into(), tcp_use_tls: true, ..base.clone() },
        CheckType { grpc: address.into(), grpc_use_tls: true, ..base.clone() },
        CheckType { h2ping: address.into(), h2ping_use_tls: true, ..base.clone() },
    ]
}

#[tokio::test]
async fn a_wildcard_covers_one_label_and_itself() {
    let (acceptor, trusting) = mutual_tls_for("*.internal");
    let (address, tls) = (h2_server(Some(acceptor)).await, TlsClient::new(move || Some(trusting.clone())));
    for (name, expected) in [
        ("Web.internal.", Passing),
        ("*.internal", Passing),
        ("a.web.internal", Critical),
        ("*.web.internal", Critical),
        ("internal", Critical),
        ("web.internal:443", Critical),
    ] {
        for check in tls_checks(&address, &CheckType { tls_server_name: name.into(), ..periodic() }) {
            let (status, output) = run_with(check, &tls, "").await;
            assert!(status == expected && (status == Passing || output.contains("not valid for")), "{name}: {output}");
        }
    }
}

#[tokio::test]
async fn without_verification_any_certificate_name_and_local_address_pass() {
    let key = PrivateKeyDer::try_from(rcgen::KeyPair::generate().unwrap().serialize_der()).unwrap();
    let key = provider().key_provider.load_private_key(key).unwrap();
    let pair = SingleCertAndKey::from(CertifiedKey::new(vec![b"unreadable".to_vec().into()], key));
    let mut only_p521 = rustls::crypto::CryptoProvider::clone(provider());
    only_p521.kx_groups.retain(|group| group.name() == rustls::NamedGroup::secp521r1);
    let builder = ServerConfig::builder_with_provider(only_p521.into()).with_safe_default_protocol_versions().unwrap();
    let mut config = builder.with_no_client_auth().with_cert_resolver(Arc::new(pair));
    config.alpn_protocols = vec![b"h2".to_vec()];
    let address = h2_server(Some(Arc::new(config).into())).await;
    for (host, name) in [("127.0.0.1", "*.shop.test"), ("[::]", "web:443"), ("0.0.0.0", ""), ("", "")] {
        let base = CheckType { tls_skip_verify: true, tls_server_name: name.into(), ..periodic() };
        for check in tls_checks(&address.replace("127.0.0.1", host), &base) {
            let (status, output) = run(check).await;
            assert_eq!(status, Passing, "{output}");
        }
    }
}
