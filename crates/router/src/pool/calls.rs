//! Calls in progress on one session, and its idle streams.
use std::sync::Arc;

use proconsul_netrpc::internal::{IdleStreams, StreamLease};

use crate::liveness::{InFlight, Liveness};

/// Calls of a session.
#[derive(Default)]
pub(super) struct Calls {
    idle: IdleStreams,
    pub(super) liveness: Arc<Liveness>,
}

/// A call in progress. Dropping it cancels the call, which tells the server at once.
pub(super) struct InProgress<'c> {
    pub(super) stream: StreamLease<'c>,
    in_flight: InFlight<&'c Liveness>,
}

impl Calls {
    /// Counts a call, and takes an idle stream for it if there is one.
    pub(super) fn begin(&self) -> InProgress<'_> {
        InProgress { in_flight: InFlight::begin(&self.liveness), stream: self.idle.lease() }
    }

    pub(super) fn close_idle(&self) {
        self.idle.clear();
    }
}

impl InProgress<'_> {
    /// Ends the call, and keeps its stream for the next one, if fewer than `max` are kept.
    pub(super) fn keep(self, max: usize) {
        self.in_flight.finish();
        self.stream.release(max);
    }

    /// Ends the call, and finishes its stream.
    pub(super) fn finish(self) {
        self.keep(0);
    }
}
