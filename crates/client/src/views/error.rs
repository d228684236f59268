//! Defines the error with which a materialized view's event subscription can fail, and tells transient failures from rejections by the
//! server.
use std::sync::Arc;

use proconsul_stream::Violation;
use proconsul_types::WireText;
use tonic::{Code, Status};

use crate::grpc::is_answer;

/// The reason why the event subscription of a materialized view has failed. The view subscribes again by itself.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ViewError {
    /// The subscription was refused, or it ended.
    #[error("the subscription ended with {:?}: {}", .0.code(), .0.message())]
    Ended(Arc<Status>),
    /// The server sent an event that contradicts its earlier events.
    #[error("the events do not fit together")]
    Violation(#[source] Arc<Violation>),
}

/// Returns true for a transient error, which readers need not see because the next subscription is likely to succeed.
pub(super) fn is_passing(error: &ViewError) -> bool {
    match error {
        ViewError::Ended(status) => !is_refusal(status),
        ViewError::Violation(_) => true,
    }
}

/// Returns true if a server has rejected the subscription because of its request or its token.
pub(super) fn is_refusal(status: &Status) -> bool {
    is_answer(status)
        && match status.code() {
            Code::InvalidArgument | Code::PermissionDenied | Code::Unauthenticated | Code::Unimplemented => true,
            // Consul reports its ordinary RPC errors, such as "ACL not found", as `UNKNOWN`, so the message has to decide.
            Code::Unknown => WireText::from_peer(status.message()).is_some_and(|text| !text.advice().may_retry()),
            _ => false,
        }
}
