use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD as BASE64};
use rcgen::{KeyPair, SigningKey};
use serde_json::{Value, json};
use tokio::{task::JoinSet, time::advance};

use super::{NOW, assert_refused, configured, login, rows, stand_in::StandIn};
use crate::{BEARER_BYTES_MAX, interpolation::interpolate};

struct Issuer(KeyPair);

impl Issuer {
    fn new() -> Self {
        Self(KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap())
    }

    fn sign(&self, claims: &Value) -> String {
        let signed = format!("{}.{}", BASE64.encode(r#"{"alg":"EdDSA","kid":"1"}"#), BASE64.encode(claims.to_string()));
        format!("{signed}.{}", BASE64.encode(self.0.sign(signed.as_bytes()).unwrap()))
    }

    fn key_set(&self) -> Value {
        let key = json!({ "kid": "1", "kty": "OKP", "crv": "Ed25519", "x": BASE64.encode(self.0.public_key_raw()) });
        json!({ "keys": [{ "kty": "oct", "k": "AA" }, key] })
    }
}

/// The file's tokens are signed by Python's `cryptography`.
#[tokio::test]
async fn every_algorithm_is_verified_by_its_own_key_only() {
    let keys: Vec<Value> = rows(include_str!("algorithms.jsonl")).collect();
    let service = StandIn::start(None).await;
    service.answer(200, json!({ "keys": keys.iter().map(|key| &key["jwk"]).collect::<Vec<_>>() }));
    let published = configured("jwt", &json!({ "JWKSURL": service.url })).unwrap();
    for signer in &keys {
        for token in signer["tokens"].as_array().unwrap().iter().map(|token| token.as_str().unwrap()) {
            login(&published, token).await.unwrap();
            let indented = signer["pem"].as_str().unwrap().replacen('\n', "\n  ", 1);
            login(&configured("jwt", &json!({ "JWTValidationPubKeys": [indented] })).unwrap(), token).await.unwrap();
            let altered =
                token.replace(token.split('.').nth(1).unwrap(), &BASE64.encode(json!({ "iat": NOW }).to_string()));
            for key in &keys {
                let validator = configured("jwt", &json!({ "JWTValidationPubKeys": [key["pem"]] })).unwrap();
                assert_eq!(login(&validator, token).await.is_ok(), key == signer, "{token}");
                assert_refused(&validator, &altered, "no known key").await;
            }
        }
    }
    assert_refused(&published, &"x".repeat(BEARER_BYTES_MAX + 1), "bearer token is longer").await;
}

#[tokio::test]
async fn leeways_end_at_the_second() {
    let issuer = Issuer::new();
    for (leeway, secs, claim, last_good, first_bad) in [
        ("ClockSkewLeeway", 0_i64, "exp", NOW - 60, NOW - 61),
        ("ClockSkewLeeway", -1, "exp", NOW, NOW - 1),
        ("ClockSkewLeeway", 5, "nbf", NOW + 5, NOW + 6),
        ("ExpirationLeeway", 0, "iat", NOW - 210, NOW - 211),
        ("ExpirationLeeway", 10, "nbf", NOW - 70, NOW - 71),
        ("NotBeforeLeeway", 0, "exp", NOW + 210, NOW + 211),
        ("NotBeforeLeeway", -1, "exp", NOW + 60, NOW + 61),
    ] {
        let config = json!({ "JWTValidationPubKeys": issuer.0.public_key_pem(), leeway: secs * 1_000_000_000 });
        let validator = configured("jwt", &config).unwrap();
        login(&validator, &issuer.sign(&json!({ claim: last_good }))).await.expect(leeway);
        assert_refused(&validator, &issuer.sign(&json!({ claim: first_bad })), "validation failed, token").await;
    }
}

#[tokio::test]
async fn mapped_claims_are_selected_as_they_are_and_interpolated_in_lower_case() {
    let issuer = Issuer::new();
    let config = json!({
        "JWTValidationPubKeys": issuer.0.public_key_pem(),
        "ClaimMappings": { "sub": "name", "/a~1b/1": "deep", "absent": "absent" },
        "ListClaimMappings": { "groups": "groups" },
    });
    let token = issuer.sign(&json!({ "iat": NOW, "sub": "Web", "a/b": [0, 7.9], "groups": ["ops", "", true] }));
    let identity = login(&configured("jwt", &config).unwrap(), &token).await.unwrap();
    assert_eq!(interpolate("${value.name}-${value.deep}-${value.absent}", &identity).unwrap(), "web-7-");
    assert!(identity.satisfies(b"value.name == Web and true in list.groups and `` not in list.groups").unwrap());
    assert!(!identity.satisfies(b"value.name == web or absent in value or iat in value").unwrap());
    assert!(identity.satisfies(b"entity_name == Web").is_err());
}

#[tokio::test]
async fn many_pointers_to_one_claim_cannot_multiply_it_without_limit() {
    let issuer = Issuer::new();
    // A pointer may spell `~` as `~0`, so this name has 512 pointers.
    let name = "~x".repeat(9);
    let token = issuer.sign(&json!({ "iat": NOW, &name: "v".repeat(60_000) }));
    let spelling = |bits: u32| (0..9).map(|at| if bits >> at & 1 == 0 { "~x" } else { "~0x" }).collect::<String>();
    for (pointers, is_accepted) in [(200, true), (300, false)] {
        let mapping = |bits| (format!("/{}", spelling(bits)), json!(format!("name{bits}")));
        let mappings: serde_json::Map<_, _> = (0..pointers).map(mapping).collect();
        let config = json!({ "JWTValidationPubKeys": issuer.0.public_key_pem(), "ClaimMappings": mappings });
        let error = login(&configured("jwt", &config).unwrap(), &token).await.err().map(|error| error.to_string());
        assert_eq!(error.is_none(), is_accepted, "{error:?}");
        assert!(error.is_none_or(|text| text.contains("map fewer claims")));
    }
}

#[tokio::test]
async fn published_keys_rotate_and_outlast_a_failing_issuer() {
    let (old, new, service) = (Issuer::new(), Issuer::new(), StandIn::start(None).await);
    let [by_old, by_new] = [&old, &new].map(|issuer| issuer.sign(&json!({ "iat": NOW })));
    let validator = configured("jwt", &json!({ "JWKSURL": service.url })).unwrap();
    service.answer(200, old.key_set());
    validator.probe().await.unwrap();
    service.answer(503, "later");
    assert_refused(&validator, &by_new, "get keys failed: 503 Service Unavailable later").await;
    login(&validator, &by_old).await.unwrap();
    service.answer(200, new.key_set());
    login(&validator, &by_new).await.unwrap();
    service.answer(200, new.key_set());
    assert_refused(&validator, &by_old, "failed to verify id token signature").await;
}

#[tokio::test]
async fn concurrent_unknown_tokens_share_fetches() {
    let service = StandIn::start(None).await;
    let validator = Arc::new(configured("jwt", &json!({ "JWKSURL": service.url })).unwrap());
    (0..20).for_each(|_| service.answer(503, "later"));
    let logins = std::iter::repeat_n(validator, 20).map(|validator| async move {
        assert_refused(&validator, "e30.e30.", "get keys failed").await;
    });
    logins.collect::<JoinSet<()>>().join_all().await;
    assert_eq!(service.requests.lock().len(), 2, "one for the first, one for all that came during it");
}

#[tokio::test]
async fn an_id_token_needs_the_providers_name_algorithm_and_key() {
    let (issuer, service) = (Issuer::new(), StandIn::start(None).await);
    let url = &service.url;
    let validator = configured("jwt", &json!({ "OIDCDiscoveryURL": url })).unwrap();
    service.answer(200, json!({ "issuer": "other" }));
    assert!(validator.probe().await.unwrap_err().to_string().contains("issuer did not match"));
    let document =
        json!({ "issuer": url, "jwks_uri": url, "id_token_signing_alg_values_supported": ["none", "EdDSA"] });
    for answer in [&document, &issuer.key_set(), &issuer.key_set(), &document] {
        service.answer(200, answer);
    }
    let good = json!({ "iss": url, "exp": NOW, "nbf": NOW + 300, "aud": "any" });
    login(&validator, &issuer.sign(&good)).await.unwrap();
    login(&validator, &issuer.sign(&json!({ "iss": url, "exp": NOW.to_string(), "jti": 7 }))).await.unwrap();
    assert_refused(&validator, &Issuer::new().sign(&good), "failed to verify signature").await;
    for (claims, part) in [
        (json!({ "iss": "other", "exp": NOW }), "issued by a different provider"),
        (json!({ "iss": url, "exp": (NOW - 1).to_string() }), "Token Expiry"),
        (json!({ "iss": url }), "Token Expiry: 0001-01-01 00:00:00 +0000 UTC"),
        (json!({ "iss": url, "exp": NOW - 1 }), "Token Expiry: 2027-01-15 07:59:59 +0000 UTC"),
        (json!({ "iss": url, "exp": NOW, "nbf": 1e300 }), "before the nbf"),
    ] {
        assert_refused(&validator, &issuer.sign(&claims), part).await;
    }
    let strict = configured("jwt", &json!({ "OIDCDiscoveryURL": url, "JWTSupportedAlgs": ["RS256"] })).unwrap();
    assert_refused(&strict, &issuer.sign(&good), r#"expected ["RS256"] got "EdDSA""#).await;
}

/// Stops the clock until the result is dropped, except for `advance`. A paused clock alone would jump whenever a socket is awaited.
fn stop_the_clock() -> std::sync::mpsc::Sender<()> {
    tokio::time::pause();
    let (guard, dropped) = std::sync::mpsc::channel();
    tokio::task::spawn_blocking(move || dropped.recv());
    guard
}

#[tokio::test]
async fn a_withdrawn_key_stops_verifying_after_the_key_sets_max_age() {
    let _stopped = stop_the_clock();
    let (old, new, service) = (Issuer::new(), Issuer::new(), StandIn::start(None).await);
    let [by_old, by_new] = [&old, &new].map(|issuer| issuer.sign(&json!({ "iat": NOW })));
    let validator = configured("jwt", &json!({ "JWKSURL": service.url })).unwrap();
    service.answer_with(200, "cache-control: public, max-age=0\r\n", old.key_set());
    login(&validator, &by_old).await.unwrap();
    advance(Duration::from_secs(1)).await;
    service.answer_with(200, "cache-control: max-age=3600\r\n", new.key_set());
    assert_refused(&validator, &by_old, "failed to verify id token signature").await;
    login(&validator, &by_new).await.unwrap();
    assert_eq!(service.requests.lock().len(), 2);
}

/// Polls a login once. The test's runtime does not run meanwhile, so the issuer is silent.
fn begin<F: Future>(login: std::pin::Pin<&mut F>) -> Poll<F::Output> {
    login.poll(&mut Context::from_waker(Waker::noop()))
}

#[tokio::test]
async fn logins_that_wait_for_a_silent_issuer_leave_room_for_cached_keys() {
    let known = Issuer::new();
    let service = StandIn::start(None).await;
    let [by_known, by_unknown] = [&known, &Issuer::new()].map(|issuer| issuer.sign(&json!({ "iat": NOW })));
    let validator = configured("jwt", &json!({ "JWKSURL": service.url })).unwrap();
    service.answer(200, known.key_set());
    login(&validator, &by_known).await.unwrap();
    let mut waiting: Vec<_> = (0..crate::LOGINS_MAX).map(|_| Box::pin(login(&validator, &by_unknown))).collect();
    waiting.retain_mut(|login| begin(login.as_mut()).is_pending());
    login(&validator, &by_known).await.unwrap();
    assert_eq!(waiting.len(), crate::KEY_WAITERS_MAX);
}

#[tokio::test]
async fn expired_keys_stay_in_use_while_the_issuer_is_silent_or_sends_no_key_set() {
    let _stopped = stop_the_clock();
    let (issuer, service) = (Issuer::new(), StandIn::start(None).await);
    let token = issuer.sign(&json!({ "iat": NOW }));
    let validator = configured("jwt", &json!({ "JWKSURL": service.url })).unwrap();
    let is_accepted_at_once = || matches!(begin(std::pin::pin!(login(&validator, &token))), Poll::Ready(Ok(_)));
    service.answer_with(200, "cache-control: max-age=0\r\n", issuer.key_set());
    login(&validator, &token).await.unwrap();
    assert!(is_accepted_at_once(), "the keys have just been fetched");

    service.answer(200, json!({ "message": "down for maintenance" }));
    advance(Duration::from_secs(1)).await;
    login(&validator, &token).await.unwrap();
    assert_eq!(service.requests.lock().len(), 2);
    advance(Duration::from_secs(60)).await;
    assert!(is_accepted_at_once(), "no login waits for an issuer that was down");
}

#[tokio::test]
async fn a_silent_issuer_delays_logins_for_a_second_and_only_once() {
    let _stopped = stop_the_clock();
    let (issuer, service) = (Issuer::new(), StandIn::start(None).await);
    let token = issuer.sign(&json!({ "iat": NOW }));
    let validator = configured("jwt", &json!({ "JWKSURL": service.url })).unwrap();
    service.answer_with(200, "cache-control: max-age=1\r\n", issuer.key_set());
    login(&validator, &token).await.unwrap();
    // The stand-in serves one connection at a time, so this one silences it.
    let _silent = tokio::net::TcpStream::connect(&service.url["http://".len()..]).await.unwrap();
    advance(Duration::from_secs(2)).await;
    let mut first = Box::pin(login(&validator, &token));
    assert!(begin(first.as_mut()).is_pending());
    advance(Duration::from_millis(1010)).await;
    first.await.unwrap();
    assert!(matches!(begin(std::pin::pin!(login(&validator, &token))), Poll::Ready(Ok(_))));
}

#[tokio::test]
async fn a_key_set_in_gzip_is_decoded_within_the_limit() {
    let (issuer, service) = (Issuer::new(), StandIn::start(None).await);
    let token = issuer.sign(&json!({ "iat": NOW }));
    let validator = configured("jwt", &json!({ "JWKSURL": service.url })).unwrap();
    service.answer_in_gzip(" ".repeat(crate::ANSWER_BYTES_MAX + 1));
    assert_refused(&validator, &token, "answer is longer than").await;
    service.answer_in_gzip(issuer.key_set());
    login(&validator, &token).await.unwrap();
    assert!(service.requests.lock()[0].contains("accept-encoding: gzip"));
}
