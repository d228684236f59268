//! Decodes requests from msgpack.
use proconsul_msgpack::{DecodeError, Decoder, internal::decoding_request};
use proconsul_netrpc::Fault;
use proconsul_structs::{Method, methods, newer};
use proconsul_types::{Listener, MethodRow, Operation, WireText};
use serde::de::DeserializeOwned;

/// Decodes the request of a method, and rejects a write with an unknown field that would be lost: see [`newer::check_write`].
pub(super) fn decode_request<Request: DeserializeOwned>(
    row: &MethodRow,
    index: u16,
    body: &[u8],
) -> Result<Request, Fault> {
    let mut decoder = Decoder::new(body);
    let request = decoding_request(|| decoder.decode()).map_err(|error| Fault::undecodable(&error))?;
    if !decoder.remaining().is_empty() {
        return Err(Fault::undecodable(&DecodeError::Trailing(decoder.remaining().len())));
    }
    if decoder.saw_unknown_fields() {
        check_unknown_fields(row, index, body)?;
    }
    Ok(request)
}

#[cold]
fn check_unknown_fields(row: &MethodRow, index: u16, body: &[u8]) -> Result<(), WireText> {
    // The parameters of a login and the requests of agents without a certificate are not stored.
    let stores =
        row.operation == Operation::Write && row.listener == Listener::Rpc && index != methods::acl::Login::INDEX;
    let marker = stores.then(|| methods::markers().find(|marker| marker.index == index)).flatten();
    marker.map_or(Ok(()), |marker| newer::check_write((marker.request)(), body))
}
