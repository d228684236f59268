//! Certificate policies of company CAs.
use proconsul_tls::{
    create::Pair,
    in_words,
    internal::{Pool, Usage, check_certificate},
};
use proptest::prelude::*;
use rcgen::{BasicConstraints, CertificateParams, CustomExtension, DnType, IsCa, Issuer, KeyPair};
use rustls_pki_types::{CertificateDer, UnixTime};

use crate::support::{Lab, settings};

/// Makes an extension from a word: `has:ab*` (policies; `*` is anyPolicy), `maps:ab`, `require:N`, `no-maps:N`, `no-any:N`, `bad:`
/// (constraints that cannot be read) or `private:`.
fn extension(word: &str, is_critical: bool) -> CustomExtension {
    let sequence = |content: Vec<u8>| [vec![0x30, content.len() as u8], content].concat();
    let id = |name: u8| if name == b'*' { vec![6, 4, 0x55, 0x1d, 32, 0] } else { vec![6, 3, 0x88, 0x37, name] };
    let (kind, argument) = word.split_once(':').unwrap();
    let (number, content) = match kind {
        "has" => (32, sequence(argument.bytes().flat_map(|name| sequence(id(name))).collect())),
        "maps" => (33, sequence(sequence(argument.bytes().flat_map(id).collect()))),
        "require" => (36, sequence(vec![0x80, 1, argument.parse().unwrap()])),
        "no-maps" => (36, sequence(vec![0x81, 1, argument.parse().unwrap()])),
        "no-any" => (54, vec![2, 1, argument.parse().unwrap()]),
        "bad" => (36, vec![5, 0]),
        _ => (99, vec![5, 0]),
    };
    let mut extension = CustomExtension::from_oid_content(&[2, 5, 29, number], content);
    extension.set_criticality(is_critical);
    extension
}

/// Makes a chain, the root first, from the words of each certificate. Also returns the leaf with its key.
fn chain(description: &str, is_critical: bool) -> (Vec<CertificateDer<'static>>, Pair) {
    let count = description.split('/').count();
    let (mut chain, mut issuer, mut leaf) = (Vec::new(), None::<Issuer<'static, KeyPair>>, None);
    for (at, words) in description.split('/').enumerate() {
        let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::new(["n".to_owned()]).unwrap());
        params.distinguished_name.push(DnType::CommonName, at.to_string());
        params.is_ca = if at + 1 < count { IsCa::Ca(BasicConstraints::Unconstrained) } else { IsCa::NoCa };
        params.custom_extensions = words.split_whitespace().map(|word| extension(word, is_critical)).collect();
        let made = issuer.map_or_else(|| params.self_signed(&key), |issuer| params.signed_by(&key, &issuer)).unwrap();
        chain.push(made.der().clone());
        leaf = Some(Pair { cert_pem: made.pem(), key_pem: key.serialize_pem() });
        issuer = Some(Issuer::new(params, key));
    }
    (chain, leaf.unwrap())
}

fn verify(chain: &[CertificateDer<'static>]) -> String {
    let [root, between @ .., leaf] = chain else { panic!("too short") };
    let verified = Pool::new([root.clone()]).unwrap().verify(leaf, between, Usage::Client, UnixTime::now());
    verified.map_or_else(|error| in_words(&error), |()| "valid".into())
}

#[test]
fn constraints_are_enforced_whether_or_not_they_are_critical() {
    const NONE: &str = "requires an explicit certificate policy";
    for (description, expected) in [
        ("/ has:a", "valid"),
        ("has:a / no-maps:0 no-any:0 has:b / has:c", "valid"),
        ("/ require:0 has:a / has:ab", "valid"),
        ("/ require:0 has:a / has:b", NONE),
        ("/ require:0 has:a /", NONE),
        ("/ require:0 / has:a", NONE),
        ("/ require:1 has:a /", NONE),
        ("/ require:2 has:a /", "valid"),
        ("/ require:2 has:a / /", NONE),
        ("/ / require:0", NONE),
        ("/ require:0 has:* / has:b", "valid"),
        ("/ require:0 has:a / has:*", "valid"),
        ("/ require:0 has:a no-any:0 / has:*", NONE),
        ("/ require:0 has:a no-any:1 / has:* / has:a", "valid"),
        ("/ require:0 has:a no-any:1 / has:* / has:*", NONE),
        ("/ require:0 has:a maps:ab / has:b", "valid"),
        ("/ require:0 has:a maps:ab / has:a", NONE),
        ("/ no-maps:0 has:a / require:0 has:a maps:ab / has:b", NONE),
        ("/ no-maps:1 has:a / require:0 has:a maps:ab / has:b", "valid"),
        ("has:a / require:0 has:b / has:b", "valid"),
        ("require:0 / has:a", "valid"),
        ("require:0 /", NONE),
        ("require:0 has:a / has:b", NONE),
        ("/ has:a maps:a* / has:a", "anyPolicy"),
        ("/ bad: /", "malformed"),
        ("/ require:9 require:0 /", "repeated"),
    ] {
        for is_critical in [true, false] {
            let outcome = verify(&chain(description, is_critical).0);
            assert!(
                outcome.contains(expected) && (outcome == "valid") == (expected == "valid"),
                "{description}: {outcome}"
            );
        }
    }
}

#[test]
fn an_unknown_critical_extension_loads_and_is_refused_by_peers() {
    let (chain, pair) = chain("/ has:a private:", true);
    assert!(verify(&chain).contains("critical extension"));
    let lab = Lab::new();
    lab.save("own", &pair);
    proconsul_tls::Tls::load(settings(lab.policy("own"))).unwrap();
}

#[test]
fn a_forged_copy_of_a_ca_does_not_lift_its_constraint() {
    let (mut chain, _) = chain("/ require:0 has:a /", true);
    let mut forged = chain[1].to_vec();
    let at = forged.windows(5).position(|bytes| bytes == [0x30, 3, 0x80, 1, 0]).unwrap();
    forged[at + 4] = 9;
    for position in [1, 3] {
        chain.insert(position, forged.clone().into());
        assert!(verify(&chain).contains("requires an explicit"));
    }
}

proptest! {
    #[test]
    fn a_damaged_certificate_keeps_its_policies_when_it_is_rewritten(at: prop::sample::Index, byte: u8) {
        let mut der = chain("require:1 has:a* maps:ab no-any:1", true).0[0].to_vec();
        *at.get_mut(&mut der) = byte;
        check_certificate(&der);
    }
}
