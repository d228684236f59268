//! mTLS on every way in, and protocols of the user's own.
use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use proconsul_proto_public::pbdns::dns_service_server::DnsServiceServer;
use proconsul_rpc::{Certificates, Client, OwnConnection, OwnProtocol, Server, ServerBuilder, TestCa};
use proconsul_tls::create::{self, CaRequest, CertRequest, Kind, Pair};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::{
    TlsConnector,
    client::TlsStream,
    rustls::{
        ClientConfig, RootCertStore,
        crypto::aws_lc_rs::default_provider,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    },
};

use crate::fixture::*;

async fn client(server: &Server, certificates: Option<Certificates>) -> Client {
    let builder = Client::builder().servers([server.address()]).hold(Duration::ZERO);
    certificates.into_iter().fold(builder, |builder, certificates| builder.tls(certificates)).build().await.unwrap()
}

#[tokio::test]
async fn both_systems_show_the_certificate_and_refuse_callers_without_one() {
    let ca = TestCa::new().unwrap();
    let node = Node::new("alpha");
    let server = node.builder().tls(ca.server().unwrap()).bind(ANY_PORT).await.unwrap();
    let known = client(&server, Some(ca.client("billing").unwrap())).await;
    assert!(LaboratoryClient::new(&known).seen().await.unwrap().names.contains(&"billing".to_owned()));
    assert!(query::<Seen>(known.channel(), "seen").await.unwrap().names.contains(&"billing".to_owned()));

    for certificates in [None, Some(TestCa::new().unwrap().client("billing").unwrap())] {
        let stranger = client(&server, certificates).await;
        LaboratoryClient::new(&stranger).sleep(Duration::ZERO).await.unwrap_err();
        query::<String>(stranger.channel(), "name").await.unwrap_err();
    }
    // Type byte 7 is Consul's way in for callers without a certificate.
    let io = handshake(server.address(), &[7], ca.pem(), None, "").await.unwrap();
    proconsul_netrpc::client::Client::new(io).call::<String>("Lab.Sleep", &Duration::ZERO).await.unwrap_err();
    assert_eq!(node.begun(), 0);
}

#[tokio::test]
async fn a_client_certificate_cannot_pose_as_a_server() {
    let ca = TestCa::new().unwrap();
    let impostor = Node::new("impostor").builder().tls(ca.client("a").unwrap()).bind(ANY_PORT).await.unwrap();
    let client = client(&impostor, Some(ca.client("b").unwrap())).await;
    assert_not_run(LaboratoryClient::new(&client).sleep(Duration::ZERO).await, "server.dc1.consul");
}

/// A CA, a server's certificate for `server.eu.example`, and a client's certificate.
pub(crate) fn issue() -> [Pair; 3] {
    let ca = create::ca(&CaRequest::default()).unwrap();
    let [server, client] = [Kind::Server { node: None }, Kind::Client].map(|kind| {
        let request = CertRequest { kind, dc: "eu".into(), domain: "example".into(), ..CertRequest::default() };
        create::cert(&request, &ca.cert_pem, &ca.key_pem).unwrap()
    });
    [ca, server, client]
}

#[tokio::test]
async fn certificates_come_from_files_under_any_server_name() {
    let folder = tempfile::tempdir().unwrap();
    let [ca, of_server, of_client] = issue();
    let files = |prefix: &str, pair: &Pair| {
        let [ca, certificate, key] =
            [("ca", &ca.cert_pem), ("cert", &pair.cert_pem), ("key", &pair.key_pem)].map(|(name, text)| {
                let path = folder.path().join(format!("{prefix}-{name}.pem"));
                std::fs::write(&path, text).unwrap();
                path
            });
        Certificates::from_files(ca, certificate, key).server_name("eu", "example")
    };
    let server = Node::new("alpha").builder().tls(files("server", &of_server)).bind(ANY_PORT).await.unwrap();
    let client = client(&server, Some(files("client", &of_client))).await;
    assert_eq!(LaboratoryClient::new(&client).name().await.unwrap(), "alpha");
    assert_eq!(query::<String>(client.channel(), "name").await.unwrap(), "alpha");
}

/// Writes `preamble`, and makes a handshake with rustls alone.
async fn handshake(
    to: SocketAddr,
    preamble: &[u8],
    ca: &str,
    own: Option<&Pair>,
    alpn: &str,
) -> io::Result<TlsStream<TcpStream>> {
    let certificate = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(certificate(ca)).unwrap();
    let builder = ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    let mut config = match own {
        Some(own) => {
            let key = PrivateKeyDer::from_pem_slice(own.key_pem.as_bytes()).unwrap();
            builder.with_client_auth_cert(vec![certificate(&own.cert_pem)], key).unwrap()
        }
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols.extend((!alpn.is_empty()).then(|| alpn.into()));
    let mut tcp = TcpStream::connect(to).await?;
    tcp.write_all(preamble).await?;
    TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), tcp).await
}

#[tokio::test]
async fn the_external_listener_requires_a_certificate_unless_it_is_told_otherwise() {
    let ca = TestCa::new().unwrap();
    for is_open in [false, true] {
        let certificates =
            if is_open { ca.server().unwrap().anonymous_external_clients() } else { ca.server().unwrap() };
        let builder =
            Server::builder().external_grpc(DnsServiceServer::from_arc(Node::new("alpha"))).external_listener(ANY_PORT);
        let server = builder.tls(certificates).bind(ANY_PORT).await.unwrap();
        let ca = ca.pem().to_owned();
        let anonymous = Client::builder().servers(server.external_address()).connect_with(move |address, _| {
            let ca = ca.clone();
            async move { handshake(address, &[], &ca, None, "h2").await }
        });
        assert_eq!(query::<String>(anonymous.build().await.unwrap().channel(), "name").await.is_ok(), is_open);
    }
}

/// Adds two protocols, which respond to one byte with their name, that byte, and whether the client has a certificate.
fn with_own_protocols(builder: ServerBuilder, protocols: &[(OwnProtocol, &'static str)]) -> ServerBuilder {
    protocols.iter().fold(builder, |builder, &(protocol, name)| {
        builder.protocol(protocol, move |mut connection: OwnConnection| async move {
            let byte = char::from(connection.read_u8().await?);
            let response = format!("{name} {byte} {}", connection.certificate().is_some());
            connection.write_all(response.as_bytes()).await?;
            connection.shutdown().await
        })
    })
}

async fn exchange(mut io: impl AsyncRead + AsyncWrite + Unpin, request: &[u8]) -> String {
    let mut response = String::new();
    // The write and the read fail if the server refuses the connection.
    let _ = io.write_all(request).await;
    let _ = io.read_to_string(&mut response).await;
    response
}

#[tokio::test]
async fn a_protocol_of_the_user_has_the_tls_policy_of_the_port() {
    let protocols = [(OwnProtocol::TypeByte(b'G'), "byte"), (OwnProtocol::Alpn("example/own"), "alpn")];
    let plain = with_own_protocols(Server::builder(), &protocols[..1]).bind(ANY_PORT).await.unwrap();
    assert_eq!(exchange(TcpStream::connect(plain.address()).await.unwrap(), b"GE").await, "byte E false");

    let [ca, of_server, of_client] = issue();
    let certificates = Certificates::from_pem(&ca.cert_pem, of_server.cert_pem, of_server.key_pem);
    // The connection after byte 7 has no handler, and is closed at the timeout of a handshake.
    let builder = Server::builder().tls(certificates).handshake_timeout(Duration::from_secs(5));
    let server = with_own_protocols(builder, &protocols).bind(ANY_PORT).await.unwrap();
    assert_eq!(exchange(TcpStream::connect(server.address()).await.unwrap(), b"GE").await, "");
    for (preamble, own, alpn, request, expected) in [
        (&[3][..], Some(&of_client), "", "GE", "byte E true"),
        (&[], Some(&of_client), "example/own", "E", "alpn E true"),
        (&[3], None, "", "GE", ""),
        (&[7], None, "", "GE", ""),
        (&[], None, "example/own", "E", ""),
    ] {
        let io = handshake(server.address(), preamble, &ca.cert_pem, own, alpn).await.unwrap();
        assert_eq!(exchange(io, request.as_bytes()).await, expected, "{preamble:?} {alpn}");
    }
}

#[tokio::test]
async fn a_protocol_of_the_user_hears_of_a_stop_and_is_cancelled_after_the_grace_period() {
    let builder = Server::builder().protocol(OwnProtocol::TypeByte(42), async |mut connection| {
        connection.write_all(b"1").await?;
        connection.stopping().await;
        connection.write_all(b"2").await?;
        std::future::pending().await
    });
    let server = builder.bind(ANY_PORT).await.unwrap();
    let mut socket = TcpStream::connect(server.address()).await.unwrap();
    socket.write_u8(42).await.unwrap();
    assert_eq!(socket.read_u8().await.unwrap(), b'1');
    assert_eq!(server.connections().entries()[0].label(), "own");
    assert_eq!(tokio::join!(server.stop(Duration::from_millis(100)), exchange(socket, b"")).1, "2");
}
