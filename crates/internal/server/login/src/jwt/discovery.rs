//! ID tokens of an OpenID provider, whose discovery document names its keys and algorithms.
use std::{sync::Arc, time::SystemTime};

use proconsul_http_client::bounded::StatusCode;
use proconsul_msgpack::Time;
use proconsul_types::internal::GoQuoted;
use serde_json::Value;
use tokio::sync::OnceCell;

use super::{
    Jws,
    claims::{Payload, unix_secs},
    key::{CONFIGURABLE_ALGORITHMS, EDDSA},
    key_set::{KeySet, document},
};
use crate::{gotext, http::Http};

/// Time by which `nbf` of an ID token may be ahead. `exp` has no tolerance.
const NOT_BEFORE_SKEW_SECS: f64 = 300.0;

/// Google's issuer, and the other spelling that its tokens may have.
const GOOGLE: (&str, &str) = ("https://accounts.google.com", "accounts.google.com");

pub(super) struct Discovery {
    http: Http,
    issuer: String,
    provider: OnceCell<Provider>,
}

pub(super) struct Provider {
    keys: Arc<KeySet>,
    algorithms: Vec<String>,
}

impl Discovery {
    pub(super) fn new(http: Http, issuer: &str) -> Self {
        Self { http, issuer: issuer.into(), provider: OnceCell::new() }
    }

    /// Fetches the discovery document, until that has succeeded once.
    pub(super) async fn provider(&self) -> Result<&Provider, String> {
        let provider = self.provider.get_or_try_init(|| self.discover()).await;
        provider.map_err(|error| format!("error checking OIDCDiscoveryURL: {error}"))
    }

    /// Verifies issuer, times and signature. Without `algorithms`, the provider's hold.
    pub(super) async fn verify(&self, token: &str, algorithms: &[String], now: SystemTime) -> Result<Payload, String> {
        if !token.contains('.') {
            return Err("oidc: malformed jwt: oidc: malformed jwt, expected 3 parts got 1".into());
        }
        let jws = Jws::parse(token).map_err(|error| format!("oidc: malformed jwt: {error}"))?;
        let payload = Payload::parse_id_token(&jws.payload)
            .map_err(|error| format!("oidc: failed to unmarshal claims: {error}"))?;
        self.check_claims(&payload, now)?;
        let provider = self.provider().await?;
        let allowed = if algorithms.is_empty() { &provider.algorithms } else { algorithms };
        if !allowed.contains(&jws.header.alg) {
            let (allowed, used) = (gotext::list(allowed.iter().map(|name| GoQuoted(name))), GoQuoted(&jws.header.alg));
            return Err(format!("oidc: id token signed with unsupported algorithm, expected {allowed} got {used}"));
        }
        provider.keys.verify(&jws).await.map_err(|error| format!("failed to verify signature: {error}"))?;
        Ok(payload)
    }

    fn check_claims(&self, payload: &Payload, now: SystemTime) -> Result<(), String> {
        if payload.issuer != self.issuer && (self.issuer.as_str(), payload.issuer.as_str()) != GOOGLE {
            let (expected, got) = (GoQuoted(&self.issuer), GoQuoted(&payload.issuer));
            return Err(format!("oidc: id token issued by a different provider, expected {expected} got {got}"));
        }
        let now = unix_secs(now);
        if payload.expires.is_none_or(|end| end < now) {
            return Err(format!("oidc: token is expired (Token Expiry: {})", go_time(payload.expires)));
        }
        if payload.not_before.is_some_and(|start| now + NOT_BEFORE_SKEW_SECS < start) {
            let (now, start) = (go_time(Some(now)), go_time(payload.not_before));
            return Err(format!("oidc: current time {now} before the nbf (not before) time: {start}"));
        }
        Ok(())
    }

    async fn discover(&self) -> Result<Provider, String> {
        let base = self.issuer.strip_suffix('/').unwrap_or(&self.issuer);
        let answer = self.http.get(&format!("{base}/.well-known/openid-configuration")).await?;
        if answer.status != StatusCode::OK {
            return Err(format!("{}: {}", answer.status, answer.excerpt()));
        }
        let found =
            document(&answer).map_err(|error| format!("oidc: failed to decode provider discovery object: {error}"))?;
        if found["issuer"] != self.issuer {
            let (expected, got) = (GoQuoted(&self.issuer), GoQuoted(found["issuer"].as_str().unwrap_or_default()));
            return Err(format!(
                "oidc: issuer did not match the issuer returned by provider, expected {expected} got {got}"
            ));
        }
        let offered = found["id_token_signing_alg_values_supported"].as_array().into_iter().flatten();
        let usable =
            offered.filter_map(Value::as_str).filter(|name| *name == EDDSA || CONFIGURABLE_ALGORITHMS.contains(name));
        let mut algorithms: Vec<String> = usable.map(String::from).collect();
        if algorithms.is_empty() {
            algorithms.push("RS256".into());
        }
        Ok(Provider { keys: KeySet::at(self.http.clone(), found["jwks_uri"].as_str().unwrap_or_default()), algorithms })
    }
}

/// Formats a time as Go prints it in UTC.
fn go_time(unix_secs: Option<f64>) -> String {
    const END_OF_9999: f64 = 253_402_300_799.0;
    let time = unix_secs.map_or(Time::ZERO, |secs| Time::from_unix(secs.clamp(0.0, END_OF_9999) as i64, 0));
    time.to_string().replace('T', " ").replace('Z', " +0000 UTC")
}
