//! Decoding of a resource's data.
use proconsul_grpc_server::go_status::UNREADABLE;
use proconsul_types::internal::GoQuoted;
use prost::Message;
use prost_types::Any;

/// Returns true if `data` has a message with this full name. The prefix of the type URL does not matter.
pub(super) fn is_of(data: &Any, name: &str) -> bool {
    data.type_url.strip_suffix(name).is_some_and(|before| before.is_empty() || before.ends_with('/'))
}

/// Decodes the message in `data`.
///
/// # Errors
/// There is none, it is another, or it is malformed. The text comes from Go's protobuf library.
pub(super) fn unpack<M: Message + Default>(data: Option<&Any>, name: &str) -> Result<M, String> {
    let data = data.ok_or_else(|| "proto:\u{a0}invalid nil source message".to_owned())?;
    if !is_of(data, name) {
        let (got, want) = (GoQuoted(name), GoQuoted(message_name(&data.type_url)));
        return Err(format!("proto:\u{a0}mismatched message type: got {got}, want {want}"));
    }
    M::decode(&*data.value).map_err(|cause| {
        // Go's library has a special text for this error.
        if cause.to_string().contains("UTF-8") { "string field contains invalid UTF-8" } else { UNREADABLE }.to_owned()
    })
}

/// Decodes the message in `data`, with the error text of Consul's own types.
pub(super) fn parse<M: Message + Default>(data: Option<&Any>, name: &str) -> Result<M, String> {
    unpack(data, name).map_err(|cause| format!("error parsing resource data as type {}: {cause}", GoQuoted(name)))
}

/// Returns the message name in a type URL, or an empty text if it is invalid.
fn message_name(url: &str) -> &str {
    let name = url.rsplit_once('/').map_or(url, |(_, name)| name);
    let is_part = |part: &str| {
        let mut letters = part.bytes();
        letters.next().is_some_and(|first| first == b'_' || first.is_ascii_alphabetic())
            && letters.all(|letter| letter == b'_' || letter.is_ascii_alphanumeric())
    };
    if name.split('.').all(is_part) { name } else { "" }
}
