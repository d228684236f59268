//! Retries and hedging of one call. [`Attempts`] decides whether a failed attempt is followed by another attempt, and the [`Driver`]
//! carries out that decision.
#[cfg(feature = "grpc")]
pub(crate) mod agent_retries; // the unary gRPC calls of an agent's HTTP API
mod count; // how many attempts a call has left
mod dial_pause; // the pause between dials, which all calls to a server share
mod driver; // starts and polls the attempts of a call
mod end; // every way in which a call ends
mod error; // errors of calls
mod events; // what a picker reports between the ends of attempts
mod schedule; // when the next attempt is due
mod servers; // which servers a call has used
mod state; // when a call is sent again

use std::sync::{Arc, OnceLock};

use self::state::{Attempts, Decision};
pub(crate) use self::{
    dial_pause::DialPause,
    end::{GiveUpReason, is_final_response},
};
pub use self::{
    driver::{Driver, Picker},
    error::{RouteError, SendError},
};
use crate::{
    Cause, Peer, ServerId,
    policy::{CallPlan, Classification},
};

/// An attempt that has failed, or has found no server.
#[derive(Debug)]
pub struct FailedAttempt {
    pub(crate) cause: Cause,
    pub(crate) server: Option<(ServerId, Arc<Peer>)>,
    /// The request was handed to a connection. That alone does not mean that the server has read it: see `cause`.
    pub(crate) was_sent: bool,
    /// The server has responded, with a status that does not [count against it](crate::is_server_fault), such as `NOT_FOUND`.
    pub(crate) is_answer: bool,
    /// What `cause` means under the call's retry rules. If it was not set when the attempt failed, it is computed at its first use.
    pub(crate) class: OnceLock<Box<Classification>>,
    /// The reason why the call must not be retried, if the code that made the attempt already knows such a reason.
    pub(crate) end: Option<GiveUpReason>,
}

/// The best kind of server that is still available for a retry after a failed attempt. The variants are ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Remaining {
    /// The failed server has no Raft leader, and a server that the call has not tried does have a leader.
    WithLeader,
    /// A server that the call has not tried is healthy.
    Healthy,
    /// A server that the call has not tried might work, but is not known to be healthy.
    Untried,
    /// The call has tried every server that may work.
    Tried,
    /// No server can take the call, for example because the whole datacenter is down.
    Nothing,
}

impl From<Cause> for FailedAttempt {
    fn from(cause: Cause) -> Self {
        Self { was_sent: !cause.is_unsent(), is_answer: false, cause, server: None, class: OnceLock::new(), end: None }
    }
}

impl FailedAttempt {
    pub(crate) fn class(&self, plan: &CallPlan<'_>) -> &Classification {
        self.class.get_or_init(|| Box::new(plan.classify(&self.cause)))
    }

    pub(crate) fn ending(self, end: GiveUpReason) -> Self {
        Self { end: Some(end), ..self }
    }

    fn server_id(&self) -> Option<ServerId> {
        self.server.as_ref().map(|(id, _)| *id)
    }
}

#[cfg(test)]
mod tests;
