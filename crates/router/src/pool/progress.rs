//! What a transport reports while it makes one attempt.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use crate::{Cause, liveness::Liveness};

/// Follows an attempt. An error ends the attempt before anything is sent. The defaults are for a caller that has only one server.
pub(crate) trait Progress: Sync {
    /// The attempt is about to start a dial. This takes no lock of the directory.
    fn may_dial(&self) -> Result<(), Cause> {
        Ok(())
    }

    /// Returns true for a write that must not overtake earlier writes. It takes their connection even if that is silent.
    fn follows_writes(&self) -> bool {
        false
    }

    /// The attempt waits for a dial that began at `since`.
    fn connecting(&self, _since: Instant) -> Result<(), Cause> {
        Ok(())
    }

    /// Returns the longest wait for that dial, if it is shorter than the dial's own limit.
    fn patience(&self) -> Option<Duration> {
        None
    }

    /// The request is about to be written.
    fn sending(&self, _liveness: Option<&Arc<Liveness>>) -> Result<(), Cause> {
        Ok(())
    }

    /// Returns the place for the request, if the caller may want to withdraw it.
    #[cfg(feature = "grpc")]
    fn queued(&self) -> Option<&super::QueuedRequest> {
        None
    }

    /// Returns true if the caller has other servers, so that the health of this one matters.
    #[cfg(feature = "grpc")]
    fn has_choice(&self) -> bool {
        false
    }

    /// Returns the header changes of the attempt's split.
    #[cfg(feature = "grpc")]
    fn split_headers(&self) -> Option<&crate::routes::SplitHeaders> {
        None
    }

    /// Returns the attempt's route.
    #[cfg(feature = "grpc")]
    fn route(&self) -> Option<&crate::routes::RouteAction> {
        None
    }

    /// The server reports `NOT_SERVING` for this service, or with an empty name for itself.
    #[cfg(feature = "grpc")]
    fn not_serving(&self, _service: &str) -> Result<(), Cause> {
        Ok(())
    }

    /// The request could not be sent at once, so the wait for the response is not up to the server alone.
    #[cfg(feature = "grpc")]
    fn uploading(&self) {}
}

/// A dial that belongs to no attempt.
impl Progress for () {}
