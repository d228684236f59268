//! What the other crates of this project need to drive calls with a [`Picker`] of their own.
pub use crate::{
    attempts::{CallRules, Driver, FailedAttempt, Picker, Remaining},
    directory::{QUERY_ACCEPTED_AFTER, RetryBudget},
    policy::{NOT_SERVING, NOT_SERVING_KEY, Policy},
    router::OpenCall,
    transport::Fact,
};
