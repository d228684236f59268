//! Keys on P-521, which Consul takes: a CA, a server and a client of it. `golden/p521` is made by OpenSSL 3.0, good for a hundred years;
//! `server-sha256` is signed with SHA-256, which `openssl x509 -req` takes where nothing is said.
use std::path::Path;

use proconsul_tls::{Incoming, MinVersion, Outgoing, Policy, Tls};

use crate::support::{Lab, dial, settings};

fn load(cert: &str, key: &str, change: impl FnOnce(&mut Policy)) -> Tls {
    let file = |name: &str| Some(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/p521").join(name));
    let mut policy = Policy {
        ca_file: file("ca.pem"),
        cert_file: file(cert),
        key_file: file(key),
        verify_incoming: true,
        verify_outgoing: true,
        verify_server_hostname: true,
        ..Policy::default()
    };
    change(&mut policy);
    Tls::load(settings(policy)).expect("loads")
}

#[test]
fn both_sides_show_them_and_check_them() {
    let client = load("client.pem", "client-key.pem", |_| {});
    let to = client.outgoing(Outgoing::TypeByte { dc: "dc1" }).expect("a name").expect("in TLS");
    for cert in ["server.pem", "server-sha256.pem"] {
        for min_version in [MinVersion::Tls12, MinVersion::Tls13] {
            let server = load(cert, "server-key.pem", |policy| policy.min_version = min_version);
            let (_, seen) = dial(&server, Incoming::TypeByte, &to).both();
            assert_eq!(seen.peer.len(), 1, "{cert}");
        }
    }
}

#[test]
fn a_client_of_another_ca_is_refused() {
    let server = load("server.pem", "server-key.pem", |_| {});
    let lab = Lab::new();
    let stranger = lab.load(|policy| policy.verify_outgoing = true);
    let to = stranger.outgoing(Outgoing::TypeByte { dc: "dc1" }).expect("a name").expect("in TLS");
    assert!(dial(&server, Incoming::TypeByte, &to).client.is_err());
}
