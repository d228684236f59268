//! The decisions about the attempts of a call, without I/O.
//!
//! A transport makes one attempt, and reports a [`Cause`](crate::Cause). The caller's [`Policy`] turns that cause into a [`Verdict`], and
//! [`Attempts`] decides what follows. The router drives them for both RPC systems, and a server for its calls to the leader.
mod attempts; // the state machine of one call
mod policy; // what differs between callers

pub use attempts::{Attempts, Next, Remaining, Rules};
pub use policy::{Fact, NOT_SERVING, NOT_SERVING_KEY, Policy, Verdict};

pub use crate::budget::RetryBudget;
