//! The error statuses that grpc-go sends when a call does not reach its handler.
//!
//! They have grpc-go's exact messages, because Go peers match on some of them.
//!
//! `tonic` has other messages for the same errors. This module recognises tonic's messages by their text and replaces
//! them. A test of the server checks that tonic still produces those texts.
use proconsul_types::GrpcRow;
use tonic::{Code, Status};

/// The error text of Go's protobuf library for a message that it cannot decode.
///
/// After `proto:`, that library writes a no-break space in some binaries and a plain space in others. Consul's servers
/// have the no-break space.
pub const UNREADABLE: &str = "proto:\u{a0}cannot parse invalid wire-format data";

/// Status for an unknown service.
pub fn unknown_service(service: &str) -> Status {
    Status::unimplemented(format!("unknown service {service}"))
}

/// Status for an unknown method of a known service.
pub(crate) fn unknown_method(service: &str, method: &str) -> Status {
    Status::unimplemented(format!("unknown method {method} for service {service}"))
}

/// Status for a path without a service and a method.
pub(crate) fn malformed_method(path: &str) -> Status {
    Status::unimplemented(format!("malformed method name: {}", proconsul_types::internal::GoQuoted(path)))
}

/// Translates a status that `tonic` produced before it called the handler into grpc-go's equivalent. Returns `None` for
/// any other status, which should be sent unchanged.
pub fn in_gos_words(status: &Status, row: &GrpcRow) -> Option<Status> {
    let text = status.message();
    match status.code() {
        Code::OutOfRange => {
            let sizes = text.strip_prefix("Error, decoded message length too large: found ")?;
            let (found, limit) = sizes.strip_suffix(" bytes")?.split_once(" bytes, the limit is: ")?;
            let text = format!("grpc: received message larger than max ({found} vs. {limit})");
            Some(Status::resource_exhausted(text))
        }
        Code::Internal if text.starts_with("failed to decode Protobuf message") => {
            let doing = if row.client_streaming || row.server_streaming {
                "failed to unmarshal the received message"
            } else {
                "error unmarshalling request"
            };
            Some(Status::internal(format!("grpc: {doing}: {UNREADABLE}")))
        }
        Code::Internal if text == "Missing request message." => Some(Status::unknown("EOF")),
        Code::Unimplemented => {
            let encoding = text.strip_prefix("Content is compressed with `")?.split('`').next()?;
            let text = format!(
                "grpc: Decompressor is not installed for grpc-encoding {}",
                proconsul_types::internal::GoQuoted(encoding)
            );
            Some(Status::unimplemented(text))
        }
        _ => None,
    }
}
