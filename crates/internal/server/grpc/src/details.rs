//! Packed messages (`Any`), and statuses with details.
use proconsul_proto::pbstatus;
use prost::Message;
use prost_types::Any;
use tonic::Status;

/// Prefix of a packed message's type URL, before the message's name.
pub(crate) const TYPE_URL_PREFIX: &str = "type.googleapis.com/";

/// Packs a message with this full name.
pub(crate) fn pack(message: &impl Message, name: &str) -> Any {
    Any { type_url: format!("{TYPE_URL_PREFIX}{name}"), value: message.encode_to_vec() }
}

/// Adds a message with this full name to a status.
pub(crate) fn with_details(status: &Status, name: &str, details: &impl Message) -> Status {
    let whole = pbstatus::Status {
        code: status.code().into(),
        message: status.message().to_owned(),
        details: vec![pack(details, name)],
    };
    Status::with_details(status.code(), status.message(), whole.encode_to_vec().into())
}
