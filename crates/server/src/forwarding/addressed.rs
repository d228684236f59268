//! Removes a local token from an encoded request, before the request is forwarded to another datacenter.
use proconsul_msgpack::{
    from_slice,
    internal::{decoding_request, without_defaults_and},
    to_vec,
};
use proconsul_netrpc::Fault;
use proconsul_structs::config_entry::ConfigEntryRequest;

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
