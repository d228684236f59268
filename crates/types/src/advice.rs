//! Says whether a failed call may be retried, and whether on another server or after a backoff.

/// Whether and how a failed call can safely be retried, judging by its error alone.
///
/// The caller must still check that there is time for a retry, within the call's deadline and `rpc_hold_timeout`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Advice {
    /// Retry on another server at once. This server cannot handle the call now, and has changed nothing.
    AskAnother,
    /// Retry after a backoff. No server can handle the call now, and nothing was changed.
    TryLater,
    /// Do not retry, but return the error. Either a retry would fail the same way, or the call may have taken effect.
    Report,
}

impl Advice {
    /// True if the call may be sent again at all, here or elsewhere.
    pub const fn may_retry(self) -> bool {
        !matches!(self, Self::Report)
    }
}
