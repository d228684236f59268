//! Statuses with Consul's texts.
use std::fmt::Display;

use tonic::{Code, Status};

/// Longest text of a status, in bytes. Some texts repeat the caller's input, which may be as long as a message.
pub(super) const STATUS_TEXT_BYTES_MAX: usize = 16 * 1024;

/// Status with this text, truncated to [`STATUS_TEXT_BYTES_MAX`].
pub(super) fn status(code: Code, text: impl Display) -> Status {
    let mut text = text.to_string();
    if text.len() > STATUS_TEXT_BYTES_MAX {
        let end = (0..=STATUS_TEXT_BYTES_MAX).rev().find(|end| text.is_char_boundary(*end));
        text.truncate(end.unwrap_or(0));
    }
    Status::new(code, text)
}

/// Status for an invalid request.
pub(super) fn invalid(text: impl Display) -> Status {
    status(Code::InvalidArgument, text)
}

/// Status for a missing field.
pub(super) fn required(field: impl Display) -> Status {
    invalid(format_args!("{field} is required"))
}

/// Status for an error of the server.
pub(super) fn internal(doing: &str, cause: impl Display) -> Status {
    status(Code::Internal, format_args!("{doing}: {cause}"))
}
