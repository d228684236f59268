//! The client's addresses and certificates, and servers that are not what it expects.
use std::{fmt::Display, time::Duration};

use futures_util::TryStreamExt;
use proconsul_rpc::{
    CallError, Certificates, Client, ClientBuilder, GrpcClientSettings, Listener,
    rustls::{
        ServerConfig,
        crypto::aws_lc_rs::default_provider,
        pki_types::{PrivateKeyDer, pem::PemObject},
    },
};
use tokio::{
    io::AsyncWriteExt,
    net::{TcpListener, UnixListener},
};
use tokio_stream::wrappers::UnixListenerStream;
use tonic::transport::{self, server::TcpIncoming};

use crate::fixture::*;

fn to(server: impl Display) -> ClientBuilder {
    Client::builder().servers([server]).hold(Duration::ZERO)
}

/// Calls both RPC systems, and returns whether each has seen a certificate.
async fn call_both(client: ClientBuilder) -> [Result<bool, CallError>; 2] {
    let client = client.build().await.unwrap();
    let by_grpc = say(client.channel(), "certificates").await.map(|chain| chain != "None");
    [by_grpc.map_err(CallError::from), SessionClient::new(&client).has_certificate().await]
}

async fn assert_not_run(client: ClientBuilder, remedy: &str) {
    for error in call_both(client).await.map(Result::unwrap_err) {
        assert!(!error.may_have_run() && error.to_string().contains(remedy), "{remedy}: {error:?}");
    }
}

/// The server's own limit stands in for a deadline that it notices before the client does.
#[tokio::test]
async fn a_timeout_that_tonics_server_reports_is_no_error_of_the_handler() {
    let tcp = TcpIncoming::bind(ANY_PORT.parse().unwrap()).unwrap();
    let client = to(tcp.local_addr().unwrap()).build().await.unwrap();
    let mut server = transport::Server::builder().timeout(Duration::from_millis(1));
    tokio::spawn(server.add_service(echo()).serve_with_incoming(tcp));
    let error = CallError::from(say(client.channel(), "hang").await.unwrap_err());
    assert!(matches!(error, CallError::MayHaveRun(_)) && error.is_timeout(), "{error:?}");
    assert_eq!(error.to_string(), "the call may have run: Timeout expired (gRPC status Cancelled)");
    assert!(matches!(CallError::from(tonic::Status::cancelled("by the handler")), CallError::Failed(_)));
}

#[tokio::test]
async fn tonics_server_is_called_by_every_kind_of_address() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("echo.sock");
    let tcp = TcpIncoming::bind(ANY_PORT.parse().unwrap()).unwrap();
    let address = tcp.local_addr().unwrap();
    let show_uri = tower::util::MapRequestLayer::new(|mut request: http::Request<tonic::body::Body>| {
        let uri = request.uri().to_string().parse().unwrap();
        request.headers_mut().insert("uri", uri);
        request
    });
    let server = transport::Server::builder().layer(show_uri).add_service(echo());
    tokio::spawn(server.clone().serve_with_incoming(tcp));
    tokio::spawn(server.serve_with_incoming(UnixListenerStream::new(UnixListener::bind(&path).unwrap())));
    let by_name = format!("localhost:{}", address.port());
    for (client, authority) in [
        (to(address), address.to_string()),
        (to(format!("http://{by_name}/")).hold(HOUR), by_name),
        (to(format!("unix://{}", path.display())), "localhost".into()),
        (to(address).grpc_settings(GrpcClientSettings::default().authority("shop".parse().unwrap())), "shop".into()),
    ] {
        let uri = say(client.build().await.unwrap().channel(), "header uri").await.unwrap();
        assert_eq!(uri, format!("http://{authority}/echo.Echo/Say"));
    }
}

#[tokio::test]
async fn a_port_that_needs_the_type_byte_is_called_at_the_first_attempt() {
    let tcp = TcpIncoming::bind(ANY_PORT.parse().unwrap()).unwrap();
    let address = tcp.local_addr().unwrap();
    let like_consul = tcp.try_filter_map(|tcp| async move {
        let mut first = [0];
        tcp.peek(&mut first).await?;
        Ok((first != *b"P").then_some(tcp))
    });
    let _server = builder().listen(Listener::incoming(like_consul)).await.unwrap();
    assert_eq!(call_both(to(address)).await.map(Result::unwrap), [false; 2]);
}

#[tokio::test]
async fn ordinary_certificates_serve_both_systems_on_tcp_and_on_a_unix_socket() {
    let pki = Pki::new().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let socket = format!("unix://{}/echo.sock", folder.path().display());
    let key = PrivateKeyDer::from_pem_slice(pki.server.key_pem.as_bytes()).unwrap();
    let own = ServerConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![der(&pki.server.cert_pem)], key)
        .unwrap();
    let anonymous = Certificates::ca_pem(&pki.ca);
    let known = anonymous.clone().identity_pem(&pki.client.cert_pem, &pki.client.key_pem);
    for (of_server, of_client, is_known) in [
        (server_only(&pki), anonymous.clone().domain_name("echo.example"), false),
        (mutual(&pki), known.clone(), true),
        (mutual(&pki).optional_client_certificates(), known, true),
        (mutual(&pki).optional_client_certificates(), anonymous, false),
        (Certificates::rustls_server(own), Certificates::rustls_client(rustls_client(&pki, None)), false),
    ] {
        let on_tcp = builder().tls(of_server.clone()).bind(ANY_PORT).await.unwrap();
        let on_unix = builder().tls(of_server).bind(&socket).await.unwrap();
        for server in [on_tcp.address().to_string(), format!("https://{}", on_tcp.address()), socket.clone()] {
            assert_eq!(call_both(to(server).tls(of_client.clone())).await.map(Result::unwrap), [is_known; 2]);
        }
        on_unix.stop(Duration::ZERO).await;
    }
}

#[tokio::test]
async fn the_files_of_ordinary_certificates_reload() {
    let folder = tempfile::tempdir().unwrap();
    let [ca, certificate, key] = ["ca", "certificate", "key"].map(|name| folder.path().join(name));
    let rotate = || {
        let pki = Pki::new().unwrap();
        for (path, pem) in [(&ca, &pki.ca), (&certificate, &pki.server.cert_pem), (&key, &pki.server.key_pem)] {
            std::fs::write(path, pem).unwrap();
        }
        pki
    };
    rotate();
    let server = builder().tls(Certificates::server_files(&certificate, &key)).bind(ANY_PORT).await.unwrap();
    let patient = || to(server.address()).hold(60 * SECOND);
    let old_client = patient().tls(Certificates::ca_file(&ca)).build().await.unwrap();
    let new_client = patient().tls(Certificates::ca_pem(rotate().ca)).build().await.unwrap();
    for client in [new_client, old_client] {
        say(client.channel(), "").await.unwrap();
    }
}

#[tokio::test]
async fn a_mismatch_of_tls_or_of_the_protocol_has_not_run_and_names_the_remedy() {
    let pki = Pki::new().unwrap();
    let stranger = Pki::new().unwrap();
    let trusting = || Certificates::ca_pem(&pki.ca);
    let clear = builder().bind(ANY_PORT).await.unwrap();
    let secure = builder().tls(server_only(&pki)).bind(ANY_PORT).await.unwrap();
    let closed = builder().tls(mutual(&pki)).bind(ANY_PORT).await.unwrap();
    let optional = builder().tls(mutual(&pki).optional_client_certificates()).bind(ANY_PORT).await.unwrap();
    assert_not_run(to(secure.address()), "TLS").await;
    assert_not_run(to(clear.address()).tls(trusting()), "use neither `tls` nor https://").await;
    assert_not_run(to(secure.address()).tls(trusting().domain_name("other.example")), "`Certificates::domain_name`")
        .await;
    assert_not_run(to(secure.address()).tls(mutual(&pki)), "not valid for server.dc1.consul").await;
    assert_not_run(to(format!("https://{}", secure.address())), "`Certificates::ca_file`").await;
    assert_not_run(to(closed.address()).tls(trusting()), "CertificateRequired").await;
    let forged = trusting().identity_pem(stranger.client.cert_pem, stranger.client.key_pem);
    assert_not_run(to(optional.address()).tls(forged), "fatal alert").await;

    for greeting in ["HTTP/1.1 400 Bad Request\r\n\r\n", "SSH-2.0-example\r\n"] {
        let listener = TcpListener::bind(ANY_PORT).await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut tcp, _)) = listener.accept().await {
                tcp.write_all(greeting.as_bytes()).await.unwrap();
            }
        });
        assert_not_run(to(address), "port").await;
    }
}

#[tokio::test]
async fn settings_that_would_weaken_tls_silently_are_rejected() {
    let pki = Pki::new().unwrap();
    let own = Certificates::rustls_client(rustls_client(&pki, None));
    for (client, remedy) in [
        (to("http://127.0.0.1:1").tls(own.clone()), "write https://"),
        (to("http://127.0.0.1:1").servers(["https://127.0.0.1:2"]), "write https://"),
        (to("unix://echo.sock").connect_with(async |_, _| Ok(tokio::io::empty())), "`connect_with`"),
        (to("127.0.0.1:1").tls(Certificates::ca_pem("ca.pem")), "pass PEM"),
        (to("127.0.0.1:1").tls(server_only(&pki)), "they are a server's"),
        (to("127.0.0.1:1").tls(own.clone().identity_pem("", "")), "set them there"),
        (to("127.0.0.1:1").tls(own.domain_name("two words")), "a DNS name"),
    ] {
        assert!(client.build().await.unwrap_err().to_string().contains(remedy), "{remedy}");
    }
    for (certificates, remedy) in [
        (Certificates::system_roots().identity_pem(&pki.server.cert_pem, &pki.server.key_pem), "they are a client's"),
        (server_only(&pki).optional_client_certificates(), "without a CA"),
    ] {
        assert!(builder().tls(certificates).bind(ANY_PORT).await.unwrap_err().to_string().contains(remedy), "{remedy}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_connect_timeout_covers_a_silent_server_on_both_systems() {
    let silent = to("127.0.0.1:1").connect_with(async |_, _| {
        // The connection holds both ends of its input, so that it stays open.
        let (near, far) = tokio::io::duplex(1);
        Ok(tokio::io::join(tokio::io::AsyncReadExt::chain(near, far), tokio::io::sink()))
    });
    tokio::time::timeout(3 * SECOND, assert_not_run(silent.connect_timeout(SECOND), "stayed silent")).await.unwrap();
}

#[tokio::test]
async fn a_handler_on_tonics_server_cannot_claim_that_it_has_not_run() {
    let tcp = TcpIncoming::bind(ANY_PORT.parse().unwrap()).unwrap();
    let client = to(tcp.local_addr().unwrap()).build().await.unwrap();
    tokio::spawn(transport::Server::builder().add_service(echo()).serve_with_incoming(tcp));
    let status = say(client.channel(), "corrupt").await.unwrap_err();
    assert!(status.message() == CORRUPT && !status.metadata().contains_key(MARKS[0]));
    assert!(CallError::from(status).may_have_run());
}
