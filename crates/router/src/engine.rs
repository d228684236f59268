//! What the other crates of this project need to drive calls with a [`Picker`] of their own.
pub use crate::{
    attempts::{CallRules, Driver, FailedAttempt, Picker, Remaining},
    budget::{QUERY_ACCEPTED_AFTER, RetryBudget},
    cause::{Fact, code_of_error},
    policy::{NOT_SERVING, NOT_SERVING_KEY, Policy},
    router::{CallObserver, Observe, OpenCall},
};
