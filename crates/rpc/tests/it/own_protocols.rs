//! Custom protocols on the bytes and names of Consul's other routes, their dialler, and protocols that only servers may speak.
use std::io;

use proconsul_rpc::{
    Certificates, OwnConnection, OwnDialler,
    OwnProtocol::{self, Alpn, TypeByte},
    Server, TestCa,
};
use proconsul_tls::create::{self, CaRequest, CertRequest, Kind};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::fixture::{ANY_PORT, LaboratoryClient, Node};

const PROTOCOLS: [OwnProtocol; 5] = [TypeByte(1), TypeByte(7), TypeByte(42), Alpn("consul/raft"), Alpn("acme/raft")];

async fn greet(mut connection: OwnConnection) -> io::Result<()> {
    connection.write_u8(7).await?;
    connection.shutdown().await
}

async fn greeting(server: &Server, protocol: OwnProtocol, certificates: &Certificates) -> io::Result<u8> {
    OwnDialler::new(protocol, certificates.clone()).unwrap().connect(server.address()).await?.read_u8().await
}

#[tokio::test]
async fn a_server_without_tls_leaves_free_every_byte_but_those_of_its_rpc_systems() {
    let free = || (0..=u8::MAX).filter(|byte| ![0, 4, 8, b'P'].contains(byte));
    let builder = free().fold(Node::new("alpha").builder(), |builder, byte| builder.protocol(TypeByte(byte), greet));
    let server = builder.bind(ANY_PORT).await.unwrap();
    for byte in free() {
        let mut connection = TcpStream::connect(server.address()).await.unwrap();
        connection.write_u8(byte).await.unwrap();
        assert_eq!(connection.read_u8().await.unwrap(), 7, "{byte}");
    }
    let client = proconsul_rpc::Client::connect(server.address()).await.unwrap();
    assert_eq!(LaboratoryClient::new(&client).name().await.unwrap(), "alpha");
}

#[tokio::test]
async fn a_peer_protocol_admits_only_servers_and_another_protocol_admits_clients_too() {
    let ca = TestCa::new().unwrap();
    let [of_server, of_client] = [ca.server().unwrap(), ca.client("billing.internal").unwrap()];
    let anonymous = Certificates::ca_pem(ca.pem()).domain_name("server.dc1.consul");
    let of_stranger = TestCa::new().unwrap().server().unwrap();
    for protocol in PROTOCOLS {
        let builder = || Server::builder().tls(of_server.clone().optional_client_certificates());
        let open = builder().protocol(protocol, greet).bind(ANY_PORT).await.unwrap();
        assert_eq!(greeting(&open, protocol, &of_client).await.unwrap(), 7);

        let server = builder().peer_protocol(protocol, greet).bind(ANY_PORT).await.unwrap();
        assert_eq!(greeting(&server, protocol, &of_server).await.unwrap(), 7);
        for certificates in [&of_client, &anonymous] {
            greeting(&server, protocol, certificates).await.unwrap_err();
        }
        let error = greeting(&server, protocol, &of_stranger).await.unwrap_err();
        assert!(error.to_string().contains(&format!("cannot connect to {}", server.address())), "{error}");
    }
}

#[tokio::test]
async fn the_domain_name_of_the_certificates_names_the_servers() {
    let ca = create::ca(&CaRequest::default()).unwrap();
    let issue = |names: &[&str]| {
        let dns_names = names.iter().map(|name| (*name).to_owned()).collect();
        let request = CertRequest { kind: Kind::Server { node: None }, dns_names, ..CertRequest::default() };
        let pair = create::cert(&request, &ca.cert_pem, &ca.key_pem).unwrap();
        Certificates::ca_pem(&ca.cert_pem).identity_pem(pair.cert_pem, pair.key_pem)
    };
    let start = |certificates| Server::builder().tls(certificates).peer_protocol(TypeByte(1), greet).bind(ANY_PORT);
    let error = start(issue(&["queue.internal"])).await.unwrap_err();
    assert!(error.to_string().contains("`domain_name`"), "{error}");

    let [own, other] = [issue(&["queue.internal"]), issue(&[])].map(|issued| issued.domain_name("queue.internal"));
    let server = start(own.clone()).await.unwrap();
    assert_eq!(greeting(&server, TypeByte(1), &own).await.unwrap(), 7);
    greeting(&server, TypeByte(1), &other).await.unwrap_err();
}
