//! The method `jwt`: tokens that are signed by a configured key, or by one that an issuer publishes.
mod claims; // issuer, audience and times
mod discovery; // OpenID providers
mod jws; // the signed form
mod key; // public keys and signature algorithms
pub(crate) mod key_set; // keys at a URL
mod mapping; // maps claims to an identity's fields
mod settings; // `Config`

use std::{collections::BTreeMap, time::SystemTime};

use claims::Payload;
pub(crate) use jws::Jws;
#[cfg(test)]
pub(crate) use key::CONFIGURABLE_ALGORITHMS;
use proconsul_msgpack::{GoStr, Value};
use settings::{Keys, Settings};

use crate::{Identity, config, identity::Claims};

pub(crate) struct Jwt {
    settings: Settings,
    keys: Keys,
}

impl Jwt {
    pub(crate) fn new(config: &BTreeMap<GoStr, Value>) -> Result<Self, String> {
        let settings = config::decode(config, Settings::read)?;
        let keys = settings.keys()?;
        settings.check()?;
        Ok(Self { settings, keys })
    }

    pub(crate) async fn probe(&self) -> Result<(), String> {
        match &self.keys {
            Keys::Static(_) => Ok(()),
            Keys::Published(set) => set.refresh().await.map_err(|error| format!("error checking JWKSURL: {error}")),
            Keys::Discovered(discovery) => discovery.provider().await.map(drop),
        }
    }

    pub(crate) async fn validate(&self, token: &str, now: SystemTime) -> Result<Identity, String> {
        if token.is_empty() {
            return Err("missing jwt".into());
        }
        let payload = self.authentic_payload(token, now).await?;
        if !matches!(self.keys, Keys::Discovered(_)) {
            payload.check(&self.settings, now)?;
        }
        payload.check_audience(&self.settings.audiences)?;
        Ok(self.identity(mapping::map(&payload.all, &self.settings)?))
    }

    pub(crate) fn identity(&self, claims: Claims) -> Identity {
        Identity::of_claims(claims, self.settings.value_mappings.values())
    }

    async fn authentic_payload(&self, token: &str, now: SystemTime) -> Result<Payload, String> {
        match &self.keys {
            Keys::Static(keys) => {
                let jws = Jws::parse(token).map_err(|error| format!("error parsing token: {error}"))?;
                let payload = keys.iter().any(|key| jws.is_signed_by(key)).then(|| Payload::parse(&jws.payload));
                payload
                    .and_then(Result::ok)
                    .ok_or_else(|| "no known key successfully validated the token signature".into())
            }
            Keys::Published(set) => {
                let jws = Jws::parse(token)
                    .map_err(|error| format!("error verifying token: oidc: malformed jwt: {error}"))?;
                set.verify(&jws).await.map_err(|error| format!("error verifying token: {error}"))?;
                Payload::parse(&jws.payload).map_err(|error| format!("failed to unmarshal claims: {error}"))
            }
            Keys::Discovered(discovery) => {
                let verified = discovery.verify(token, &self.settings.algorithms, now).await;
                verified.map_err(|error| format!("error validating signature: {error}"))
            }
        }
    }
}
