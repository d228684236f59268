//! A reload closes the connections that its settings would refuse, and no others.
use proconsul_mux::{
    GRPC_PORT, GRPC_TLS_PORT, Reason, Route,
    driver::{
        Settings,
        dial::{Dialled, Via},
    },
    internal::DialledExt as _,
};
use proconsul_tls::{
    MinVersion, Policy, Tls,
    create::{self, CaRequest},
    watch::{Look, Watch},
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::{
    TlsConnector,
    rustls::{ClientConfig, crypto::aws_lc_rs::default_provider, version::TLS12},
};

use super::lab::{Holder, Port, ends, eventually, lab, says, settings, within};

fn reload(tls: &Tls, change: impl FnOnce(&mut Policy)) {
    let mut settings = tls.settings();
    change(&mut settings.internal_rpc);
    tls.update(settings).unwrap();
}

fn start(change: impl FnOnce(&mut Policy)) -> (Port, Tls) {
    let tls = lab().load(Holder::Server, change);
    (Port::start(settings(Some(tls.clone()))), tls)
}

/// Returns a connection that its handler has greeted.
async fn open(port: &Port, route: Route, via: &Via) -> Dialled {
    let mut io = port.dial(route, via).await.unwrap();
    says(&mut io, format!("{}:", proconsul_mux::internal::row_of(route).unwrap().label).as_bytes()).await;
    io
}

async fn echoes(io: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    io.write_all(b"still here").await.unwrap();
    io.flush().await.unwrap();
    says(io, b"still here").await;
}

fn closed_by_reloads(port: &Port) -> u64 {
    port.registry.reasons().iter().filter(|(reason, _)| *reason == Reason::TlsReloaded).map(|(_, count)| count).sum()
}

#[tokio::test]
async fn verify_incoming_closes_connections_in_clear_and_without_a_certificate() {
    let (port, tls) = start(|_| {});
    let mut plain = open(&port, Route::RpcMulti, &Via::Plain).await;
    let mut anonymous = open(&port, Route::RpcMulti, &lab().type_byte(Holder::Nobody)).await;
    let mut enrolling = open(&port, Route::RpcInsecure, &lab().type_byte(Holder::Nobody)).await;
    let mut verified = open(&port, Route::RpcMulti, &lab().native(Holder::Client, &["consul/rpc-multi"])).await;
    let mut undecided = port.connect().await;
    eventually(async || (port.registry.len() == 5).then_some(())).await;

    reload(&tls, |policy| policy.verify_incoming = true);
    ends(&mut plain).await;
    ends(&mut anonymous).await;
    undecided.write_all(&[4]).await.unwrap();
    assert_eq!(ends(&mut undecided).await, b"");
    eventually(async || (closed_by_reloads(&port) == 3).then_some(())).await;
    echoes(&mut enrolling).await;
    echoes(&mut verified).await;
}

#[tokio::test]
async fn verify_server_hostname_closes_a_clients_connection_on_a_route_for_servers() {
    let (port, tls) = start(|policy| policy.verify_incoming = true);
    let mut of_server = open(&port, Route::RaftForwarding, &lab().type_byte(Holder::Server)).await;
    let mut of_agent = open(&port, Route::RpcMulti, &lab().type_byte(Holder::Client)).await;
    let mut of_impostor = open(&port, Route::RaftForwarding, &lab().type_byte(Holder::Client)).await;
    reload(&tls, |policy| policy.verify_server_hostname = true);
    ends(&mut of_impostor).await;
    echoes(&mut of_server).await;
    echoes(&mut of_agent).await;
}

#[tokio::test]
async fn each_port_follows_its_own_policy() {
    let (server_port, tls) = start(|_| {});
    let with_grpc = |verify_incoming: bool| proconsul_tls::Settings {
        internal_rpc: Policy { verify_incoming: !verify_incoming, ..tls.settings().internal_rpc },
        grpc: Policy { verify_incoming, ..tls.settings().internal_rpc },
        ..tls.settings()
    };
    tls.update(proconsul_tls::Settings { grpc: tls.settings().internal_rpc, ..tls.settings() }).unwrap();
    let [plain_port, tls_port] = [&GRPC_PORT, &GRPC_TLS_PORT]
        .map(|row| Port::start(Settings { only: Some(row), ..settings(Some(tls.clone())) }));
    let mut plain = plain_port.connect().await;
    says(&mut plain, format!("{}:", GRPC_PORT.label).as_bytes()).await;
    let dial = lab().dial(Holder::Nobody);
    let mut anonymous = TlsConnector::from(dial.config).connect(dial.name, tls_port.connect().await).await.unwrap();
    says(&mut anonymous, format!("{}:", GRPC_TLS_PORT.label).as_bytes()).await;
    let mut internal = open(&server_port, Route::RpcMulti, &Via::Plain).await;

    tls.update(with_grpc(false)).unwrap();
    ends(&mut internal).await;
    echoes(&mut anonymous).await;
    tls.update(with_grpc(true)).unwrap();
    ends(&mut anonymous).await;
    echoes(&mut plain).await;
}

#[tokio::test]
async fn a_removed_ca_closes_its_clients_connections() {
    let (port, tls) = start(|policy| policy.verify_incoming = true);
    let mut io = open(&port, Route::RpcMulti, &lab().type_byte(Holder::Client)).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, create::ca(&CaRequest::default()).unwrap().cert_pem).unwrap();
    reload(&tls, |policy| policy.ca_file = Some(file.path().into()));
    ends(&mut io).await;
    eventually(async || (closed_by_reloads(&port) == 1).then_some(())).await;
}

#[tokio::test]
async fn a_changed_ca_file_closes_connections_only_at_a_reload_that_was_asked_for() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let (port, tls) = start(|policy| {
        std::fs::copy(policy.ca_file.replace(file.path().into()).unwrap(), &file).unwrap();
        policy.verify_incoming = true;
    });
    let via = lab().type_byte(Holder::Client);
    let mut io = open(&port, Route::RpcMulti, &via).await;
    let mut dialled = open(&port, Route::RpcMulti, &via).await.following_reloads(&tls, &via);
    echoes(&mut dialled).await;

    std::fs::write(&file, create::ca(&CaRequest::default()).unwrap().cert_pem).unwrap();
    assert!(matches!(Watch::new(tls.clone()).look(), Look::Reloaded));
    echoes(&mut dialled).await;
    echoes(&mut io).await;

    tls.reload().unwrap();
    dialled.write_all(b"a secret").await.unwrap_err();
    ends(&mut io).await;
}

#[tokio::test]
async fn a_higher_minimum_version_closes_older_connections() {
    let (port, tls) = start(|_| {});
    let mut dial = lab().dial(Holder::Nobody);
    let builder = ClientConfig::builder_with_provider(default_provider().into())
        .with_protocol_versions(&[&TLS12])
        .unwrap()
        .dangerous();
    let verifier = std::sync::Arc::new(proconsul_tls::internal::ServerVerifier::AcceptAny);
    dial.config = builder.with_custom_certificate_verifier(verifier).with_no_client_auth().into();
    let mut newer = open(&port, Route::RpcMulti, &lab().type_byte(Holder::Nobody)).await;
    let mut older = open(&port, Route::RpcMulti, &Via::TypeByte(dial)).await;
    reload(&tls, |policy| policy.min_version = MinVersion::Tls13);
    ends(&mut older).await;
    echoes(&mut newer).await;
}

#[tokio::test]
async fn a_dialled_connection_fails_once_the_settings_would_dial_otherwise() {
    let (port, _) = start(|_| {});
    let tls = lab().load(Holder::Client, |policy| policy.verify_outgoing = false);
    let mut plain = open(&port, Route::RpcMulti, &Via::Plain).await.following_reloads(&tls, &Via::Plain);
    let via = lab().type_byte(Holder::Client);
    let mut encrypted = open(&port, Route::RpcMulti, &via).await.following_reloads(&tls, &via);
    echoes(&mut plain).await;

    // The reader waits already when the reload comes.
    let reloading = async { reload(&tls, |policy| policy.verify_server_hostname = true) };
    let (read, ()) = tokio::join!(biased; within(plain.read_u8()), reloading);
    assert!(read.unwrap_err().to_string().contains("plaintext"));
    plain.write_all(b"a secret").await.unwrap_err();
    echoes(&mut encrypted).await;

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, create::ca(&CaRequest::default()).unwrap().cert_pem).unwrap();
    reload(&tls, |policy| policy.ca_file = Some(file.path().into()));
    encrypted.write_all(b"a secret").await.unwrap_err();
}

#[tokio::test]
async fn a_port_with_own_routes_follows_its_certificates() {
    use proconsul_mux::{Dialler, Match::Alpn};
    let (listener, tls) =
        (tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap(), lab().load(Holder::Client, |_| {}));
    let address = listener.local_addr().unwrap();
    let mut port = proconsul_mux::Port::new(listener).tls(tls.clone());
    let mut route = port.route("own", [Alpn("own")]);
    tokio::spawn(port.run(std::future::pending::<()>()));
    let connect = async |holder| {
        let dial = lab().dial(holder);
        Dialler::new(Alpn("own")).tls(dial.config, dial.name).connect(address).await
    };
    connect(Holder::Nobody).await.expect_err("the port's certificate is not a server's");

    tls.update(lab().load(Holder::Server, |_| {}).settings()).unwrap();
    let mut anonymous = connect(Holder::Nobody).await.unwrap();
    let _accepted = route.accept().await.unwrap();
    reload(&tls, |policy| policy.verify_incoming = true);
    ends(&mut anonymous).await;
    let _known = connect(Holder::Client).await.unwrap();
    assert_eq!(route.accept().await.unwrap().peer_certificates().len(), 1);
}
