//! The budget of steps for evaluating filters.

use std::fmt;

use crate::error::EvalError;
use crate::goregex::Buffers;
use crate::limits::EVALUATION_STEPS_MAX;

/// Bytes that are scanned, compared or copied in one step.
const BYTES_PER_STEP: usize = 4;

/// Steps that a server counts as one unit of a call's work.
const STEPS_PER_UNIT: u64 = 16;

/// One evaluation of filters over any number of items: its budget of steps, and the buffers of its searches.
///
/// The count depends only on the filters and the items, so the same request on the same data has the same outcome everywhere.
pub struct Evaluation {
    steps: u64,
    limit: u64,
    pub(crate) buffers: Buffers,
}

/// An evaluation has used up its steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Exhausted {
    limit: u64,
}

impl From<Exhausted> for EvalError {
    fn from(Exhausted { limit }: Exhausted) -> Self {
        Self::TooCostly { limit }
    }
}

impl Evaluation {
    /// Starts an evaluation of at most [`EVALUATION_STEPS_MAX`] steps.
    pub fn new() -> Self {
        Self::with_limit(EVALUATION_STEPS_MAX)
    }

    /// Starts an evaluation of at most `limit` steps.
    pub fn with_limit(limit: u64) -> Self {
        Self { steps: 0, limit, buffers: Buffers::default() }
    }

    pub(crate) fn unlimited() -> Self {
        Self::with_limit(u64::MAX)
    }

    /// Steps taken so far.
    pub fn steps(&self) -> u64 {
        self.steps
    }

    /// Counts steps. The next [`spend`](Self::spend) checks the limit.
    pub(crate) fn count(&mut self, steps: usize) {
        let before = self.steps;
        self.steps = before.saturating_add(steps as u64);
        proconsul_budget::spend((self.steps / STEPS_PER_UNIT - before / STEPS_PER_UNIT) as usize);
    }

    /// Counts one pass over so many bytes.
    pub(crate) fn count_bytes(&mut self, bytes: usize) {
        self.count(bytes / BYTES_PER_STEP);
    }

    /// Counts steps, and checks the limit.
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), Exhausted> {
        self.count(steps);
        if self.steps > self.limit { Err(Exhausted { limit: self.limit }) } else { Ok(()) }
    }
}

impl Default for Evaluation {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Evaluation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Evaluation").field("steps", &self.steps).field("limit", &self.limit).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
