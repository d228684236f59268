//! Tests of requests, keys and chains. OpenSSL made the files in `tests/`; their key protects nothing.
use crate::{extension::EMPTY_NAME, *};

const WEB: &str = "spiffe://example.consul/ns/default/dc/dc1/svc/web";
const P256: &[u8] = include_bytes!("tests/p256.csr");
const OPERATOR: &[u8] = include_bytes!("tests/operator.pem");

/// Ends in 2096, so that both forms of times occur. The serial number needs a leading zero.
const TERMS: Terms = Terms { serial: u64::MAX, not_before: 1_800_000_000, not_after: 4_000_000_000 };

fn key() -> PrivateKey {
    PrivateKey::generate(KeyKind::P256).unwrap()
}

fn root() -> Signer {
    Signer::new_root(key(), "example.consul", TERMS).unwrap()
}

fn verified(pem: impl AsRef<[u8]>) -> Result<VerifiedCsr, Error> {
    Csr::parse(pem.as_ref())?.verify()
}

fn parsed(pem: Result<String, Error>) -> Certificate {
    Certificate::parse(pem.unwrap().as_bytes()).unwrap()
}

#[test]
fn every_kind_of_key_is_stored_read_and_signs() {
    for kind in [KeyKind::P256, KeyKind::P384, KeyKind::P521, KeyKind::Rsa(2048)] {
        let key = PrivateKey::parse(PrivateKey::generate(kind).unwrap().reveal_pem().unwrap().as_bytes()).unwrap();
        let ips = vec!["10.0.0.1".parse().unwrap(), "::1".parse().unwrap()];
        let names = Names { dns: vec!["*.example".into()], ips, ..Names::of_uri(WEB) };
        let csr = verified(key.request(&names).unwrap()).unwrap();
        let signer = Signer::new_root(key, "example.consul", TERMS).unwrap();
        let leaf = parsed(signer.leaf(&csr, TERMS));
        assert_eq!((leaf.key_kind(), leaf.terms, &leaf.names), (Ok(kind), TERMS, &names));
        assert!(leaf.is_signed_by(signer.certificate().to_pem().as_bytes()));
        assert!(!leaf.is_signed_by(OPERATOR));
        assert_eq!(leaf.serial_text(), serial_text(TERMS.serial));
        assert_eq!(verified(csr.to_pem()).unwrap().names(), &names);
    }
}

#[test]
fn requests_are_judged_by_form_key_and_algorithm() {
    let cases: [(&[u8], _); _] = [
        (P256, None),
        (include_bytes!("tests/p521-sha256.csr"), None),
        (include_bytes!("tests/rsa-pss.csr"), None),
        (include_bytes!("tests/p224.csr"), Some(Error::UnsupportedKey)),
        (include_bytes!("tests/rsa1024.csr"), Some(Error::UnsupportedKey)),
        (include_bytes!("tests/ed25519.csr"), Some(Error::Ed25519)),
        (include_bytes!("tests/sha1.csr"), Some(Error::UnsupportedSignature("1.2.840.10045.4.1".into()))),
        (OPERATOR, Some(Error::Label("CERTIFICATE REQUEST"))),
        (&P256[..200], Some(Error::NoPem)),
        (&P256.repeat(PEM_BYTES_MAX / P256.len() + 1), Some(Error::TooLong)),
    ];
    for (number, (pem, refusal)) in cases.into_iter().enumerate() {
        assert_eq!(verified(pem).err(), refusal, "case {number}");
    }
}

#[test]
fn a_request_with_a_changed_name_is_refused() {
    let mut der = text::decode(text::REQUEST, P256).unwrap();
    let at = der.windows(7).position(|part| part == b"svc/web").unwrap();
    der[at + 4] = b'x';
    assert_eq!(verified(text::encode(text::REQUEST, der)).err(), Some(Error::WrongSignature));
}

#[test]
fn a_name_or_key_that_is_read_only_in_part_is_refused() {
    // Tag and length of the subject's attribute, and of the key's bits.
    for header in [[0x30, 0x0a], [0x03, 0x42]] {
        let mut der = text::decode(text::REQUEST, P256).unwrap();
        let at = der.windows(2).position(|part| part == header).unwrap();
        der[at + 1] = 2;
        assert_eq!(verified(text::encode(text::REQUEST, der)).err(), Some(Error::Malformed("name or public key")));
    }
}

#[test]
fn a_leaf_gets_neither_the_subject_nor_the_powers_that_it_asks_for() {
    let leaf = parsed(root().leaf(&verified(include_bytes!("tests/wants-ca.csr")).unwrap(), TERMS));
    assert_eq!(leaf.subject.name, EMPTY_NAME);
    assert_eq!(Signer::new(leaf, key()).err(), Some(Error::NotCa));
}

#[test]
fn an_operators_root_keeps_its_repeated_attributes_as_issuer_and_when_cross_signed() {
    let certificate = Certificate::parse(OPERATOR).unwrap();
    assert_eq!(Signer::new(certificate.clone(), key()).err(), Some(Error::OtherKey));
    let operator =
        Signer::new(certificate, PrivateKey::parse(include_bytes!("tests/operator-key.pem")).unwrap()).unwrap();
    let (old, leaf) = (root(), parsed(operator.leaf(&verified(P256).unwrap(), TERMS)));
    let bridge = parsed(old.cross_sign(operator.certificate(), TERMS));
    assert!(leaf.is_signed_by(OPERATOR) && leaf.is_signed_by(bridge.to_pem().as_bytes()));
    assert!(bridge.is_signed_by(old.certificate().to_pem().as_bytes()));
    assert_eq!(bridge.key_id(), operator.certificate().key_id());
}

#[test]
fn a_time_beyond_the_calendar_is_an_error() {
    let endless = Terms { not_after: i64::MAX, ..TERMS };
    assert_eq!(root().leaf(&verified(P256).unwrap(), endless), Err(Error::Malformed("validity")));
}

#[test]
fn serial_numbers_have_no_leading_zeros() {
    assert_eq!([7, 200, 256].map(serial_text), ["07", "c8", "01:00"]);
}

#[test]
fn paths_name_identities() {
    let dc = || "dc1".to_owned();
    let service = |name: &str| Identity::Service { namespace: "n".into(), datacenter: dc(), name: name.into() };
    for (path, partition, identity) in [
        ("/ns/n/dc/dc1/svc/web", "default", service("web")),
        ("/ap/p/ns/n/dc/dc1/svc/a%2Fb%20%C3%A9", "p", service("a/b é")),
        ("/agent/client/dc/dc1/id/one", "default", Identity::Agent { datacenter: dc(), node: "one".into() }),
        ("/agent/server/dc/dc1", "default", Identity::Server { datacenter: dc() }),
        ("/gateway/mesh/dc/dc1", "default", Identity::MeshGateway { datacenter: dc() }),
        ("", "default", Identity::Authority),
    ] {
        let uri = format!("spiffe://a.consul{path}");
        let id = SpiffeId::parse(&uri).unwrap();
        assert_eq!((id.to_string(), id.partition.as_str(), &id.identity), (uri, partition, &identity));
    }
}

#[test]
fn ambiguous_and_unknown_names_are_refused() {
    let tails = ["/", "/more", "?x", "#/svc/db", "%", "%2", "%ff", " x", "\0"].map(|tail| format!("{WEB}{tail}"));
    let others = ["//a", "//.a", "a.b", "//u@a.b", "//a.b/ns//dc/d/svc/s", "//a.b/ap/p/agent/server/dc/d"];
    for uri in tails.into_iter().chain(others.map(|rest| format!("spiffe:{rest}"))) {
        assert_eq!(SpiffeId::parse(&uri), Err(Error::SpiffeFormat(uri)));
    }
    assert_eq!(SpiffeId::parse("https://a.b"), Err(Error::Scheme));
}
