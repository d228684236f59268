//! The error with which a net/rpc server has responded.
use std::{fmt, ops::Deref, sync::Arc};

use bytes::Bytes;
use proconsul_netrpc::internal::Responded;
use proconsul_types::WireText;

use super::Cause;

/// A net/rpc server's error. It dereferences to its text.
#[derive(Clone)]
pub struct ErrorResponse {
    text: WireText,
    /// The original response. Unlike `text`, its error text need not be UTF-8, and its body may hold a value of the method's error type.
    pub(crate) received: Option<Arc<Responded>>,
}

impl ErrorResponse {
    /// Returns true if the response's body holds a value of the method's declared error type. The body of any other error is an empty
    /// msgpack map, which is one byte long.
    pub(super) fn is_declared(&self) -> bool {
        self.received.as_ref().is_some_and(|response| response.body.len() > 1)
    }
}

/// Returns the reply of a response, or its error.
pub(crate) fn reply_of(response: Responded) -> Result<Bytes, Cause> {
    if response.error.is_empty() {
        return Ok(response.body);
    }
    let text = WireText::other(response.error.to_string());
    Err(match response.is_refusal {
        true => Cause::Refused(text),
        false => Cause::Answered(ErrorResponse { text, received: Some(Arc::new(response)) }),
    })
}

/// Returns the body of the response in which a server has sent this error.
pub fn error_body(cause: &Cause) -> Option<Bytes> {
    let Cause::Answered(error) = cause else { return None };
    Some(error.received.as_ref()?.body.clone())
}

impl From<WireText> for ErrorResponse {
    fn from(text: WireText) -> Self {
        Self { text, received: None }
    }
}

impl From<WireText> for Cause {
    fn from(text: WireText) -> Self {
        Self::Answered(text.into())
    }
}

impl Deref for ErrorResponse {
    type Target = WireText;

    fn deref(&self) -> &WireText {
        &self.text
    }
}

impl fmt::Display for ErrorResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}

/// Omits the response's body, which may hold a user's data.
impl fmt::Debug for ErrorResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}
