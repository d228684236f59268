//! Certificates and files with one fault each, and files that change while the server runs.
use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use proconsul_mux::internal::HTTP2_PREFACE;
use proconsul_server::{Server, StartError};
use proconsul_tls::{Dial, Outgoing, Policy, Tls};
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose};
use rustls::{ClientConfig, pki_types::CertificateDer};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::timeout,
};
use tokio_rustls::{TlsAcceptor, TlsConnector, client::TlsStream};

use crate::support::{
    NEIGHBOUR_IP, Neighbour, PEER_IP, dial,
    pki::{CLIENT_NAME, Identity, Pki, SERVER_NAME, expired, not_yet_valid},
    promptly, read_until_closed,
    reasons::{end_reasons, ended},
    start,
    tls::{Begin, SINGLE, TLS, TLS_INSECURE, client, connect_and_ping, handshake, ping},
};

/// Type byte of raft. The server holds such a connection open until it receives something invalid.
const RAFT: u8 = 1;

fn only_for(usage: ExtendedKeyUsagePurpose) -> impl FnOnce(&mut CertificateParams) {
    move |params| params.extended_key_usages = vec![usage]
}

/// Client certificates with the expected result if one is required: accepted, or the reason for the refusal.
fn certificates_of_clients(pki: &Pki) -> Vec<(&'static str, Option<Identity>, Result<(), &'static str>)> {
    let rogue = Pki::new();
    vec![
        ("a client agent's", Some(pki.issue(&[CLIENT_NAME])), Ok(())),
        ("a server's", Some(pki.issue(&[SERVER_NAME])), Ok(())),
        // Names of clients are nobody's business here.
        ("of a name from elsewhere", Some(pki.issue(&["www.example.com"])), Ok(())),
        ("a wildcard", Some(pki.issue(&["*.example.com"])), Ok(())),
        (
            "for clients only",
            Some(pki.issue_with(&[CLIENT_NAME], only_for(ExtendedKeyUsagePurpose::ClientAuth))),
            Ok(()),
        ),
        ("none", None, Err("tls_no_client_cert")),
        ("expired", Some(pki.issue_with(&[CLIENT_NAME], expired)), Err("tls_cert_expired")),
        ("not yet valid", Some(pki.issue_with(&[CLIENT_NAME], not_yet_valid)), Err("tls_cert_not_yet_valid")),
        ("of another authority", Some(rogue.issue(&[SERVER_NAME])), Err("tls_unknown_ca")),
        (
            "for servers only",
            Some(pki.issue_with(&[CLIENT_NAME], only_for(ExtendedKeyUsagePurpose::ServerAuth))),
            Err("tls_cert_purpose"),
        ),
        ("signed by a leaf", Some(signed_by_a_leaf(pki)), Err("tls_unknown_ca")),
    ]
}

/// Certificate whose issuer has a valid certificate but is no CA.
fn signed_by_a_leaf(pki: &Pki) -> Identity {
    let leaf = pki.issue(&[SERVER_NAME]);
    let key = rcgen::KeyPair::from_pem(&leaf.key_pem).expect("rcgen wrote it");
    let issuer = rcgen::Issuer::from_ca_cert_pem(&leaf.certificate_pem, key).expect("rcgen wrote it");
    let mut params = CertificateParams::new(vec![CLIENT_NAME.to_owned()]).expect("a name");
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    let key = rcgen::KeyPair::generate().expect("a key");
    let certificate = params.signed_by(&key, &issuer).expect("a certificate");
    let chain = certificate.pem() + &leaf.certificate_pem;
    Identity { certificate_pem: chain, key_pem: key.serialize_pem() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_is_known_by_its_certificate_where_one_is_demanded() {
    let pki = Pki::new();
    let server = start(pki.config(|policy| policy.verify_incoming = true)).await;
    for (way, begin) in [Begin::Byte(TLS), Begin::Name(SINGLE)].into_iter().enumerate() {
        for (at, (what, identity, expected)) in certificates_of_clients(&pki).into_iter().enumerate() {
            let from = Ipv4Addr::new(127, 0, 10 + way as u8, 1 + at as u8);
            let reached = connect_and_ping(from, &server, begin, client(identity.as_ref())).await;
            assert_eq!(reached.is_ok(), expected.is_ok(), "{begin:?} {what}: {:?}", reached.err());
            drop(reached);
            if let Err(reason) = expected {
                let why = end_reasons(&server, from).await;
                assert_eq!(why.len(), 1, "{begin:?} {what}: {why:?}");
                assert_eq!(why[0].0, reason, "{begin:?} {what}: {why:?}");
            }
        }
    }
    // Plain connections are refused, whatever they begin with; those without a certificate have one way.
    let firsts = [&[0][..], &[1], &[2], &[4], &[5], &[6], &[8], &[9], HTTP2_PREFACE];
    for first in firsts {
        let mut tcp = dial(NEIGHBOUR_IP, server.rpc_address(), first).await;
        assert!(read_until_closed("a plain connection", &mut tcp).await.is_empty());
    }
    ended(&server, "plaintext_forbidden", firsts.len() as u64).await;
    handshake(NEIGHBOUR_IP, server.rpc_address(), Begin::Byte(TLS_INSECURE), client(None))
        .await
        .expect("byte 7 asks for none");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_verify_incoming_byte_3_asks_for_nothing_and_a_name_for_a_certificate() {
    let pki = Pki::new();
    let server = start(pki.config(|_| {})).await;
    let from = Ipv4Addr::new(127, 0, 12, 1);
    for (what, identity, expected) in certificates_of_clients(&pki) {
        connect_and_ping(PEER_IP, &server, Begin::Byte(TLS), client(identity.as_ref())).await.expect(what);
        let by_name = connect_and_ping(from, &server, Begin::Name(SINGLE), client(identity.as_ref())).await;
        assert_eq!(by_name.is_ok(), expected.is_ok(), "{what}: {:?}", by_name.err());
    }
}

/// Time after which a connection that was not refused counts as held.
const HELD: Duration = Duration::from_secs(2);

/// Returns true if the server holds a raft connection open, as an idle Consul does.
async fn raft_is_held(server: SocketAddr, from: Ipv4Addr, begin: Begin, config: ClientConfig) -> bool {
    let mut stream = handshake(from, server, begin, config).await.expect("TLS");
    if begin == Begin::Byte(TLS) {
        stream.write_all(&[RAFT]).await.expect("it is open");
    }
    let mut byte = [0];
    // Refused at once or not at all: nothing else is waited for.
    timeout(HELD, stream.read(&mut byte)).await.is_err()
}

#[tokio::test(flavor = "multi_thread")]
async fn raft_is_for_servers_when_both_settings_say_so() {
    let pki = Pki::new();
    let rogue_name = pki.issue(&["server.dc2.consul"]);
    let certificates = [
        ("a server's", pki.issue(&[SERVER_NAME]), true),
        ("a server's among others", pki.issue(&["localhost", "n.server.dc1.consul", SERVER_NAME]), true),
        // As Go matches names.
        ("a wildcard one level up", pki.issue(&["*.dc1.consul"]), true),
        ("in other letters", pki.issue(&["SERVER.dc1.Consul"]), true),
        ("a wildcard two levels up", pki.issue(&["*.consul"]), false),
        ("a wildcard beside", pki.issue(&["*.server.dc1.consul"]), false),
        ("a client agent's", pki.issue(&[CLIENT_NAME]), false),
        ("of another datacenter", rogue_name, false),
        ("only its common name", pki.issue_with(&[SERVER_NAME], |params| params.subject_alt_names.clear()), false),
    ];
    for (case, both) in [true, false].into_iter().enumerate() {
        let server = start(pki.config(|policy| {
            policy.verify_incoming = true;
            policy.verify_outgoing = true;
            policy.verify_server_hostname = both;
        }))
        .await;
        let mut asked = JoinSet::new();
        for (way, begin) in [Begin::Byte(TLS), Begin::Name("consul/raft")].into_iter().enumerate() {
            for (at, (what, identity, is_server)) in certificates.iter().enumerate() {
                let from = Ipv4Addr::new(127, 0, 20 + 2 * case as u8 + way as u8, 1 + at as u8);
                let (address, config, expected) = (server.rpc_address(), client(Some(identity)), *is_server || !both);
                let what = format!("{begin:?} {what}, verify_server_hostname = {both}");
                asked.spawn(async move { (raft_is_held(address, from, begin, config).await, expected, from, what) });
            }
        }
        for (held, expected, from, what) in asked.join_all().await {
            assert_eq!(held, expected, "{what}");
            if !held {
                assert_eq!(end_reasons(&server, from).await[0].0, "not_a_server", "{what}");
            }
        }
    }
}

/// Dials a TLS server with this identity, which answers one handshake. Returns the client's result.
async fn dialled(dial: Dial, identity: &Identity) -> Result<(), String> {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("it is bound");
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the provider has both")
        .with_no_client_auth()
        .with_single_cert(identity.chain(), identity.key())
        .expect("a pair");
    let accepting = tokio::spawn(async move {
        let (tcp, _) = listener.accept().await.expect("a client");
        // The client reports the result.
        let _end = TlsAcceptor::from(Arc::new(config)).accept(tcp).await;
    });
    let tcp = TcpStream::connect(address).await.expect("it listens");
    let reached = promptly("a handshake", TlsConnector::from(dial.config).connect(dial.name, tcp)).await;
    accepting.await.expect("it does not panic");
    reached.map(drop).map_err(|error| error.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_we_dial_is_known_by_its_certificate() {
    let (pki, rogue) = (Pki::new(), Pki::new());
    // Whether it is taken without, and with verify_server_hostname; then what the error says.
    let certificates = [
        ("a server's", pki.issue(&[SERVER_NAME]), true, true, ""),
        ("a wildcard", pki.issue(&["*.dc1.consul"]), true, true, ""),
        ("of another name", pki.issue(&["server.dc2.consul"]), true, false, "not valid for"),
        ("a client agent's", pki.issue(&[CLIENT_NAME]), true, false, "not valid for"),
        ("a wildcard two levels up", pki.issue(&["*.consul"]), true, false, "not valid for"),
        ("expired", pki.issue_with(&[SERVER_NAME], expired), false, false, "expired"),
        ("not yet valid", pki.issue_with(&[SERVER_NAME], not_yet_valid), false, false, "not valid yet"),
        ("of another authority", rogue.issue(&[SERVER_NAME]), false, false, "UnknownIssuer"),
        (
            "for clients only",
            pki.issue_with(&[SERVER_NAME], only_for(ExtendedKeyUsagePurpose::ClientAuth)),
            false,
            false,
            "",
        ),
    ];
    for names_checked in [false, true] {
        let config = pki.config(|policy| {
            policy.verify_outgoing = true;
            policy.verify_server_hostname = names_checked;
        });
        let tls = Tls::load(config.tls).expect("good files");
        for (what, identity, without, with, text) in &certificates {
            let dial = tls.outgoing(Outgoing::TypeByte { dc: "dc1" }).expect("a name").expect("verify_outgoing is on");
            let reached = dialled(dial, identity).await;
            assert_eq!(reached.is_ok(), if names_checked { *with } else { *without }, "{what}: {reached:?}");
            if let Err(error) = reached {
                assert!(error.contains(text), "{what}: {error:?} should contain {text:?}");
            }
        }
    }
}

/// Starts a server that must fail, and returns its error.
async fn start_fails(pki: &Pki, change: impl FnOnce(&mut Policy)) -> String {
    match Server::start(pki.config(change)).await {
        Err(error) => chain(&error),
        Ok(_) => panic!("it started"),
    }
}

fn chain(error: &StartError) -> String {
    let mut text = error.to_string();
    let mut cause = std::error::Error::source(error);
    while let Some(error) = cause {
        text.push_str(": ");
        text.push_str(&error.to_string());
        cause = error.source();
    }
    text
}

#[tokio::test(flavor = "multi_thread")]
async fn files_that_cannot_be_used_are_named_when_the_server_starts() {
    let pki = Pki::new();
    pki.write("empty.pem", "");
    pki.write("text.pem", "no PEM at all\n");
    pki.write("broken.pem", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n");
    pki.install("other", &pki.issue(&[SERVER_NAME]));
    fs::create_dir(pki.path("folder.pem")).expect("a folder");
    let cannot_be_used = ["missing.pem", "folder.pem", "empty.pem", "text.pem", "broken.pem"];
    for name in cannot_be_used {
        let path = pki.path(name);
        for (what, error) in [
            ("ca_file", start_fails(&pki, |policy| policy.ca_file = Some(path.clone())).await),
            ("cert_file", start_fails(&pki, |policy| policy.cert_file = Some(path.clone())).await),
            ("key_file", start_fails(&pki, |policy| policy.key_file = Some(path.clone())).await),
        ] {
            assert!(error.contains(name), "{what} {name}: the file is named: {error}");
        }
    }
    let error = start_fails(&pki, |policy| policy.key_file = Some(pki.path("other-key.pem"))).await;
    assert!(error.contains("Failed to load cert/key pair") && error.contains("other-key.pem"), "{error}");
    let error = start_fails(&pki, |policy| {
        policy.ca_file = None;
        policy.verify_incoming = true;
    })
    .await;
    assert!(error.contains("VerifyIncoming set but no CA certificates were provided"), "{error}");
    let error = start_fails(&pki, |policy| {
        (policy.cert_file, policy.key_file) = (None, None);
        policy.verify_incoming = true;
    })
    .await;
    assert!(error.contains("VerifyIncoming requires either a Cert and Key pair"), "{error}");
}

/// Server certificate of a connection.
fn shown(stream: &TlsStream<TcpStream>) -> CertificateDer<'static> {
    let (_, tls) = stream.get_ref();
    tls.peer_certificates().expect("a handshake")[0].clone().into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reload_with_broken_files_changes_nothing_and_one_with_good_files_is_for_new_handshakes() {
    let pki = Pki::new();
    let server = start(pki.config(|_| {})).await;
    let neighbour = Neighbour::connect(&server).await;
    let identity = pki.issue(&[CLIENT_NAME]);
    let ways = [Begin::Byte(TLS), Begin::Name(SINGLE)];
    let connect =
        async |begin| connect_and_ping(PEER_IP, &server, begin, client(Some(&identity))).await.expect("a handshake");
    let mut old = vec![connect(ways[0]).await, connect(ways[1]).await];
    let first = shown(&old[0]);
    let good = pki.issue(&[SERVER_NAME]);

    let half = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    // What a file holds then; nothing: it is gone.
    let broken = [
        ("server.pem", Some("half a file")),
        ("server.pem", Some(half)),
        ("server-key.pem", Some(good.key_pem.as_str())),
        ("server-key.pem", None),
        ("ca.pem", Some(half)),
        ("ca.pem", Some("")),
    ];
    let files: Vec<_> = ["server.pem", "server-key.pem", "ca.pem"]
        .map(|name| (name, fs::read_to_string(pki.path(name)).expect("it was written")))
        .into();
    for (name, content) in broken {
        match content {
            Some(content) => pki.write(name, content),
            None => fs::remove_file(pki.path(name)).expect("it is there"),
        }
        let error = server.reload().await.expect_err("a broken file").to_string();
        assert!(error.contains(name), "the file is named: {error}");
        for begin in ways {
            assert_eq!(shown(&connect(begin).await), first, "{name} is broken: the old chain is shown");
        }
        for (name, content) in &files {
            pki.write(name, content);
        }
    }

    pki.install("server", &good);
    server.reload().await.expect("good files");
    for begin in ways {
        let new = connect(begin).await;
        assert_eq!(shown(&new), good.chain()[0], "{begin:?}: the new chain is shown");
        old.push(new);
    }
    for stream in &mut old {
        ping_again(stream).await;
    }
    neighbour.assert_unaffected().await;
}

async fn ping_again(stream: &mut TlsStream<TcpStream>) {
    ping(stream).await.expect("a connection outlives its certificate's file");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reload_can_change_whom_the_server_believes() {
    let (pki, next) = (Pki::new(), Pki::new());
    let server = start(pki.config(|policy| policy.verify_incoming = true)).await;
    let (old, new) = (pki.issue(&[CLIENT_NAME]), next.issue(&[CLIENT_NAME]));
    let is_reached =
        async |identity| connect_and_ping(PEER_IP, &server, Begin::Byte(TLS), client(Some(identity))).await;
    let mut kept = is_reached(&old).await.expect("it is of the authority");
    is_reached(&new).await.expect_err("it is of another authority");
    pki.write("ca.pem", &fs::read_to_string(next.path("ca.pem")).expect("it was written"));
    server.reload().await.expect("good files");
    is_reached(&new).await.expect("the authority has changed");
    is_reached(&old).await.expect_err("the authority has changed");
    let _reset = promptly("the end of the connection", kept.read_to_end(&mut Vec::new())).await;
}
