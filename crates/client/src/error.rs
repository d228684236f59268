//! Errors of calls, with advice on a retry.
use std::{fmt, sync::Arc};

use proconsul_router::ErrorChain;
use proconsul_types::{Advice, Operation, WireText};

use crate::Cause;

/// A call that failed, or whose success is unknown.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{method} to {peer} failed")]
pub struct CallError {
    /// The method.
    pub method: &'static str,
    /// The server that was asked last, as the client was given it.
    pub peer: Arc<str>,
    /// Number of attempts.
    pub attempts: u32,
    /// Cause of the last attempt's failure.
    #[source]
    pub cause: Cause,
}

impl CallError {
    /// Advice on a retry. A write is not repeated once a server may have applied it.
    pub fn advice(&self, operation: Operation) -> Advice {
        self.cause.advice(operation)
    }

    /// The error that the server answered, if it did.
    pub fn answered(&self) -> Option<&WireText> {
        match &self.cause {
            Cause::Answered(text) => Some(text),
            _ => None,
        }
    }

    /// Returns whether a server has refused the call for good, so that a retry is of no use.
    pub(crate) fn is_final(&self) -> bool {
        self.answered()
            .is_some_and(|text| !text.advice().may_retry() && !WireText::is_token_limit(text.as_str().as_bytes()))
    }

    /// The error with its causes in one line, for logs.
    pub fn in_full(&self) -> impl fmt::Display + '_ {
        ErrorChain(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_says_what_failed_where_and_why() {
        let cause = Cause::Answered(WireText::PERMISSION_DENIED);
        let error = CallError { method: "KVS.Get", peer: "10.0.0.1:8300".into(), attempts: 1, cause };
        assert_eq!(error.in_full().to_string(), "KVS.Get to 10.0.0.1:8300 failed: it answered: Permission denied");
    }
}
