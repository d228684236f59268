//! Query without its types: evaluated from the bytes of its request.
use std::num::NonZeroU64;

use proconsul_netrpc::{Encode, Fault};
use proconsul_state::{Snapshot, WatchSet};

/// Query without its types. It can be evaluated again on any snapshot, from the bytes of its request.
pub(in crate::blocking) trait ErasedQuery: Send + Sync {
    /// Answers from one snapshot.
    fn evaluate(&self, body: &[u8], at: &Snapshot, watches: &mut WatchSet) -> Result<Evaluated, Fault>;
}

/// Answer that is not encoded yet.
pub(in crate::blocking) struct Evaluated {
    /// Index of the answer.
    pub(in crate::blocking) index: u64,
    /// Fingerprint of the answer, if it has one.
    pub(in crate::blocking) content: Option<NonZeroU64>,
    /// Second index, or zero if there is none.
    pub(in crate::blocking) also: u64,
    /// The answer.
    pub(in crate::blocking) reply: Box<dyn Encode + Send>,
}
