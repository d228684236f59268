//! Defines the callbacks through which a transport tells the router how far an attempt has got, such as dialling or sending.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use crate::{Cause, liveness::Liveness};

/// Callbacks through which a transport reports an attempt's progress to the router, and asks for the attempt's settings.
///
/// If a callback returns an error, the attempt ends before anything is sent. The default implementations suit a caller that has only one
/// server.
pub(crate) trait AttemptCallbacks: Sync {
    /// Called before the attempt starts a dial, which an error prevents. It must not lock the directory.
    fn may_dial(&self) -> Result<(), Cause> {
        Ok(())
    }

    /// Returns true for a write that must not overtake earlier writes. Such a write uses the connection of the earlier writes, even if that
    /// connection has stopped responding.
    fn follows_writes(&self) -> bool {
        false
    }

    /// Called when the attempt starts to wait for a dial, which began at `since`.
    fn connecting(&self, _since: Instant) -> Result<(), Cause> {
        Ok(())
    }

    /// Returns how long the attempt may wait for a dial, or `None` to wait until the dial's own timeout.
    fn patience(&self) -> Option<Duration> {
        None
    }

    /// Called just before the request is written to the connection.
    fn sending(&self, _liveness: Option<&Arc<Liveness>>) -> Result<(), Cause> {
        Ok(())
    }

    /// Returns the slot in which the transport stores a handle to the queued request, if the caller may want to withdraw the request.
    #[cfg(feature = "grpc")]
    fn queued(&self) -> Option<&super::QueuedRequest> {
        None
    }

    /// Returns true if the caller has other servers to choose from, so that this server's health is worth checking.
    #[cfg(feature = "grpc")]
    fn has_choice(&self) -> bool {
        false
    }

    /// Returns the header changes that are configured for the attempt's traffic split.
    #[cfg(feature = "grpc")]
    fn split_headers(&self) -> Option<&crate::routes::SplitHeaders> {
        None
    }

    /// Returns the action of the routing rule that the attempt has matched.
    #[cfg(feature = "grpc")]
    fn route(&self) -> Option<&crate::routes::RouteAction> {
        None
    }

    /// Called when the server reports `NOT_SERVING` for this service. An empty name means the whole server.
    #[cfg(feature = "grpc")]
    fn not_serving(&self, _service: &str) -> Result<(), Cause> {
        Ok(())
    }

    /// Called when the request could not be sent all at once. The time until the response then depends on the upload too, and not only on
    /// the server.
    #[cfg(feature = "grpc")]
    fn uploading(&self) {}
}

/// No-op callbacks, for a background dial that is not part of any call and so has nobody to report its progress to.
impl AttemptCallbacks for () {}
