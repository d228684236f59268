//! Accepted and refused clients for each kind of incoming connection. The alerts are those of the recordings `routing-tls`.
use std::{
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use proconsul_tls::{
    Incoming, MinVersion, PeerCertificate,
    create::{self, CaRequest, CertRequest, Pair},
    internal::{RecheckExt as _, TlsExt as _},
};
use rustls::{AlertDescription, Error, HandshakeKind, ProtocolVersion};

use crate::support::{self, Client, Lab, Outcome, at, chain, handshake, settings};

#[track_caller]
fn told(outcome: Outcome, alert: AlertDescription) {
    assert_eq!(outcome.client.expect_err("refused"), Error::AlertReceived(alert), "{:?}", outcome.server);
}

#[test]
fn byte_3_asks_for_a_certificate_only_with_verify_incoming() {
    let lab = Lab::new();
    let (open, shut) = (lab.load(|_| {}), lab.load(|policy| policy.verify_incoming = true));
    let (client, rogue_ca) = (lab.client(), create::ca(&CaRequest::default()).expect("a CA"));
    let rogue = create::cert(&CertRequest::default(), &rogue_ca.cert_pem, &rogue_ca.key_pem).expect("a certificate");

    let (_, server) = Client::new(&lab.ca).showing(&rogue).dials(&open, Incoming::TypeByte).both();
    assert!(server.peer.is_empty(), "it was not asked for");
    let (_, server) = Client::new(&lab.ca).showing(&client).dials(&shut, Incoming::TypeByte).both();
    assert_eq!(server.peer, chain(&client.cert_pem));
    told(Client::new(&lab.ca).dials(&shut, Incoming::TypeByte), AlertDescription::CertificateRequired);
    told(Client::new(&lab.ca).showing(&rogue).dials(&shut, Incoming::TypeByte), AlertDescription::UnknownCA);
}

#[test]
fn alpn_always_asks_for_a_certificate_and_byte_7_never() {
    let lab = Lab::new();
    let client = lab.client();
    for verify_incoming in [false, true] {
        let tls = lab.load(|policy| policy.verify_incoming = verify_incoming);
        let asking = || Client::new(&lab.ca).asking(&["consul/raft"]);
        told(asking().dials(&tls, Incoming::Alpn), AlertDescription::CertificateRequired);
        let (_, server) = asking().showing(&client).dials(&tls, Incoming::Alpn).both();
        assert_eq!((server.alpn.as_str(), server.peer.len()), ("consul/raft", 1));
        let (_, server) = Client::new(&lab.ca).showing(&client).dials(&tls, Incoming::Insecure).both();
        assert!(server.peer.is_empty());
    }
}

#[test]
fn the_servers_order_of_alpn_names_counts_and_unknown_ones_are_refused() {
    let lab = Lab::new();
    let (tls, client) = (lab.load(|_| {}), lab.client());
    let dials = |alpn: &[&str]| Client::new(&lab.ca).showing(&client).asking(alpn).dials(&tls, Incoming::Alpn);
    assert_eq!(dials(&["consul/rpc-multi", "consul/rpc-single"]).both().0.alpn, "consul/rpc-single");
    assert_eq!(dials(&["x", "consul/rpc-multi"]).both().0.alpn, "consul/rpc-multi");
    assert_eq!(dials(&[]).both().0.alpn, "", "a client without ALPN shakes hands");
    told(dials(&["consul/other"]), AlertDescription::NoApplicationProtocol);
    told(dials(&["h2"]), AlertDescription::NoApplicationProtocol);
    let (client, _) = Client::new(&lab.ca).asking(&["h2"]).dials(&tls, Incoming::TypeByte).both();
    assert_eq!(client.alpn, "", "behind a type byte ALPN says nothing");
}

#[test]
fn tls_1_2_is_spoken_unless_1_3_is_the_least() {
    let lab = Lab::new();
    let client = lab.client();
    let tls = lab.load(|policy| policy.verify_incoming = true);
    for how in Incoming::ALL.into_iter().filter(|how| *how != Incoming::Grpc) {
        let (_, server) = Client::new(&lab.ca).showing(&client).tls12().dials(&tls, how).both();
        assert_eq!(server.version, ProtocolVersion::TLSv1_2, "{how:?}");
    }
    let refused = Client::new(&lab.ca).tls12().dials(&tls, Incoming::TypeByte);
    assert!(matches!(refused.server, Err(Error::NoCertificatesPresented)), "{refused:?}");

    let newer = lab.load(|policy| policy.min_version = MinVersion::Tls13);
    told(Client::new(&lab.ca).tls12().dials(&newer, Incoming::TypeByte), AlertDescription::ProtocolVersion);
    assert_eq!(Client::new(&lab.ca).dials(&newer, Incoming::TypeByte).both().0.version, ProtocolVersion::TLSv1_3);
}

#[test]
fn cipher_suites_of_tls_1_2_are_those_that_are_set() {
    let lab = Lab::new();
    let tls = lab.load(|policy| policy.cipher_suites = vec!["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256".into()]);
    // The certificate is of ECDSA, and no suite with it is left.
    told(Client::new(&lab.ca).tls12().dials(&tls, Incoming::TypeByte), AlertDescription::HandshakeFailure);
    Client::new(&lab.ca).dials(&tls, Incoming::TypeByte).both();
}

#[test]
fn clients_whose_certificate_is_over_or_not_yet_good_are_told_so() {
    let lab = Lab::new();
    // The CA must have been valid then, because the new certificate is checked.
    let ca = create::ca(&CaRequest { now: at(-500), ..CaRequest::default() }).expect("a CA");
    let of = |days, now| {
        create::cert(&CertRequest { days, now, ..CertRequest::default() }, &ca.cert_pem, &ca.key_pem).expect("made")
    };
    lab.write("ca.pem", &[lab.ca.cert_pem.clone(), ca.cert_pem.clone()].concat());
    let tls = lab.load(|policy| policy.verify_incoming = true);
    let dials = |pair: &Pair| Client::new(&lab.ca).showing(pair).dials(&tls, Incoming::TypeByte);
    told(dials(&of(30, at(-40))), AlertDescription::CertificateExpired);
    told(dials(&of(30, at(1))), AlertDescription::CertificateExpired); // TLS has no word for too early
    dials(&of(30, at(-1))).both();
}

#[test]
fn an_intermediate_that_the_client_sends_is_followed() {
    use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
    let lab = Lab::new();
    let tls = lab.load(|policy| policy.verify_incoming = true);
    // A CA with an intermediate; the server knows the root only.
    let (root, middle, leaf) =
        (KeyPair::generate().expect("a key"), KeyPair::generate().expect("a key"), KeyPair::generate().expect("a key"));
    let ca = |name: &str| {
        let mut params = CertificateParams::new([name.to_owned()]).expect("a name");
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    };
    let root_certificate = ca("root").self_signed(&root).expect("made");
    let middle_certificate = ca("middle").signed_by(&middle, &Issuer::new(ca("root"), root)).expect("made");
    let mut params = CertificateParams::new(["client".to_owned()]).expect("a name");
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    let certificate = params.signed_by(&leaf, &Issuer::new(ca("middle"), middle)).expect("made");
    lab.write("ca.pem", &root_certificate.pem());
    tls.reload().expect("the new CA");

    let whole =
        Pair { cert_pem: [certificate.pem(), middle_certificate.pem()].concat(), key_pem: leaf.serialize_pem() };
    let alone = Pair { cert_pem: certificate.pem(), ..whole.clone() };
    let (_, server) = Client::new(&lab.ca).showing(&whole).dials(&tls, Incoming::TypeByte).both();
    assert_eq!(server.peer.len(), 2);
    assert_eq!(PeerCertificate::of(&server.peer).expect("a certificate").issuer, "middle");
    told(Client::new(&lab.ca).showing(&alone).dials(&tls, Incoming::TypeByte), AlertDescription::UnknownCA);
}

#[test]
fn a_certificate_that_signed_itself_and_stands_among_the_cas_is_known() {
    use rcgen::{CertificateParams, KeyPair};
    let lab = Lab::new();
    let key = KeyPair::generate().expect("a key");
    let itself =
        CertificateParams::new(["server.dc1.consul".to_owned()]).expect("a name").self_signed(&key).expect("made");
    lab.write("ca.pem", &[lab.ca.cert_pem.clone(), itself.pem()].concat());
    let tls = lab.load(|policy| policy.verify_incoming = true);
    let pair = Pair { cert_pem: itself.pem(), key_pem: key.serialize_pem() };
    Client::new(&lab.ca).showing(&pair).dials(&tls, Incoming::TypeByte).both();
}

#[test]
fn a_session_is_resumed_only_where_no_client_is_verified() {
    let lab = Lab::new();
    let (tls, pair) = (lab.load(|policy| policy.verify_incoming = true), lab.client());
    for client in [Client::new(&lab.ca).showing(&pair), Client::new(&lab.ca).showing(&pair).tls12()] {
        for (how, second) in [(Incoming::TypeByte, HandshakeKind::Full), (Incoming::Insecure, HandshakeKind::Resumed)] {
            let config = client.config();
            let dials = || handshake(tls.incoming(how).expect("one"), config.clone(), "server.dc1.consul");
            assert_eq!([(); 2].map(|()| dials().both().1.kind), [HandshakeKind::Full, second], "{how:?}");
        }
    }
}

#[test]
fn a_session_of_a_way_in_without_certificates_is_not_resumed_where_they_are_demanded() {
    let lab = Lab::new();
    let tls = lab.load(|policy| policy.verify_incoming = true);
    for client in [Client::new(&lab.ca), Client::new(&lab.ca).tls12()] {
        let config = client.config();
        let dials = |how| handshake(tls.incoming(how).expect("one"), config.clone(), "server.dc1.consul");
        assert_eq!(dials(Incoming::Insecure).both().1.kind, HandshakeKind::Full);
        assert!(matches!(dials(Incoming::TypeByte).server, Err(Error::NoCertificatesPresented)));
        assert!(matches!(dials(Incoming::Alpn).server, Err(Error::NoCertificatesPresented)));
    }
}

#[test]
fn the_grpc_port_has_its_own_policy_and_agrees_on_h2() {
    let lab = Lab::new();
    lab.save("server", &lab.server());
    let mut settings = settings(lab.policy("server"));
    settings.grpc = proconsul_tls::Policy { verify_incoming: true, ..lab.policy("server") };
    let tls = proconsul_tls::Tls::load(settings).expect("loads");
    let client = lab.client();
    let (outcome, _) = Client::new(&lab.ca).showing(&client).asking(&["h2"]).dials(&tls, Incoming::Grpc).both();
    assert_eq!(outcome.alpn, "h2");
    let (outcome, _) = Client::new(&lab.ca).showing(&client).dials(&tls, Incoming::Grpc).both();
    assert_eq!(outcome.alpn, "", "who offers nothing is let in");
    told(Client::new(&lab.ca).asking(&["h2"]).dials(&tls, Incoming::Grpc), AlertDescription::CertificateRequired);
    Client::new(&lab.ca).dials(&tls, Incoming::TypeByte).both();
}

/// A clock that stands still.
#[derive(Debug)]
struct Clock(SystemTime);

impl rustls::time_provider::TimeProvider for Clock {
    fn current_time(&self) -> Option<rustls_pki_types::UnixTime> {
        self.0.duration_since(UNIX_EPOCH).ok().map(rustls_pki_types::UnixTime::since_unix_epoch)
    }
}

#[test]
fn a_session_does_not_outlive_the_certificate_that_it_began_with() {
    let lab = Lab { ca: create::ca(&CaRequest { now: at(-9), ..CaRequest::default() }).expect("a CA"), ..Lab::new() };
    lab.write("ca.pem", &lab.ca.cert_pem);
    let tls = lab.load(|policy| policy.verify_incoming = true);
    let today = tls.incoming(Incoming::TypeByte).expect("one");
    // A clone shares the keys of tickets and the cache of sessions.
    let mut five_days_ago = rustls::ServerConfig::clone(&today);
    five_days_ago.time_provider = Arc::new(Clock(at(-5)));
    let five_days_ago = Arc::new(five_days_ago);
    let pair = lab.cert(&CertRequest { now: at(-6), days: 3, ..CertRequest::default() });
    for client in [Client::new(&lab.ca).showing(&pair), Client::new(&lab.ca).showing(&pair).tls12()] {
        let client = client.asking(&["h2"]).config();
        handshake(five_days_ago.clone(), client.clone(), "server.dc1.consul").both();
        let refused = handshake(today.clone(), client, "server.dc1.consul").server;
        assert!(matches!(refused, Err(Error::InvalidCertificate(_))));
    }
}

#[test]
fn an_expiry_alone_fails_no_check_despite_expiry_and_another_ca_does() {
    use rustls::{ClientConnection, ServerConnection};
    let lab = Lab { ca: create::ca(&CaRequest { now: at(-9), ..CaRequest::default() }).expect("a CA"), ..Lab::new() };
    lab.write("ca.pem", &lab.ca.cert_pem);
    let tls = lab.load(|policy| policy.verify_incoming = true);
    let mut config = rustls::ServerConfig::clone(&*tls.incoming(Incoming::TypeByte).expect("one"));
    config.time_provider = Arc::new(Clock(at(-5)));
    let expired = lab.cert(&CertRequest { now: at(-6), days: 3, ..CertRequest::default() });
    let name = "server.dc1.consul".try_into().expect("a name");
    let dials = ClientConnection::new(Client::new(&lab.ca).showing(&expired).config(), name).expect("a client");
    let (_, accepts) = support::shake(dials, ServerConnection::new(config.into()).expect("a server"));
    let client = proconsul_tls::internal::VerifiedPeer::of(&accepts);
    let recheck = |time| tls.recheck_client(Incoming::TypeByte, None, &client, time);
    recheck(rustls_pki_types::UnixTime::now()).expect_err("it has expired");
    client.despite_expiry(recheck).expect("nothing else is wrong");
    client.check_expiry(rustls_pki_types::UnixTime::now()).expect("the verifier has accepted it when it had expired");
    lab.write("ca.pem", &Lab::new().ca.cert_pem);
    tls.reload().expect("a CA");
    client.despite_expiry(recheck).expect_err("its CA is gone");
}

#[test]
fn roots_of_the_mesh_verify_clients_but_no_servers() {
    let (lab, mesh) = (Lab::new(), Lab::new());
    let tls = lab.load(|policy| (policy.verify_incoming, policy.verify_outgoing) = (true, true));
    let agent = mesh.client();
    let dials = || Client::new(&lab.ca).showing(&agent).dials(&tls, Incoming::TypeByte);
    tls.set_mesh_roots(vec![mesh.ca.cert_pem.clone()]).expect("a root");
    tls.reload().expect("the files are unchanged");
    dials().both();
    let dial = tls.outgoing(proconsul_tls::Outgoing::TypeByte { dc: "dc1" }).expect("a name").expect("TLS");
    assert!(support::dial(&mesh.load(|_| {}), Incoming::TypeByte, &dial).client.is_err());
    tls.set_mesh_roots(Vec::new()).expect("no roots");
    told(dials(), AlertDescription::UnknownCA);
}

#[test]
fn only_the_peering_name_gets_the_meshs_leaf_and_needs_no_certificate() {
    let (lab, mesh) = (Lab::new(), Lab::new());
    let tls = lab.load(|policy| policy.verify_incoming = true);
    let before = tls.settings();
    tls.update(proconsul_tls::Settings { grpc: before.internal_rpc.clone(), ..before }).expect("the same files");
    tls.set_mesh_leaf("localhost", mesh.server()).expect("a pair");
    let peering = tls.incoming_peering(Some("localhost")).expect("the peering name");
    handshake(peering, Client::new(&mesh.ca).config(), "localhost").both();
    assert!(tls.incoming_peering(Some("other")).is_none() && tls.incoming_peering(None).is_none());
    told(Client::new(&lab.ca).dials(&tls, Incoming::Grpc), AlertDescription::CertificateRequired);
}
