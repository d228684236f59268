//! Signed tokens in the compact form of RFC 7515.
use base64::alphabet::URL_SAFE;
use serde::{Deserialize, de::IgnoredAny};

use super::key::PublicKey;
use crate::gotext;

/// Token whose signature is not verified yet.
pub(crate) struct Jws {
    pub(super) header: Header,
    pub(super) payload: Vec<u8>,
    signed: String,
    signature: Vec<u8>,
}

/// The header fields that count. Keys and URLs that a token brings along never do.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Header {
    pub(super) alg: String,
    pub(super) kid: Option<String>,
    /// Extensions that a verifier must understand. None is supported.
    crit: Vec<IgnoredAny>,
}

impl Jws {
    /// Parses a token. White space, such as a file's last line break, is ignored.
    pub(crate) fn parse(token: &str) -> Result<Self, String> {
        let token: String = token.split_whitespace().collect();
        let parts: Vec<&str> = token.splitn(4, '.').map(|part| part.trim_end_matches('=')).collect();
        let [header, payload, signature] = parts[..] else {
            return Err("go-jose/go-jose: compact JWS format must have three parts".into());
        };
        let signed = format!("{header}.{payload}");
        let decode = |part| gotext::base64(&URL_SAFE, part);
        let (header, payload, signature) = (decode(header)?, decode(payload)?, decode(signature)?);
        let header = if header.is_empty() { Header::default() } else { gotext::json(&header)? };
        Ok(Self { header, payload, signed, signature })
    }

    pub(super) fn is_signed_by(&self, key: &PublicKey) -> bool {
        self.header.crit.is_empty() && key.verifies(&self.header.alg, self.signed.as_bytes(), &self.signature)
    }
}
