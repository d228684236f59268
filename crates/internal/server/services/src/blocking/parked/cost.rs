//! Classes of parked queries by the cost of their last evaluation. Each class has its own queue and its own worker.
use std::time::{Duration, Instant};

use proconsul_budget::{LANE_TIMES, TURN, spent};

/// Units of work up to which an evaluation is cheap, whatever the clock says: its thread may have been preempted.
const CHEAP_UNITS_MAX: u64 = 256;

/// Cost of evaluating a query. A query waits only behind queries of its own class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::blocking) enum Cost {
    /// A few rows, such as one key or a small service. Evaluated on the runtime.
    Cheap,
    /// Up to a millisecond. This class and the next ones are evaluated on a thread each.
    Moderate,
    /// Up to 25 ms.
    High,
    /// Anything else.
    Extreme,
}

impl Cost {
    pub(super) const ALL: [Self; 4] = [Self::Cheap, Self::Moderate, Self::High, Self::Extreme];

    /// Runs an evaluation, and returns its class with its result.
    pub(in crate::blocking) fn of<T>(evaluate: impl FnOnce() -> T) -> (Self, T) {
        let (first_unit, began) = (spent(), Instant::now());
        let result = evaluate();
        if spent().wrapping_sub(first_unit) <= CHEAP_UNITS_MAX {
            return (Self::Cheap, result);
        }
        let took = began.elapsed();
        ([Self::Moderate, Self::High].into_iter().find(|class| took < class.time()).unwrap_or(Self::Extreme), result)
    }

    /// Time that an evaluation of this class takes at most.
    fn time(self) -> Duration {
        match self {
            Self::Cheap | Self::Moderate => TURN,
            Self::High => LANE_TIMES[0],
            Self::Extreme => Duration::MAX,
        }
    }

    /// Time after which an evaluation in this class is interrupted. It is generous, so that a query at the edge of its class is not
    /// evaluated twice each time.
    pub(super) fn limit(self) -> Duration {
        self.time().saturating_mul(2)
    }

    /// Class of a query that was interrupted in this one.
    pub(super) fn after_interruption(self) -> Self {
        if self < Self::High { Self::High } else { Self::Extreme }
    }
}
