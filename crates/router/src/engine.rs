//! What the other crates of this project need for named servers, and for calls with a [`Picker`] of their own.
#[cfg(feature = "grpc")]
pub use crate::attempts::agent_retries::with_agent_retries;
pub use crate::{
    attempts::{Driver, FailedAttempt, Picker, Remaining},
    budget::{QUERY_ACCEPTED_AFTER, RetryBudget},
    cause::{Fact, code_of_error},
    policy::{CallRules, NOT_SERVING, NOT_SERVING_KEY, Policy, consul::SILENCE_WAIT},
    router::{
        CallObserver, Observe, OpenCall,
        connected::Unconnected,
        consul::cut_off::until_stream_moves,
        named::{dial_errors, named_server, open_session},
    },
};
