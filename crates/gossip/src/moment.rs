//! Stores points in time compactly, as nanoseconds since a shared starting point, in half the memory of an [`Instant`].
use std::time::{Duration, Instant};

/// The starting point from which a pool's compact timestamps ([`Moment`]) are counted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Epoch(Instant);

/// Nanoseconds since an [`Epoch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment(u64);

impl Epoch {
    pub(crate) fn new(now: Instant) -> Self {
        Self(now)
    }

    /// Converts an instant to a compact timestamp. An instant before the epoch becomes the epoch itself.
    pub(crate) fn moment(self, at: Instant) -> Moment {
        Moment(at.saturating_duration_since(self.0).as_nanos().try_into().unwrap_or(u64::MAX))
    }

    pub(crate) fn instant(self, moment: Moment) -> Instant {
        self.0 + Duration::from_nanos(moment.0)
    }

    /// Time that has passed since a moment.
    pub(crate) fn since(self, moment: Moment, now: Instant) -> Duration {
        now.saturating_duration_since(self.instant(moment))
    }
}
