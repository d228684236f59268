//! The decisions about the attempts of a call.
//!
//! A transport makes one attempt, and reports a [`Cause`](crate::Cause). The caller's [`Policy`] turns that cause into a [`Verdict`], and
//! [`Attempts`] decides what follows. The router drives them for both RPC systems, and [`Retrying`] for a caller that chooses its own server.
mod attempts; // the state machine of one call
mod policy; // what differs between callers
mod retrying; // the driver for a caller that chooses its own server

pub use attempts::{Attempts, Next, Remaining, Rules};
pub use policy::{Fact, NOT_SERVING, NOT_SERVING_KEY, Policy, Verdict};
pub use retrying::Retrying;

pub use crate::budget::RetryBudget;
