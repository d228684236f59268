//! Mistakes that the builders reject, each with its remedy.
use proconsul_proto_public::pbdns::dns_service_server::DnsServiceServer;
use proconsul_rpc::{BuildError, Certificates, Client, Method, OwnProtocol, Server, ServerBuilder, TestCa};
use proconsul_tls::create::{self, CaRequest, CertRequest};

use crate::fixture::*;

#[track_caller]
fn assert_says<T: std::fmt::Debug>(result: Result<T, BuildError>, text: &str) {
    let error = result.unwrap_err();
    assert!(error.to_string().contains(text), "{error}");
}

fn with_protocols(protocols: &[OwnProtocol]) -> ServerBuilder {
    protocols.iter().fold(Server::builder(), |builder, protocol| builder.protocol(*protocol, async |_| Ok(())))
}

#[tokio::test]
async fn a_server_with_a_mistake_does_not_start() {
    use OwnProtocol::{Alpn, TypeByte};
    let node = Node::new("alpha");
    let dns = || DnsServiceServer::from_arc(node.clone());
    let taken = Server::builder().bind(ANY_PORT).await.unwrap();
    let certificates = TestCa::new().unwrap().server().unwrap();
    for (builder, text) in [
        (
            node.builder().service(LaboratoryServer::from_arc(node.clone())),
            "two methods are named Lab.Name: add each service once",
        ),
        (node.builder().grpc(dns()), "named hashicorp.consul.dns.DNSService: add each service once"),
        (Server::builder().service(Method::once("Dotless", async |_, (): ()| Ok(()))), "write it as Service.Method"),
        (Server::builder().external_grpc(dns()), "call `external_listener`"),
        (Server::builder().external_listener(taken.address()), "name a free `host:port`"),
        (with_protocols(&[TypeByte(4)]), "TypeByte(4) is reserved: choose another"),
        (with_protocols(&[TypeByte(0x16)]).tls(certificates.clone()), "is reserved"),
        (with_protocols(&[TypeByte(3)]).tls(certificates.clone()), "is reserved"),
        (with_protocols(&[Alpn("")]).tls(certificates), "is reserved"),
        (Server::builder().peer_protocol(TypeByte(1), async |_| Ok(())), "`peer_protocol` needs mTLS"),
        (with_protocols(&[TypeByte(b'P')]), "is reserved"),
        (with_protocols(&[Alpn("h2")]), "is reserved"),
        (with_protocols(&[TypeByte(42), TypeByte(42)]), "has two handlers"),
        (with_protocols(&[Alpn("mine")]), "needs TLS: call `tls`"),
    ] {
        assert_says(builder.bind(ANY_PORT).await, text);
    }
    assert_says(Server::builder().bind("127.0.0.1").await, "name a free `host:port`");
}

#[tokio::test]
async fn a_key_must_match_its_certificate_on_either_side() {
    let ca = create::ca(&CaRequest::default()).unwrap();
    let issued = create::cert(&CertRequest::default(), &ca.cert_pem, &ca.key_pem).unwrap();
    let mixed = Certificates::from_pem(&ca.cert_pem, issued.cert_pem, &ca.key_pem);
    let remedy = "it is the key of another certificate; name the one that was made with this";
    assert_says(Server::builder().tls(mixed.clone()).bind(ANY_PORT).await, remedy);
    assert_says(Client::builder().servers(["127.0.0.1:1"]).tls(mixed).build().await, remedy);

    let missing = Certificates::from_files("no-ca.pem", "no-cert.pem", "no-key.pem");
    assert_says(Server::builder().tls(missing).bind(ANY_PORT).await, "no-cert.pem");
}

#[tokio::test(start_paused = true)]
async fn a_client_with_a_mistake_is_not_built() {
    let server = Server::builder().in_memory().await.unwrap();
    let certificates = TestCa::new().unwrap().client("a").unwrap();
    for (builder, text) in [
        (Client::builder(), "the client has no server: name one with `servers`"),
        (Client::builder().discover(futures_util::stream::pending()), "the client has no server"),
        (Client::builder().servers(["127.0.0.1:1", "127.0.0.1"]), "\"127.0.0.1\" has no address"),
        (Client::builder().servers([server.address()]), "no server has port 0"),
        (Client::builder().in_memory(&server).token("two\nlines"), "visible ASCII"),
        (Client::builder().in_memory(&server).tls(certificates), "no TLS with `in_memory`"),
    ] {
        assert_says(builder.build().await, text);
    }
}
