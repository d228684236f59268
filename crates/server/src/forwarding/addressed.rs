//! Datacenter and token of any request.
use proconsul_msgpack::{GoStr, Wire, decoding_request, from_slice, to_vec, without_defaults_and};
use proconsul_netrpc::{Call, Fault};
use proconsul_structs::{Method, Token, config_entry::ConfigEntryRequest, methods::federation_state};

/// Fields that decide where a call goes; all others are skipped.
#[derive(Wire, Clone, Debug, Default)]
pub(super) struct Addressed {
    pub(super) datacenter: GoStr,
    pub(super) token: Token,
    /// Destination of `FederationState.Get`, whose `Datacenter` is its subject.
    target_datacenter: GoStr,
}

impl Addressed {
    /// Reads a request's body. Writes of config entries come packed in a byte string.
    pub(super) fn of(call: Call<'_>) -> Self {
        let body = call.body;
        let unpack = |request: ConfigEntryRequest| Self {
            datacenter: request.datacenter,
            token: request.write_request.token,
            ..Self::default()
        };
        let mut read: Self =
            decoding_request(|| from_slice(body).or_else(|_| from_slice(body).map(unpack))).unwrap_or_default();
        if call.info.method_index == federation_state::Get::INDEX {
            read.datacenter = read.target_datacenter.clone();
        }
        read
    }
}

/// The same request from an anonymous caller.
///
/// # Errors
/// It has a form that Go clients do not write.
pub(super) fn without_token(body: &[u8]) -> Result<Vec<u8>, Fault> {
    let anonymous = without_defaults_and(&[b"Token"], body).or_else(|| {
        let request: ConfigEntryRequest = decoding_request(|| from_slice(body)).ok()?;
        to_vec(&ConfigEntryRequest { write_request: Default::default(), ..request }).ok()
    });
    anonymous.ok_or_else(|| {
        Fault::answer(
            "a local token cannot be removed from this request for another datacenter: send a map with each field once",
        )
    })
}
