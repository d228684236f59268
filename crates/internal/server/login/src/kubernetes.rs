//! The method `kubernetes`: tokens of service accounts, reviewed by the cluster's API server.
use std::{collections::BTreeMap, time::Duration};

use proconsul_http_client::bounded::{
    Method, Redirects, Request, StatusCode, Trust,
    header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue},
};
use proconsul_msgpack::GoStr;
use proconsul_types::internal::GoQuoted;
use serde_json::{Value, json};
use tokio::time::Instant;
use url::Url;

use crate::{
    Identity, LOGIN_TIME_MAX, config, gotext,
    http::{Answer, Http},
    identity::ServiceAccount,
    jwt::Jws,
};

/// Annotation of a service account that replaces its name.
const NAME_ANNOTATION: &str = "consul.hashicorp.com/service-name";

/// Most repetitions of a call that the API server has asked to retry: as in Kubernetes' own client.
const RETRIES_MAX: usize = 10;

const JSON: HeaderValue = HeaderValue::from_static("application/json");

pub(crate) struct Kubernetes {
    http: Http,
    api: Url,
    authorization: HeaderValue,
}

impl Kubernetes {
    pub(crate) fn new(config: &BTreeMap<GoStr, proconsul_msgpack::Value>) -> Result<Self, String> {
        let [host, ca, reviewer] = config::decode(config, |from| {
            ["Host", "CACert", "ServiceAccountJWT"].map(|key| {
                Some(from.text(key)).filter(|text| !text.is_empty()).ok_or_else(|| format!("Config.{key} is required"))
            })
        })?;
        let host = host?;
        let trust = Trust::from_pem(&ca?)
            .ok_or("error parsing kubernetes ca cert: data does not contain any valid RSA or ECDSA certificates")?;
        let authorization = authorization(&reviewer?)
            .map_err(|error| format!("Config.ServiceAccountJWT is not a valid JWT: {error}"))?;
        let api =
            base_url(&host).ok_or_else(|| format!("host must be a URL or a host:port pair: {}", GoQuoted(&host)))?;
        Ok(Self { http: Http::new(trust, Redirects::Return)?, api, authorization })
    }

    pub(crate) async fn validate(&self, token: &str) -> Result<Identity, String> {
        Jws::parse(token).map_err(|error| format!("failed to parse and validate JWT: {error}"))?;
        let began = Instant::now();
        let question =
            json!({ "kind": "TokenReview", "apiVersion": "authentication.k8s.io/v1", "spec": { "token": token } });
        let review = self.call(&["apis", "authentication.k8s.io", "v1", "tokenreviews"], Some(question), began).await?;
        let mut account = reviewed_account(&review["status"]).map_err(|error| format!("lookup failed: {error}"))?;
        let record = self
            .call(&["api", "v1", "namespaces", &account.namespace, "serviceaccounts", &account.name], None, began)
            .await;
        let record = record.map_err(|error| format!("annotation lookup failed: {error}"))?;
        if let Some(name) = record["metadata"]["annotations"][NAME_ANNOTATION].as_str() {
            account.name = name.into();
        }
        Ok(Identity::of_account(account))
    }

    /// Reads an object, or creates `object`, for a login that `began` then.
    async fn call(&self, path: &[&str], object: Option<Value>, began: Instant) -> Result<Value, String> {
        let mut request = Request::new(if object.is_some() { Method::POST } else { Method::GET }, self.api.clone());
        request.url_mut().path_segments_mut().map_err(|()| "Config.Host has no path")?.pop_if_empty().extend(path);
        request.headers_mut().extend([
            (AUTHORIZATION, self.authorization.clone()),
            (ACCEPT, JSON),
            (CONTENT_TYPE, JSON),
        ]);
        *request.body_mut() = object.map(|object| object.to_string().into());
        let answer = self.send_with_retries(request, began).await?;
        let object = gotext::json(&answer.body).map(Value::Object);
        if answer.status.is_success() {
            return object.map_err(|error| format!("answer of the Kubernetes API is malformed: {error}"));
        }
        Err(match object.unwrap_or_default()["message"].as_str() {
            Some(message) => message.into(),
            None => format!("the Kubernetes API answered {}", answer.status),
        })
    }

    /// Sends a request, and repeats it while an overloaded API server answers with `Retry-After`.
    async fn send_with_retries(&self, request: Request, began: Instant) -> Result<Answer, String> {
        for _ in 0..RETRIES_MAX {
            let Some(copy) = request.try_clone() else { break };
            let answer = self.http.send(copy).await?;
            match retry_pause(answer.status, answer.retry_after, began.elapsed()) {
                Some(wait) => tokio::time::sleep(wait).await,
                None => return Ok(answer),
            }
        }
        self.http.send(request).await
    }
}

/// Returns the pause that an overloaded API server asks for, if it ends within the time of a login.
pub(crate) fn retry_pause(status: StatusCode, retry_after: Option<Duration>, elapsed: Duration) -> Option<Duration> {
    let is_overloaded = status == StatusCode::TOO_MANY_REQUESTS || status.is_server_error();
    retry_after.filter(|pause| is_overloaded && elapsed.saturating_add(*pause) < LOGIN_TIME_MAX)
}

fn authorization(token: &str) -> Result<HeaderValue, String> {
    Jws::parse(token)?;
    let mut header = HeaderValue::try_from(format!("Bearer {}", token.trim())).map_err(|error| error.to_string())?;
    header.set_sensitive(true);
    Ok(header)
}

fn base_url(host: &str) -> Option<Url> {
    let whole = Url::parse(host).ok().filter(Url::has_host);
    whole.or_else(|| Url::parse(&format!("https://{host}")).ok().filter(|url| url.path() == "/"))
}

/// Reads the `status` of a TokenReview.
fn reviewed_account(status: &Value) -> Result<ServiceAccount, &str> {
    if let Some(error) = status["error"].as_str().filter(|error| !error.is_empty()) {
        return Err(error);
    }
    if status["authenticated"].as_bool() != Some(true) {
        return Err("service account jwt not valid");
    }
    let user = |field: &str| status["user"][field].as_str().unwrap_or_default();
    // These would change the path of the account's record.
    let is_unfit = |name: &str| matches!(name, "" | "." | "..") || name.contains(['/', '%']);
    match user("username").splitn(5, ':').collect::<Vec<_>>()[..] {
        ["system", "serviceaccount", namespace, name] if !is_unfit(namespace) && !is_unfit(name) => {
            Ok(ServiceAccount { namespace: namespace.into(), name: name.into(), uid: user("uid").into() })
        }
        [_, _, _, _] => Err("username returned is not a service account"),
        _ => Err("unexpected username format"),
    }
}
