//! TLS 1.3 within the mesh, and the verification of a JWT provider's server.
use std::{
    fs,
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    sync::Arc,
    thread,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use rcgen::{CertifiedKey, KeyPair};
use rustls::{ServerConfig, ServerConnection, StreamOwned, crypto::aws_lc_rs::default_provider, version::TLS13};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::{
    Server,
    guards::{KEYS, TOKEN, provide, serving_pair, token_of, write_intentions},
    responds_to,
    traffic::http_server,
};

#[test]
#[ignore = "needs Envoy"]
fn sidecars_connect_if_only_their_listeners_require_tls_1_3() {
    let server = http_server();
    server.write_entry(json!({"Kind": "mesh", "TLS": {"Incoming": {"TLSMinVersion": "TLSv1_3"}}}));
    let (_port, [_web, caller]) = serving_pair(&server);
    caller.shows("/stats?usedonly&filter=ssl.versions", "TLSv1.3");
}

/// Starts a server of [`KEYS`] that requires TLS 1.3, and returns its port.
fn key_server(CertifiedKey { cert, signing_key }: &CertifiedKey<KeyPair>) -> u16 {
    let versions = ServerConfig::builder_with_provider(default_provider().into()).with_protocol_versions(&[&TLS13]);
    let (chain, key) = (vec![cert.der().clone()], signing_key.serialize_der().try_into().unwrap());
    let config = Arc::new(versions.unwrap().with_no_client_auth().with_single_cert(chain, key).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (port, keys) =
        (listener.local_addr().unwrap().port(), String::from_utf8(STANDARD.decode(KEYS).unwrap()).unwrap());
    thread::spawn(move || {
        for tcp in listener.incoming().map_while(Result::ok) {
            let mut tls = StreamOwned::new(ServerConnection::new(Arc::clone(&config)).unwrap(), tcp);
            let _end_of_head = BufReader::new(&mut tls).lines().map_while(Result::ok).find(String::is_empty);
            let _refused =
                write!(tls, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{keys}", keys.len());
        }
    });
    port
}

#[test]
#[ignore = "needs Envoy"]
fn keys_are_taken_only_from_a_server_with_a_trusted_certificate_for_its_name() {
    let [public, private, misnamed] = ["localhost", "localhost", "other.test"]
        .map(|name| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap());
    let roots = NamedTempFile::new().unwrap();
    fs::write(&roots, public.cert.pem()).unwrap();
    let keys = json!({"ports": {"server": 0, "serf_lan": 0, "admin": -1, "http": 0, "dns": -1}});
    let server = Server::start_with(&keys, &[("SSL_CERT_FILE", roots.path().as_ref())]);
    server.write_entry(json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}));
    let (to_web, _sidecars) = serving_pair(&server);
    // Each status differs from the one before, so it shows that the change has arrived.
    for (pair, has_ca, status) in
        [(&private, false, 403), (&public, false, 200), (&misnamed, true, 403), (&private, true, 200)]
    {
        let ca = if has_ca { json!({"TrustedCA": {"InlineString": pair.cert.pem()}}) } else { Value::Null };
        let uri = format!("https://localhost:{}/keys", key_server(pair));
        let remote = json!({"URI": uri, "RequestTimeoutMs": 2000, "JWKSCluster": {"TLSCertificates": ca}});
        provide(&server, "good", &json!({"Remote": remote}));
        write_intentions(&server, "web", &json!([{"Name": "caller", "Action": "allow"}]), &token_of("good"));
        responds_to(&[TOKEN], to_web.address, status);
    }
}
