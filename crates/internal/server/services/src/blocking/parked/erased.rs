//! A type-erased query, which is evaluated from the bytes of its request.
use std::num::NonZeroU64;

use proconsul_netrpc::{Fault, Reply};
use proconsul_state::WatchSet;

use super::Cost;
use crate::blocking::shared::{Moment, Need};

/// Query without its types. It can be evaluated again on any snapshot, from the bytes of its request.
pub(in crate::blocking) trait ErasedQuery: Send + Sync {
    /// Answers from one snapshot.
    fn evaluate(&self, body: &[u8], at: &Moment, need: Need<'_>, watches: &mut WatchSet) -> Result<Evaluated, Fault>;

    /// False if the state store is not being updated, so that a wait would miss every change.
    fn may_wait(&self) -> bool {
        true
    }
}

/// The facts about an answer that decide whether it ends a wait.
#[derive(Clone, Copy)]
pub(in crate::blocking) struct Version {
    /// Index of the answer.
    pub(in crate::blocking) index: u64,
    /// Fingerprint of the answer, if it has one.
    pub(in crate::blocking) content: Option<NonZeroU64>,
    /// Second index, or zero if there is none.
    pub(in crate::blocking) also: u64,
}

/// Result of an evaluation.
pub(in crate::blocking) struct Evaluated {
    pub(in crate::blocking) version: Version,
    /// Cost of the evaluation. For a shared evaluation it is the first caller's cost, since this query may be the first next time.
    pub(in crate::blocking) cost: Cost,
    /// The reply, exactly if the caller needs it.
    pub(in crate::blocking) reply: Option<Reply>,
}
