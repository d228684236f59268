//! An API gateway with several certificates on a listener, a weight of 0, and a stripped prefix.
use std::{
    fs,
    io::{BufRead, BufReader, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::Arc,
    thread,
};

use rcgen::{CertificateParams, DnType, KeyPair};
use rustls::{ClientConfig, ClientConnection, RootCertStore, crypto::aws_lc_rs::default_provider};
use serde_json::json;
use tempfile::TempDir;

use super::{Envoy, register, responds, traffic::http_server};
use crate::support::{PROMPTLY, ReservedPort, http, until};

fn handshake(address: SocketAddr, roots: &RootCertStore, host: &'static str) -> std::io::Result<()> {
    let versions =
        ClientConfig::builder_with_provider(Arc::new(default_provider())).with_safe_default_protocol_versions();
    let config = Arc::new(versions.unwrap().with_root_certificates(roots.clone()).with_no_client_auth());
    let mut tcp = TcpStream::connect(address)?;
    tcp.set_read_timeout(Some(PROMPTLY))?;
    ClientConnection::new(config, host.try_into().unwrap()).unwrap().complete_io(&mut tcp).map(drop)
}

#[test]
#[ignore = "needs Envoy"]
fn each_host_of_a_listener_gets_its_own_certificate() {
    let (server, folder, mut roots) = (http_server(), TempDir::new().unwrap(), RootCertStore::empty());
    let hosts = ["a.test", "b.test", "c.test", "d.test"];
    let mut references = Vec::new();
    for (host, is_inline) in hosts.into_iter().zip([true, true, false, false]) {
        // As public CAs do, the certificate repeats its common name as an alternative name.
        let (mut params, key) = (CertificateParams::new([host.to_owned()]).unwrap(), KeyPair::generate().unwrap());
        params.distinguished_name.push(DnType::CommonName, host);
        let certificate = params.self_signed(&key).unwrap();
        roots.add(certificate.der().clone()).unwrap();
        let [certificate, key] = [("pem", certificate.pem()), ("key", key.serialize_pem())].map(|(ending, pem)| {
            let file = folder.path().join(format!("{host}.{ending}"));
            fs::write(&file, &pem).unwrap();
            if is_inline { pem } else { file.display().to_string() }
        });
        let kind = if is_inline { "inline-certificate" } else { "file-system-certificate" };
        server.write_entry(json!({"Kind": kind, "Name": host, "Certificate": certificate, "PrivateKey": key}));
        references.push(json!({"Kind": kind, "Name": host}));
    }
    let port = ReservedPort::new();
    let listener =
        json!({"Name": "main", "Port": port.address.port(), "Protocol": "http", "TLS": {"Certificates": references}});
    server.write_entry(json!({"Kind": "api-gateway", "Name": "edge", "Listeners": [listener]}));
    let rules = json!([{"Services": [{"Name": "web"}]}]);
    server.write_entry(json!({"Kind": "http-route", "Name": "shop", "Parents": [{"Name": "edge"}], "Rules": rules}));
    let _gateway = Envoy::start(&server, "edge", "api-gateway", json!({}));
    for host in hosts {
        until(host, || handshake(port.address, &roots, host), Result::is_ok).unwrap();
    }
}

#[test]
#[ignore = "needs Envoy"]
fn a_weight_of_zero_gets_no_request_and_a_stripped_prefix_leaves_one_slash() {
    let application = TcpListener::bind("127.0.0.1:0").unwrap();
    let proxy = json!({"DestinationServiceName": "blue", "LocalServicePort": application.local_addr().unwrap().port()});
    thread::spawn(move || {
        for mut connection in application.incoming().map_while(Result::ok) {
            let lines = BufReader::new(&connection).lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n");
            let _closed = write!(
                connection,
                "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{head}",
                head.len()
            );
        }
    });
    let (server, port) = (http_server(), ReservedPort::new());
    // `green` has no proxy, so its requests would fail.
    register(&server, json!({"Service": "green"}));
    let listener = json!({"Name": "main", "Port": port.address.port(), "Protocol": "http"});
    server.write_entry(json!({"Kind": "api-gateway", "Name": "edge", "Listeners": [listener]}));
    let services = json!([{"Name": "blue", "Weight": 1}, {"Name": "green", "Weight": 0}]);
    let stripping = json!({
        "Matches": [{"Path": {"Match": "prefix", "Value": "/v1.0"}}], "Filters": {"URLRewrite": {"Path": "/"}}, "Services": services,
    });
    let rules = json!([stripping, {"Services": services}]);
    server.write_entry(json!({"Kind": "http-route", "Name": "shop", "Parents": [{"Name": "edge"}], "Rules": rules}));
    let _proxies = [
        Envoy::start(&server, "blue-proxy", "connect-proxy", proxy),
        Envoy::start(&server, "edge", "api-gateway", json!({})),
    ];
    responds(port.address, 200);
    for (sent, arrived) in
        [("/v1.0/count?a=b", "/count?a=b"), ("/v1.0", "/"), ("/v1.0/", "/"), ("/v2/a", "/v2/a")].repeat(5)
    {
        let response = http::request(port.address, "GET", sent, &[], b"").unwrap();
        assert!(response.text().starts_with(&format!("GET {arrived} ")), "{sent}: {}", response.text());
    }
}
