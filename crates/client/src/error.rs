//! Defines the error of a failed RPC call, which tells whether the call may have been applied, and whether it can be retried.
use std::{fmt, sync::Arc};

use proconsul_router::{
    ErrorChain,
    internal::{is_denial, is_final_rejection},
};
use proconsul_types::{Advice, Operation, WireText};

use crate::Cause;

/// A call that failed, or whose success is unknown.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{method} to {peer} failed")]
pub struct CallError {
    /// The name of the RPC method that was called, such as `KVS.Get`.
    pub method: &'static str,
    /// The server of the last attempt, by the name or address under which the client knows it.
    pub peer: Arc<str>,
    /// The number of attempts that were made, including the first.
    pub attempts: u32,
    /// Cause of the last attempt's failure.
    #[source]
    pub cause: Cause,
    pub(crate) has_reached_handler: bool,
}

impl CallError {
    /// Returns false only if no server can have applied the call, so that a write is safe to send again.
    pub fn may_have_run(&self) -> bool {
        self.has_reached_handler && !is_final_rejection(&self.cause)
    }

    /// Tells whether and how the call may be retried. It never advises repeating a write that a server may have
    /// applied.
    pub fn advice(&self, operation: Operation) -> Advice {
        self.cause.advice(operation)
    }

    /// Returns the error text that the server replied with, or `None` if the call failed in another way.
    pub fn answered(&self) -> Option<&WireText> {
        match &self.cause {
            Cause::Answered(text) => Some(text),
            _ => None,
        }
    }

    /// Returns true if a server has denied the call's token, so that the call has not run and a retry is of no use.
    pub(crate) fn is_denial(&self) -> bool {
        is_denial(&self.cause)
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
    fn only_an_error_that_proves_it_counts_as_a_rejection() {
        for (text, is_rejection) in [
            ("Permission denied: token lacks key:write", true),
            ("rpc error making call: ACL not found", true),
            ("No path to datacenter", true),
            ("leadership lost while committing log", false),
            ("rpc error making call: EOF", false),
            ("apply failed: Permission denied", false),
        ] {
            let cause = Cause::from(WireText::other(text));
            let error =
                CallError { method: "KVS.Apply", peer: "a".into(), attempts: 1, cause, has_reached_handler: true };
            assert_eq!(error.may_have_run(), !is_rejection, "{text}");
        }
    }

    #[test]
    fn an_error_says_what_failed_where_and_why() {
        let cause = Cause::from(WireText::PERMISSION_DENIED);
        let error = CallError {
            method: "KVS.Get",
            peer: "10.0.0.1:8300".into(),
            attempts: 1,
            cause,
            has_reached_handler: true,
        };
        assert_eq!(error.in_full().to_string(), "KVS.Get to 10.0.0.1:8300 failed: it answered: Permission denied");
    }
}
