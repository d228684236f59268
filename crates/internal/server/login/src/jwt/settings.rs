//! `Config` of the method `jwt`.
use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use proconsul_http_client::bounded::{Redirects, Trust};
use proconsul_types::internal::GoQuoted;

use super::{
    discovery::Discovery,
    key::{CONFIGURABLE_ALGORITHMS, PublicKey},
    key_set::KeySet,
};
use crate::{config::Reader, http::Http};

/// Default lifetime of a token that names only its beginning or only its end.
const LIFETIME_DEFAULT_SECS: f64 = 150.0;

/// Default of the tolerated difference between clocks.
const SKEW_DEFAULT_SECS: f64 = 60.0;

pub(super) struct Settings {
    pub(super) algorithms: Vec<String>,
    pub(super) audiences: Vec<String>,
    pub(super) issuer: String,
    pub(super) value_mappings: BTreeMap<String, String>,
    pub(super) list_mappings: BTreeMap<String, String>,
    pub(super) expiration_leeway_secs: f64,
    pub(super) not_before_leeway_secs: f64,
    pub(super) skew_secs: f64,
    public_keys: Vec<String>,
    jwks: Endpoint,
    discovery: Endpoint,
}

/// Source of the keys that may sign tokens.
pub(super) enum Keys {
    Static(Vec<PublicKey>),
    Published(Arc<KeySet>),
    Discovered(Discovery),
}

impl Settings {
    pub(super) fn read(from: &mut Reader<'_>) -> Self {
        let mut leeway = |key, default_secs| match from.nanoseconds(key) {
            0 => default_secs,
            nanos => nanos.max(0) as f64 / 1e9,
        };
        Self {
            expiration_leeway_secs: leeway("ExpirationLeeway", LIFETIME_DEFAULT_SECS).trunc(),
            not_before_leeway_secs: leeway("NotBeforeLeeway", LIFETIME_DEFAULT_SECS).trunc(),
            skew_secs: leeway("ClockSkewLeeway", SKEW_DEFAULT_SECS),
            algorithms: from.list("JWTSupportedAlgs"),
            audiences: from.list("BoundAudiences"),
            issuer: from.text("BoundIssuer"),
            value_mappings: from.map("ClaimMappings"),
            list_mappings: from.map("ListClaimMappings"),
            public_keys: from.list("JWTValidationPubKeys"),
            jwks: Endpoint::read("JWKS", from),
            discovery: Endpoint::read("OIDCDiscovery", from),
        }
    }

    pub(super) fn keys(&self) -> Result<Keys, String> {
        let absent = [self.public_keys.is_empty(), self.jwks.url.is_empty(), self.discovery.url.is_empty()];
        if absent.into_iter().filter(|absent| !absent).count() != 1 {
            let sources = "'JWTValidationPubKeys', 'JWKSURL', or 'OIDCDiscoveryURL'";
            return Err(format!("exactly one of {sources} must be set for type \"jwt\""));
        }
        let parsed = self.public_keys.iter().enumerate().map(|(at, pem)| {
            PublicKey::from_pem(pem)
                .map_err(|error| format!("error parsing public key JWTValidationPubKeys[{at}]: {error}"))
        });
        Ok(match (self.jwks.client()?, parsed.collect::<Result<_, _>>()?, self.discovery.client()?) {
            (Some(http), ..) => Keys::Published(KeySet::at(http, &self.jwks.url)),
            (.., Some(http)) => Keys::Discovered(Discovery::new(http, &self.discovery.url)),
            (None, keys, None) => Keys::Static(keys),
        })
    }

    /// Checks the algorithms and the mappings.
    pub(super) fn check(&self) -> Result<(), String> {
        if let Some(name) = self.algorithms.iter().find(|name| !CONFIGURABLE_ALGORITHMS.contains(&name.as_str())) {
            return Err(format!("Invalid supported algorithm: {name}"));
        }
        for (key, mappings) in [("ClaimMappings", &self.value_mappings), ("ListClaimMappings", &self.list_mappings)] {
            let mut seen = HashSet::new();
            if let Some(name) = mappings.values().find(|name| !seen.insert(*name)) {
                return Err(format!("{key} contains multiple mappings for key {}", GoQuoted(name)));
            }
        }
        Ok(())
    }
}

/// The keys `{prefix}URL` and `{prefix}CACert`.
struct Endpoint {
    prefix: &'static str,
    url: String,
    ca: String,
}

impl Endpoint {
    fn read(prefix: &'static str, from: &mut Reader<'_>) -> Self {
        Self { prefix, url: from.text(&format!("{prefix}URL")), ca: from.text(&format!("{prefix}CACert")) }
    }

    fn client(&self) -> Result<Option<Http>, String> {
        let prefix = self.prefix;
        let trust = match (self.url.as_str(), self.ca.as_str()) {
            ("", "") => return Ok(None),
            ("", _) => return Err(format!("'{prefix}CACert' should not be set unless '{prefix}URL' is set")),
            (_, "") => Trust::System,
            (_, pem) => Trust::from_pem(pem)
                .ok_or_else(|| format!("error checking {prefix}CACert: could not parse CA PEM value successfully"))?,
        };
        Http::new(trust, Redirects::Follow).map(Some)
    }
}
