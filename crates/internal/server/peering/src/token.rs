//! Peering tokens: JSON in base64, which the accepting cluster makes for the dialling one.
use base64::{
    Engine,
    alphabet::STANDARD,
    engine::{GeneralPurpose, general_purpose::PAD},
};
use proconsul_ca::Certificate;
use proconsul_proto::{pbcommon::Locality, pbpeering::RemoteInfo};
use proconsul_types::WireText;
use serde::{Deserialize, Serialize};

use crate::addresses;

const BASE64: GeneralPurpose = GeneralPurpose::new(&STANDARD, PAD.with_decode_allow_trailing_bits(true));

/// Longest token. It bounds the log entry of its peering.
const TOKEN_BYTES_MAX: usize = 256 * 1024;

/// Content of a token. It has no `Debug`, as it holds a secret.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Token {
    /// Roots that verify the accepting servers, as PEM. Without any they are dialled in clear.
    #[serde(rename = "CA")]
    pub ca: Option<Vec<String>>,
    /// Addresses that an operator gave; they take the place of the others.
    pub manual_server_addresses: Option<Vec<String>>,
    /// Addresses of the servers or of their mesh gateways.
    pub server_addresses: Option<Vec<String>>,
    /// Name in the servers' certificates.
    pub server_name: String,
    /// Id of the peering in the accepting cluster.
    #[serde(rename = "PeerID")]
    pub peer_id: String,
    /// Secret that is exchanged, once, for the secret of streams.
    pub establishment_secret: String,
    /// Place of the accepting cluster.
    pub remote: TokenRemote,
}

/// [`RemoteInfo`] in a token.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TokenRemote {
    partition: String,
    datacenter: String,
    locality: Option<TokenLocality>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct TokenLocality {
    #[serde(skip_serializing_if = "String::is_empty")]
    region: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    zone: String,
}

/// Fault of a token, in Consul's words.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The text is too long.
    #[error("peering token is longer than {TOKEN_BYTES_MAX} bytes")]
    TooLong,
    /// The text is no base64 from this offset on.
    #[error("failed to decode token: illegal base64 data at input byte {0}")]
    Base64(usize),
    /// The content is no JSON.
    #[error("{0}")]
    Syntax(WireText),
    /// A field has the wrong type.
    #[error("json: {0}")]
    Type(serde_json::Error),
    /// A root is no certificate.
    #[error("peering token invalid CA: {0}")]
    Root(proconsul_ca::Error),
    /// An address has no port.
    #[error("{0} is not a valid peering server address")]
    Address(String),
    /// A required field is empty.
    #[error("peering token {0} value is empty")]
    Empty(&'static str),
}

impl Token {
    /// Reads and checks a token. Line breaks in it do not count.
    ///
    /// # Errors
    /// The token is malformed, or does not say whom to dial.
    pub fn decode(text: &str) -> Result<Self, TokenError> {
        if text.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::TooLong);
        }
        let json = BASE64.decode(text.replace(['\r', '\n'], "")).map_err(|_| TokenError::Base64(fault_offset(text)))?;
        proconsul_entries::check_json(&json).map_err(TokenError::Syntax)?;
        let token = serde_json::from_slice::<Option<Self>>(&json).map_err(TokenError::Type)?.unwrap_or_default();
        token.check().map(|()| token)
    }

    /// Text of the token.
    pub fn encode(&self) -> String {
        // Strings and lists of strings always have a form in JSON.
        BASE64.encode(serde_json::to_vec(self).unwrap_or_default())
    }

    fn check(&self) -> Result<(), TokenError> {
        let roots = self.ca.as_deref().unwrap_or_default();
        roots.iter().try_for_each(|pem| Certificate::parse(pem.as_bytes()).map(drop)).map_err(TokenError::Root)?;
        let all = || self.manual_server_addresses.iter().chain(&self.server_addresses).flatten();
        if let Some(address) = all().find(|address| !addresses::is_valid(address)) {
            return Err(TokenError::Address(address.clone()));
        }
        let required = [
            ("server addresses", all().next().is_none()),
            ("server name", !roots.is_empty() && self.server_name.is_empty()),
            ("peer ID", self.peer_id.is_empty()),
        ];
        required.iter().find(|(_, is_empty)| *is_empty).map_or(Ok(()), |(field, _)| Err(TokenError::Empty(field)))
    }
}

/// Offset that Go names: the first character out of place, else the incomplete last group.
fn fault_offset(text: &str) -> usize {
    let Some(at) = text.find(|c| !STANDARD.as_str().contains(c) && !"\r\n".contains(c)) else {
        return text.len() / 4 * 4;
    };
    match (at % 4, &text.as_bytes()[at..]) {
        (2, [b'=', b'=', ..]) => at + 2,
        (2, [b'=']) | (3, [b'=', ..]) => at + 1,
        _ => at,
    }
}

impl From<RemoteInfo> for TokenRemote {
    fn from(RemoteInfo { partition, datacenter, locality }: RemoteInfo) -> Self {
        Self {
            partition,
            datacenter,
            locality: locality.map(|Locality { region, zone }| TokenLocality { region, zone }),
        }
    }
}

impl From<TokenRemote> for RemoteInfo {
    fn from(TokenRemote { partition, datacenter, locality }: TokenRemote) -> Self {
        Self {
            partition,
            datacenter,
            locality: locality.map(|TokenLocality { region, zone }| Locality { region, zone }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_has_consuls_form_and_may_be_wrapped() {
        let text = BASE64.encode(concat!(
            r#"{"CA":null,"ManualServerAddresses":null,"ServerAddresses":["[::1]:8503"],"ServerName":"n","PeerID":"p","#,
            r#""EstablishmentSecret":"s","Remote":{"Partition":"default","Datacenter":"dc1","Locality":{"Region":"r"}}}"#
        ));
        assert_eq!(Token::decode(&format!("{}\r\n{}\n", &text[..9], &text[9..])).unwrap().encode(), text);
    }

    #[test]
    fn faults_are_named() {
        let fault = |text: &str| Token::decode(text).err().unwrap().to_string();
        assert_eq!(fault("ab!"), "failed to decode token: illegal base64 data at input byte 2");
        assert_eq!(fault("abcdef"), "failed to decode token: illegal base64 data at input byte 4");
        assert_eq!(fault(&"A".repeat(TOKEN_BYTES_MAX + 4)), "peering token is longer than 262144 bytes");
        let nameless = serde_json::json!({"ServerAddresses": ["a:1"], "CA": [crate::tests::root()]}).to_string();
        for (json, expected) in [
            ("", "unexpected end of JSON input"),
            ("null", "peering token server addresses value is empty"),
            (r#"{"CA":["x"]}"#, "peering token invalid CA: no PEM-encoded data found"),
            (r#"{"ServerAddresses":["::1:80"]}"#, "::1:80 is not a valid peering server address"),
            (r#"{"ManualServerAddresses":["a:0"]}"#, "a:0 is not a valid peering server address"),
            (&nameless, "peering token server name value is empty"),
            (r#"{"ServerAddresses":["a:1"]}"#, "peering token peer ID value is empty"),
        ] {
            assert_eq!(fault(&BASE64.encode(json)), expected);
        }
    }
}
