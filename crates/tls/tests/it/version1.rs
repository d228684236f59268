//! Certificates of X.509 version 1, and leaves that could be CAs: accepted where Go accepts them, and checked by all other rules.
//!
//! `golden/v1` is made by OpenSSL 3.0 with `openssl x509 -req` and no file of extensions, good for a hundred years: `server` and
//! `client` of `ca`, and `of-old-ca` of a CA that is of version 1 itself.
#[allow(dead_code, reason = "not all of it is used here")]
#[path = "../../src/der.rs"]
mod der;

use std::{fs, path::Path};

use der::{SEQUENCE, take, value};
use proconsul_tls::{
    Incoming, MinVersion, Outgoing, Policy, Tls,
    internal::{Pool, Usage},
};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SigningKey,
};
use rustls::{CertificateError, Error};
use rustls_pki_types::{CertificateDer, UnixTime};

use crate::support::{self, at, dial, settings};

/// Tags of the version and of a signature.
const VERSION: u8 = 0xa0;
const BITS: u8 = 3;

/// Returns a certificate without its version and extensions, signed by `key`.
fn version_1(certificate: &[u8], key: &KeyPair) -> CertificateDer<'static> {
    let (certificate, _) = take(SEQUENCE, certificate).expect("a certificate");
    let (fields, signature) = take(SEQUENCE, certificate).expect("what is signed");
    let (algorithm, _) = take(SEQUENCE, signature).expect("how");
    let (_, mut rest) = take(VERSION, fields).expect("version 3");
    let mut kept = Vec::new();
    // Serial number, algorithm, issuer, dates, subject, key.
    for _ in 0..6 {
        let (field, behind) = take(rest[0], rest).expect("a field");
        kept.extend(value(rest[0], field));
        rest = behind;
    }
    let signed = value(SEQUENCE, &kept);
    let signature = key.sign(&signed).expect("signed");
    let signature = value(BITS, &[&[0], signature.as_slice()].concat());
    value(SEQUENCE, &[signed, value(SEQUENCE, algorithm), signature].concat()).into()
}

/// A CA, or a certificate that is used like one.
struct Authority {
    params: CertificateParams,
    key: KeyPair,
}

impl Authority {
    fn new(name: &str, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(&mut params);
        Self { params, key: KeyPair::generate().expect("a key") }
    }

    /// Returns its self-signed certificate.
    fn root(&self) -> CertificateDer<'static> {
        self.params.self_signed(&self.key).expect("made").der().clone()
    }

    /// Signs a certificate of version 3 for `other`.
    fn signs(&self, other: &Self) -> CertificateDer<'static> {
        let issuer = Issuer::from_params(&self.params, &self.key);
        other.params.signed_by(&other.key, &issuer).expect("made").der().clone()
    }

    /// Signs a leaf of version 1, valid from one day to another.
    fn leaf(&self, from: i32, to: i32) -> CertificateDer<'static> {
        let leaf = Self::new("server.dc1.consul", |params| {
            params.is_ca = IsCa::NoCa;
            (params.not_before, params.not_after) = (at(from).into(), at(to).into());
        });
        version_1(&self.signs(&leaf), &self.key)
    }
}

fn verdict(cas: &[CertificateDer<'static>], chain: &[CertificateDer<'static>], usage: Usage) -> &'static str {
    let pool = Pool::new(cas.iter().cloned()).expect("a pool");
    match pool.verify(&chain[0], &chain[1..], usage, UnixTime::now()) {
        Ok(()) => "good",
        Err(Error::InvalidCertificate(error)) => match error {
            CertificateError::ExpiredContext { .. } => "expired",
            CertificateError::NotValidYetContext { .. } => "early",
            CertificateError::UnknownIssuer => "unknown",
            CertificateError::InvalidPurpose => "purpose",
            CertificateError::Other(other) => match other.to_string().as_str() {
                "PathLenConstraintViolated" => "path",
                "UnsupportedCertVersion" => "between",
                _ => "other",
            },
            _ => "other",
        },
        Err(_) => "no certificate",
    }
}

#[test]
fn leaves_of_version_1_are_held_to_the_rules_of_all_others() {
    let plain = |_: &mut CertificateParams| {};
    let ca = Authority::new("a CA", plain);
    let namesake = Authority::new("a CA", plain);
    let between = Authority::new("between", plain);
    let over = Authority::new("over", |params| params.not_after = at(-1).into());
    let last = Authority::new("last", |params| params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)));
    let for_servers = Authority::new("for servers", |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    });
    let signs_lists = Authority::new("for lists", |params| params.key_usages = vec![KeyUsagePurpose::CrlSign]);
    let old_ca = version_1(&ca.root(), &ca.key);
    let old_between = version_1(&ca.signs(&between), &ca.key);
    let a_leaf = Authority::new("a leaf", |params| params.is_ca = IsCa::NoCa);
    let old_leaf = version_1(&ca.signs(&a_leaf), &ca.key);
    let good = |ca: &Authority| ca.leaf(-1, 9);
    for (what, cas, chain, server, client) in [
        ("of a CA of version 3", ca.root(), vec![good(&ca)], "good", "good"),
        ("of a CA of version 1", old_ca.clone(), vec![good(&ca)], "good", "good"),
        ("with its CA", old_ca.clone(), vec![good(&ca), old_ca.clone()], "good", "good"),
        ("through one between", ca.root(), vec![good(&between), ca.signs(&between)], "good", "good"),
        ("expired", ca.root(), vec![ca.leaf(-9, -1)], "expired", "expired"),
        ("not yet good", ca.root(), vec![ca.leaf(1, 9)], "early", "early"),
        ("of a CA that has expired", over.root(), vec![good(&over)], "expired", "expired"),
        ("of another CA", between.root(), vec![good(&ca)], "unknown", "unknown"),
        ("of another CA of that name", namesake.root(), vec![good(&ca)], "unknown", "unknown"),
        ("of a CA for servers", for_servers.root(), vec![good(&for_servers)], "good", "purpose"),
        ("of a CA that signs lists alone", signs_lists.root(), vec![good(&signs_lists)], "unknown", "unknown"),
        (
            "through one between of version 1",
            ca.root(),
            vec![good(&between), old_between.clone()],
            "between",
            "between",
        ),
        ("signed by a leaf of version 1", ca.root(), vec![good(&a_leaf), old_leaf], "between", "between"),
        ("of a CA that ends the path", last.root(), vec![good(&last)], "good", "good"),
        ("behind it", last.root(), vec![good(&between), last.signs(&between)], "path", "path"),
    ] {
        let verdicts = [Usage::Server, Usage::Client].map(|usage| verdict(std::slice::from_ref(&cas), &chain, usage));
        assert_eq!(verdicts, [server, client], "{what}");
    }
    let itself = good(&ca);
    let itself = std::slice::from_ref(&itself);
    assert_eq!(verdict(itself, itself, Usage::Server), "good", "as Go trusts any leaf of the pool");
    // As in Go, a certificate of version 1 among the CAs counts as a CA, because it cannot say that it is none.
    assert_eq!(verdict(&[old_between], &[good(&between)], Usage::Server), "good");
}

#[test]
fn no_changed_byte_is_good() {
    let ca = Authority::new("a CA", |_| {});
    let could_sign = Authority::new("server.dc1.consul", |_| {});
    for good in [ca.leaf(-1, 9), ca.signs(&could_sign)] {
        let cas = [ca.root()];
        assert_eq!(verdict(&cas, std::slice::from_ref(&good), Usage::Server), "good");
        for at in 0..good.len() {
            let mut changed = good.to_vec();
            changed[at] ^= 1;
            assert_ne!(verdict(&cas, &[changed.into()], Usage::Server), "good", "byte {at}");
        }
        for changed in [[&good, &[0][..]].concat(), good[..good.len() - 1].to_vec(), longer_head(&good)] {
            assert_ne!(verdict(&cas, &[changed.into()], Usage::Server), "good");
        }
    }
}

/// Returns the same value with a length that is longer than DER allows.
fn longer_head(der: &[u8]) -> Vec<u8> {
    let (content, _) = take(SEQUENCE, der).expect("a certificate");
    let length = u32::try_from(content.len()).expect("short").to_be_bytes();
    [&[SEQUENCE, 0x84][..], &length, content].concat()
}

#[test]
fn a_leaf_that_could_be_a_ca_is_taken_and_signs_nothing_more_by_that() {
    let ca = Authority::new("a CA", |_| {});
    let leaf = |change: fn(&mut CertificateParams)| Authority::new("server.dc1.consul", change);
    let for_clients = |params: &mut CertificateParams| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    };
    let over = |params: &mut CertificateParams| params.not_after = at(-1).into();
    let of = |leaf: &Authority, usage| verdict(&[ca.root()], &[ca.signs(leaf)], usage);
    assert_eq!(of(&leaf(|_| {}), Usage::Server), "good");
    assert_eq!((of(&leaf(for_clients), Usage::Server), of(&leaf(for_clients), Usage::Client)), ("purpose", "good"));
    assert_eq!(of(&leaf(over), Usage::Server), "expired");
    let other = Authority::new("another CA", |_| {});
    assert_eq!(verdict(&[ca.root()], &[other.signs(&leaf(|_| {}))], Usage::Server), "unknown");
}

/// Loads these files of `golden/v1`.
fn load(ca: &str, pair: &str, change: impl FnOnce(&mut Policy)) -> Tls {
    let file = |name: String| Some(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/v1").join(name));
    let mut policy = Policy {
        ca_file: file(format!("{ca}.pem")),
        cert_file: file(format!("{pair}.pem")),
        key_file: file(format!("{pair}-key.pem")),
        verify_incoming: true,
        verify_outgoing: true,
        ..Policy::default()
    };
    change(&mut policy);
    Tls::load(settings(policy)).expect("loads")
}

#[test]
fn both_sides_of_a_handshake_show_them() {
    for (ca, server, client) in
        [("ca", "server", "client"), ("ca", "client", "server"), ("old-ca", "of-old-ca", "of-old-ca")]
    {
        for min_version in [MinVersion::Tls12, MinVersion::Tls13] {
            let server = load(ca, server, |policy| policy.min_version = min_version);
            let client = load(ca, client, |_| {});
            let to = client.outgoing(Outgoing::TypeByte { dc: "dc1" }).expect("a name").expect("in TLS");
            let (_, seen) = dial(&server, Incoming::TypeByte, &to).both();
            assert_eq!(seen.peer.len(), 1);
            assert_eq!(server.expires().len(), 1);
        }
    }
    let (server, stranger) = (load("ca", "server", |_| {}), load("old-ca", "of-old-ca", |_| {}));
    let to = stranger.outgoing(Outgoing::TypeByte { dc: "dc1" }).expect("a name").expect("in TLS");
    assert!(dial(&server, Incoming::TypeByte, &to).client.is_err(), "another CA's");
}

#[test]
fn they_have_no_name_where_one_is_asked_for() {
    let server = load("ca", "server", |_| {});
    let client = load("ca", "client", |policy| policy.verify_server_hostname = true);
    let to = client.outgoing(Outgoing::TypeByte { dc: "dc1" }).expect("a name").expect("in TLS");
    let error = dial(&server, Incoming::TypeByte, &to).client.expect_err("the common name does not count, as for Go");
    let words = proconsul_tls::in_words(&error);
    assert!(words.contains("not valid for server.dc1.consul: it has no alternative names"), "{words}");
    let strict = load("ca", "server", |policy| policy.verify_server_hostname = true);
    let pem = fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/v1/server.pem")).expect("it is there");
    let chain = support::chain(&String::from_utf8(pem).expect("text"));
    strict.authorize_server(&chain).expect_err("nor does it make a server");
    assert!(strict.concerns(at(0)).iter().any(|concern| concern.contains("not valid for server.dc1.consul")));
}
