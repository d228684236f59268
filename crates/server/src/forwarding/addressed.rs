//! Datacenter and token of any request.
use proconsul_msgpack::{GoStr, Wire, from_slice, to_vec, without_defaults_and};
use proconsul_structs::{Token, config_entry::ConfigEntryRequest};

/// Fields that decide where a call goes; all others are skipped.
#[derive(Wire, Clone, Debug, Default)]
pub(super) struct Addressed {
    pub(super) datacenter: GoStr,
    pub(super) token: Token,
}

impl Addressed {
    /// Reads a request's body. Writes of config entries come packed in a byte string.
    pub(super) fn of(body: &[u8]) -> Self {
        let unpack =
            |request: ConfigEntryRequest| Self { datacenter: request.datacenter, token: request.write_request.token };
        from_slice(body).or_else(|_| from_slice(body).map(unpack)).unwrap_or_default()
    }
}

/// The same request from an anonymous caller; `None`: it has a form that Go clients do not write.
pub(super) fn without_token(body: &[u8]) -> Option<Vec<u8>> {
    without_defaults_and(&[b"Token"], body).or_else(|| {
        let request: ConfigEntryRequest = from_slice(body).ok()?;
        to_vec(&ConfigEntryRequest { write_request: Default::default(), ..request }).ok()
    })
}
