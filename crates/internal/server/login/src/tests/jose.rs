//! Compares JWT verification with JOSE libraries: `jsonwebtoken` signs and verifies here. It lacks ES512, so `es512.json` has a key and
//! a token that PyJWT 2.15 made.
use std::sync::LazyLock;

use aws_lc_rs::signature::Ed25519KeyPair;
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD as BASE64};
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation, encode, jwk::Jwk};
use rcgen::KeyPair;
use serde_json::{Value, json};

use super::{NOW, assert_refused, configured, login, stand_in::StandIn};
use crate::{Validator, interpolation::interpolate, jwt::CONFIGURABLE_ALGORITHMS};

const BAD_SIGNATURE: &str = "no known key successfully validated the token signature";

fn claims() -> Value {
    json!({ "sub": "web", "iat": NOW, "exp": NOW + 60 })
}

/// A key with one algorithm, and a valid token with [`claims`].
struct Issuer {
    algorithm: String,
    pem: String,
    jwk: Value,
    token: String,
    /// `None` for the recorded ES512 token.
    library: Option<(Algorithm, EncodingKey)>,
}

/// An issuer for every algorithm. The RSA algorithms share one key, as it is slow to generate.
static ISSUERS: LazyLock<Vec<Issuer>> = LazyLock::new(|| {
    use Algorithm::{ES256, ES384, EdDSA, PS256, PS384, PS512, RS256, RS384, RS512};
    let generate = |kind| KeyPair::generate_for(kind).unwrap();
    let rsa = generate(&rcgen::PKCS_RSA_SHA256);
    let rsa_key = EncodingKey::from_rsa_pem(rsa.serialize_pem().as_bytes()).unwrap();
    let mut all =
        Vec::from([RS256, RS384, RS512, PS256, PS384, PS512].map(|one| Issuer::new(one, &rsa, rsa_key.clone())));
    for (algorithm, kind) in [(ES256, &rcgen::PKCS_ECDSA_P256_SHA256), (ES384, &rcgen::PKCS_ECDSA_P384_SHA384)] {
        let pair = generate(kind);
        all.push(Issuer::new(algorithm, &pair, EncodingKey::from_ec_der(pair.serialized_der())));
    }
    let der = Ed25519KeyPair::generate().unwrap().to_pkcs8v1().unwrap();
    all.push(Issuer::new(EdDSA, &KeyPair::try_from(der.as_ref()).unwrap(), EncodingKey::from_ed_der(der.as_ref())));
    let recorded: Value = include_str!("es512.json").parse().unwrap();
    let text = |name: &str| recorded[name].as_str().unwrap().to_owned();
    let jwk = recorded["jwk"].clone();
    all.push(Issuer { algorithm: "ES512".into(), pem: text("pem"), jwk, token: text("token"), library: None });
    all
});

impl Issuer {
    fn new(algorithm: Algorithm, pair: &KeyPair, key: EncodingKey) -> Self {
        Self {
            algorithm: format!("{algorithm:?}"),
            pem: pair.public_key_pem(),
            jwk: serde_json::to_value(Jwk::from_encoding_key(&key, algorithm).unwrap()).unwrap(),
            token: encode(&Header::new(algorithm), &claims(), &key).unwrap(),
            library: Some((algorithm, key)),
        }
    }

    fn validator(&self) -> Validator {
        configured("jwt", &json!({ "JWTValidationPubKeys": [self.pem], "ClaimMappings": { "sub": "name" } })).unwrap()
    }

    /// True if the library accepts the token's signature; `None` for ES512. Times are not checked, as it reads the real clock.
    fn library_accepts(&self, token: &str) -> Option<bool> {
        let mut validation = Validation::new(self.library.as_ref()?.0);
        validation.validate_exp = false;
        let key = DecodingKey::from_jwk(&serde_json::from_value(self.jwk.clone()).unwrap()).unwrap();
        Some(jsonwebtoken::decode::<Value>(token, &key, &validation).is_ok())
    }

    /// Returns altered forms of the valid token, each with a description.
    fn tampered(&self) -> Vec<(String, String)> {
        let [header, payload, signature] = self.token.split('.').collect::<Vec<_>>()[..] else { panic!("three parts") };
        let part = |value: Value| BASE64.encode(value.to_string());
        let signed = |bytes: &[u8]| format!("{header}.{payload}.{}", BASE64.encode(bytes));
        let bytes = BASE64.decode(signature).unwrap();
        let other_claims = part(json!({ "sub": "admin", "iat": NOW, "exp": NOW + 60 }));
        let other_header = part(json!({ "alg": self.algorithm, "kid": "other" }));
        let mut all = vec![
            ("other claims".to_owned(), format!("{header}.{other_claims}.{signature}")),
            ("another header".to_owned(), format!("{other_header}.{payload}.{signature}")),
            ("no signature".to_owned(), signed(&[])),
            ("a signature of zeros".to_owned(), signed(&vec![0; bytes.len()])),
            ("a shortened signature".to_owned(), signed(&bytes[..bytes.len() - 1])),
            ("a lengthened signature".to_owned(), signed(&[&bytes[..], &[0]].concat())),
        ];
        for at in [0, bytes.len() / 2, bytes.len() - 1] {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            all.push((format!("a flipped bit in byte {at} of the signature"), signed(&flipped)));
        }
        for name in ["none", "None", ""] {
            all.push((format!("the algorithm {name:?}"), format!("{}.{payload}.", part(json!({ "alg": name })))));
        }
        // Algorithm confusion: anybody can compute an HMAC whose secret is the public key.
        for hmac in [Algorithm::HS256, Algorithm::HS384, Algorithm::HS512] {
            let token = encode(&Header::new(hmac), &claims(), &EncodingKey::from_secret(self.pem.as_bytes()).unwrap());
            all.push((format!("{hmac:?} with the public key as its secret"), token.unwrap()));
        }
        all
    }
}

#[test]
fn every_accepted_algorithm_has_an_issuer() {
    let mut accepted = [&CONFIGURABLE_ALGORITHMS[..], &["EdDSA"]].concat();
    let mut tested: Vec<&str> = ISSUERS.iter().map(|issuer| issuer.algorithm.as_str()).collect();
    accepted.sort_unstable();
    tested.sort_unstable();
    assert_eq!(tested, accepted);
}

#[tokio::test]
async fn a_token_is_accepted_with_its_issuers_key_only() {
    for issuer in ISSUERS.iter() {
        assert_ne!(issuer.library_accepts(&issuer.token), Some(false), "{}", issuer.algorithm);
        let identity = login(&issuer.validator(), &issuer.token).await.expect(&issuer.algorithm);
        assert_eq!(interpolate("${value.name}", &identity).unwrap(), "web");
        for other in ISSUERS.iter().filter(|other| other.pem != issuer.pem) {
            assert_refused(&other.validator(), &issuer.token, BAD_SIGNATURE).await;
        }
    }
}

#[tokio::test]
async fn a_key_set_that_the_library_wrote_verifies_its_tokens() {
    let service = StandIn::start(None).await;
    service.answer(200, json!({ "keys": ISSUERS.iter().map(|issuer| &issuer.jwk).collect::<Vec<_>>() }));
    let validator = configured("jwt", &json!({ "JWKSURL": service.url })).unwrap();
    for issuer in ISSUERS.iter() {
        login(&validator, &issuer.token).await.expect(&issuer.algorithm);
    }
}

#[tokio::test]
async fn tampered_tokens_are_rejected_here_and_by_the_library() {
    for issuer in ISSUERS.iter() {
        let validator = issuer.validator();
        for (change, token) in issuer.tampered() {
            assert_ne!(issuer.library_accepts(&token), Some(true), "{} with {change}", issuer.algorithm);
            let refusal = login(&validator, &token).await.err();
            assert!(refusal.is_some_and(|text| text.contains(BAD_SIGNATURE)), "{} with {change}", issuer.algorithm);
        }
    }
}

#[tokio::test]
async fn a_key_in_the_header_is_not_trusted_and_a_critical_extension_is_rejected() {
    let [trusted, forger] = ["ES256", "ES384"].map(|name| ISSUERS.iter().find(|one| one.algorithm == name).unwrap());
    let sign = |issuer: &Issuer, change: &dyn Fn(&mut Header)| {
        let (algorithm, key) = issuer.library.as_ref().unwrap();
        let mut header = Header::new(*algorithm);
        change(&mut header);
        encode(&header, &claims(), key).unwrap()
    };
    let with_key = sign(forger, &|header| header.jwk = Some(serde_json::from_value(forger.jwk.clone()).unwrap()));
    login(&forger.validator(), &with_key).await.unwrap();
    assert_refused(&trusted.validator(), &with_key, BAD_SIGNATURE).await;
    let critical = sign(trusted, &|header| header.crit = Some(vec!["exp".into()]));
    assert_refused(&trusted.validator(), &critical, BAD_SIGNATURE).await;
}
