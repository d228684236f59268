use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::{assert_refused, configured, login, stand_in::StandIn};
use crate::{ANSWER_BYTES_MAX, LOGINS_MAX, Validator, interpolation::interpolate};

const TOKEN: &str = "e30.e30.Y2FsbGVy";

type Authority = CertifiedIssuer<'static, KeyPair>;

fn authority(name: &str, last_year: i32) -> Authority {
    let mut params = CertificateParams::new([name.into()]).unwrap();
    (params.is_ca, params.not_after) = (IsCa::Ca(BasicConstraints::Unconstrained), date_time_ymd(last_year, 1, 1));
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

fn method(host: &str, authority: &Authority) -> Validator {
    configured("kubernetes", &json!({ "Host": host, "CACert": authority.pem(), "ServiceAccountJWT": "e30.e30.b3du" }))
        .unwrap()
}

async fn cluster() -> (Arc<StandIn>, Validator) {
    let (authority, key) = (authority("ca", 2999), KeyPair::generate().unwrap());
    let leaf = CertificateParams::new(["127.0.0.1".into()]).unwrap().signed_by(&key, &authority).unwrap();
    let api = StandIn::start(Some((&leaf, &key))).await;
    let validator = method(api.url.trim_start_matches("https://"), &authority);
    (api, validator)
}

fn review(user: &str) -> Value {
    json!({ "status": { "authenticated": true, "user": { "username": user, "uid": "7" } } })
}

#[tokio::test]
async fn a_reviewed_account_has_its_own_name_or_that_of_its_annotation() {
    let (api, validator) = cluster().await;
    for (annotations, name) in [(Value::Null, "web"), (json!({ "consul.hashicorp.com/service-name": "shop" }), "shop")]
    {
        api.answer(201, review("system:serviceaccount:prod:web"));
        api.answer(200, json!({ "metadata": { "annotations": annotations } }));
        let identity = login(&validator, TOKEN).await.unwrap();
        assert_eq!(interpolate("${serviceaccount.name}", &identity).unwrap(), name);
        assert!(identity.satisfies(b"serviceaccount.namespace == prod and serviceaccount.uid == 7").unwrap());
    }
    let requests = api.requests.lock();
    assert!(
        requests[0].starts_with("POST /apis/authentication.k8s.io/v1/tokenreviews ") && requests[0].contains(TOKEN)
    );
    assert!(requests[1].starts_with("GET /api/v1/namespaces/prod/serviceaccounts/web "));
    assert!(requests.iter().all(|request| request.contains("authorization: Bearer e30.e30.b3du\r\n")));
}

#[tokio::test]
async fn a_request_is_repeated_once_if_its_connection_closes_before_any_response() {
    let (api, validator) = cluster().await;
    for answer in [review("system:serviceaccount:prod:web"), json!({})] {
        api.hang_up();
        api.answer(200, answer);
    }
    login(&validator, TOKEN).await.unwrap();
    let requests = std::mem::take(&mut *api.requests.lock());
    assert!(requests.len() == 4 && requests[0] == requests[1] && requests[2] == requests[3], "{requests:?}");

    assert_refused(&validator, TOKEN, "Post ").await;
    assert_eq!(api.requests.lock().len(), 2);
}

#[tokio::test]
async fn a_wrong_or_vanishing_api_proves_nothing() {
    let (api, validator) = cluster().await;
    for (status, answer, part) in [
        (201, json!({}), "lookup failed: service account jwt not valid"),
        (201, json!({ "status": { "authenticated": true, "error": "expired" } }), "lookup failed: expired"),
        (201, review("admin"), "unexpected username format"),
        (201, review("system:node:a:b"), "not a service account"),
        (201, review("system:serviceaccount:a:.."), "not a service account"),
        (201, review("system:serviceaccount:a:b"), "annotation lookup failed: Get "),
        (401, json!({ "message": "Unauthorized" }), "Unauthorized"),
        (307, review("system:serviceaccount:a:b"), "answered 307"),
        (200, json!([]), "malformed"),
        (200, json!("x".repeat(ANSWER_BYTES_MAX)), "answer is longer"),
    ] {
        api.answer(status, answer);
        assert_refused(&validator, TOKEN, part).await;
    }
}

#[tokio::test]
async fn only_an_api_with_a_trusted_current_certificate_for_its_name_is_asked() {
    let (api, _) = cluster().await;
    assert_refused(&method(&api.url, &authority("other", 2999)), TOKEN, "invalid peer certificate").await;
    // The API hangs up, so a request is repeated.
    for (name, last_year, requests) in [("127.0.0.1", 2999, 2), ("127.0.0.1", 2000, 0), ("other", 2999, 0)] {
        let own = authority(name, last_year);
        let api = StandIn::start(Some((own.as_ref(), own.key()))).await;
        assert_refused(&method(&api.url, &own), TOKEN, "Post ").await;
        assert_eq!(api.requests.lock().len(), requests, "{name} {last_year}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_api_holds_a_bounded_number_of_logins_for_a_bounded_time() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let validator = Arc::new(method(&format!("http://{}", silent.local_addr().unwrap()), &authority("ca", 2999)));
    let logins = std::iter::repeat_n(validator, LOGINS_MAX + 1)
        .map(|validator| async move { login(&validator, TOKEN).await.unwrap_err() });
    let refusals = logins.collect::<JoinSet<_>>().join_all().await;
    let count = |end| refusals.iter().filter(|refusal| refusal.ends_with(end)).count();
    assert_eq!((count("no answer within 10s"), count("try again later")), (LOGINS_MAX, 1));
}

#[tokio::test]
async fn a_call_is_repeated_while_the_api_answers_with_retry_after() {
    let (api, validator) = cluster().await;
    let busy =
        |status, seconds| api.answer_with(status, &format!("retry-after: {seconds}\r\n"), json!({ "message": "busy" }));
    busy(429, 0);
    api.answer(201, review("system:serviceaccount:prod:web"));
    busy(503, 0);
    api.answer(200, json!({}));
    login(&validator, TOKEN).await.unwrap();
    assert!(api.requests.lock().drain(..).take(2).all(|request| request.contains(TOKEN)));
    for (status, seconds, calls) in [(429, 0, 11), (429, 3600, 1), (403, 0, 1)] {
        (0..calls).for_each(|_| busy(status, seconds));
        assert_refused(&validator, TOKEN, "busy").await;
        assert_eq!(api.requests.lock().drain(..).count(), calls);
    }
}

#[test]
fn retry_after_is_followed_within_the_time_of_a_login() {
    let (status, seconds) = (429.try_into().unwrap(), std::time::Duration::from_secs);
    for (pause, elapsed, is_followed) in [(16, 0, true), (16, 15, false), (32, 0, false), (u64::MAX, 1, false)] {
        let followed = crate::kubernetes::retry_pause(status, Some(seconds(pause)), seconds(elapsed));
        assert_eq!(followed, is_followed.then_some(seconds(pause)));
    }
}
