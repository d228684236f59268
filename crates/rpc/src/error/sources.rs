//! Logs the sources of an error (its `Error::source` chain) instead of sending them to the peer.
//!
//! An error's own message is written for the caller. Its sources come from other libraries, and may contain secrets, such as a database URL
//! with a password.
use std::{
    error::Error,
    hash::{BuildHasher, RandomState},
    sync::LazyLock,
    time::Instant,
};

use parking_lot::Mutex;
use proconsul_mux::internal::Quiet;
use proconsul_router::ErrorChain;
use proconsul_types::internal::TokenBucket;

use super::{NotLeader, is_not_leader};

/// The burst size of the token bucket that limits, for the whole process, how often a failed call's error is logged with its
/// `Error::source` chain.
const LINES_BURST: u32 = 32;
const LINES_PER_SECOND: f64 = 1.0;

/// Rate-limits the log. Each distinct error is logged at most once a minute, so that a frequent error cannot use up the shared token bucket
/// and hide other errors.
struct LogLimit {
    hasher: RandomState,
    repetitions: Quiet<u64>,
    rate: Mutex<TokenBucket>,
}

impl LogLimit {
    /// Returns `None` if this error must not be logged. Otherwise returns how many repetitions of the error were suppressed before this
    /// one.
    fn pass(&self, error: &str, now: Instant) -> Option<u64> {
        self.repetitions.pass(self.hasher.hash_one(error), now).filter(|_| self.rate.lock().take(now))
    }
}

static LIMIT: LazyLock<LogLimit> = LazyLock::new(|| LogLimit {
    hasher: RandomState::new(),
    repetitions: Quiet::default(),
    rate: Mutex::new(TokenBucket::full(LINES_PER_SECOND, LINES_BURST, Instant::now())),
});

/// Returns the message of `error` without its sources, for sending to the peer. The sources are logged instead.
#[cold]
pub(crate) fn text_for_peer(method: Option<&str>, error: &(dyn Error + 'static)) -> String {
    if is_not_leader(error) {
        return NotLeader.to_string();
    }
    log_sources(method, error);
    #[cfg(feature = "grpc")]
    if let Some(status) = error.downcast_ref::<tonic::Status>() {
        // The `Display` output of a `Status` includes its source, so format a copy that has no source.
        return tonic::Status::new(status.code(), status.message()).to_string();
    }
    error.to_string()
}

/// Logs an error together with its sources, subject to the rate limit. An error without sources is not logged.
#[cold]
pub(crate) fn log_sources(method: Option<&str>, error: &(dyn Error + 'static)) {
    #[cfg(feature = "grpc")]
    if error.downcast_ref().and_then(proconsul_router::internal::may_have_run).is_some() {
        // This status comes from one of this crate's gRPC channels. Its source only records whether the call may have run, which is not
        // worth logging.
        return;
    }
    if error.source().is_none() || is_not_leader(error) {
        return;
    }
    let error = ErrorChain(error).to_string();
    if let Some(suppressed) = LIMIT.pass(&error, Instant::now()) {
        tracing::warn!(method, error, suppressed, "a call has failed");
    }
}
