//! Registered claims of RFC 7519: issuer, audience and times.
use std::time::{SystemTime, UNIX_EPOCH};

use serde::Deserialize;
use serde_json::Value;

use super::Settings;
use crate::gotext;

/// Claims of a token. Times are whole seconds since 1970; a zero counts as absent.
pub(super) struct Payload {
    pub(super) all: Value,
    pub(super) issuer: String,
    pub(super) not_before: Option<f64>,
    pub(super) expires: Option<f64>,
    issued: Option<f64>,
    audiences: Vec<String>,
}

impl Payload {
    pub(super) fn parse(json: &[u8]) -> Result<Self, String> {
        Self::parse_as(json, false)
    }

    /// Parses the claims of an ID token. Consul reads those by another library, which accepts a time in quotes and ignores `jti`.
    pub(super) fn parse_id_token(json: &[u8]) -> Result<Self, String> {
        Self::parse_as(json, true)
    }

    fn parse_as(json: &[u8], is_id_token: bool) -> Result<Self, String> {
        let all = Value::Object(gotext::json(json)?);
        let number = |name: &str| match &all[name] {
            Value::String(quoted) if is_id_token => serde_json::from_str::<f64>(quoted).map(Some),
            value => Option::<f64>::deserialize(value),
        };
        let time = |name: &str| match number(name) {
            Ok(secs) => Ok(secs.map(f64::trunc).filter(|secs| *secs != 0.0)),
            Err(_) => Err("go-jose/go-jose/jwt: expected number value to unmarshal NumericDate"),
        };
        let text =
            |name: &str| Option::<String>::deserialize(&all[name]).map_err(|_| format!("claim {name} is not a string"));
        let audiences = match all.get("aud") {
            None => Vec::new(),
            Some(Value::String(single)) => vec![single.clone()],
            Some(list) => Vec::deserialize(list)
                .map_err(|_| "go-jose/go-jose/jwt: expected string or array value to unmarshal to Audience")?,
        };
        let id = if is_id_token { Ok(None) } else { text("jti") };
        let issuer = text("sub").and(id).and(text("iss"))?.unwrap_or_default();
        Ok(Self { issuer, not_before: time("nbf")?, expires: time("exp")?, issued: time("iat")?, audiences, all })
    }

    /// Makes the checks for a token that is no ID token.
    pub(super) fn check(&self, settings: &Settings, now: SystemTime) -> Result<(), String> {
        let (start, end) =
            self.period(settings).ok_or("no issue time, notbefore, or expiration time encoded in token")?;
        let (earliest, latest) = (unix_secs(now) - settings.skew_secs, unix_secs(now) + settings.skew_secs);
        let fault = if !settings.issuer.is_empty() && settings.issuer != self.issuer {
            "go-jose/go-jose/jwt: validation failed, invalid issuer claim (iss)"
        } else if latest < start {
            "go-jose/go-jose/jwt: validation failed, token not valid yet (nbf)"
        } else if end < earliest {
            "go-jose/go-jose/jwt: validation failed, token is expired (exp)"
        } else if self.issued.is_some_and(|issued| latest < issued) {
            "go-jose/go-jose/jwt: validation field, token issued in the future (iat)"
        } else if settings.audiences.is_empty() && !self.audiences.is_empty() {
            "audience claim found in JWT but no audiences are bound"
        } else {
            return Ok(());
        };
        Err(format!("error validating claims: {fault}"))
    }

    pub(super) fn check_audience(&self, bound: &[String]) -> Result<(), String> {
        if bound.is_empty() || bound.iter().any(|audience| self.audiences.contains(audience)) {
            return Ok(());
        }
        Err("error validating claims: aud claim does not match any bound audience".into())
    }

    /// Beginning and end of validity. A missing one is a leeway away from the other.
    fn period(&self, settings: &Settings) -> Option<(f64, f64)> {
        let last_start = self.not_before.into_iter().chain(self.issued).reduce(f64::max);
        let end = self.expires.or(last_start.map(|start| start + settings.expiration_leeway_secs))?;
        Some((self.not_before.or(self.issued).unwrap_or(end - settings.not_before_leeway_secs), end))
    }
}

pub(super) fn unix_secs(time: SystemTime) -> f64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}
