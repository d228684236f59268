//! The one place that learns of each attempt and each call of a router, on both RPC systems, with its method and its final status.
//!
//! Probes and bare connections are no calls, and are not reported here.
use std::time::Duration;

use super::Inner;
use crate::status::FinalStatus;

impl Inner {
    /// An attempt has got its server.
    pub(crate) fn attempt_started(&self, method: &str) {
        tracing::trace!(method, "an attempt has started");
    }

    /// That attempt has finished. For a stream, this is the stream's end. An attempt that was dropped is `CANCELLED`.
    pub(crate) fn attempt_finished(&self, status: &FinalStatus<'_>, duration: Duration) {
        tracing::trace!(method = status.method, code = status.code.name(), ?duration, "an attempt has finished");
    }

    /// A call has finished, after any number of attempts.
    pub(crate) fn call_finished(&self, status: &FinalStatus<'_>, duration: Duration) {
        tracing::trace!(method = status.method, code = status.code.name(), ?duration, "a call has finished");
    }
}
