//! Keeps the sources of an error from the other side of a call, and logs them instead.
//!
//! An error's own text is written for its reader. Its sources come from other libraries, and may have a database's URL with its password.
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

/// Lines that the process logs at once, and then in each second.
const LINES_BURST: u32 = 32;
const LINES_PER_SECOND: f64 = 1.0;

/// Logs each error once a minute, so that a frequent error leaves the rate to the others.
struct LogLimit {
    hasher: RandomState,
    repetitions: Quiet<u64>,
    rate: Mutex<TokenBucket>,
}

impl LogLimit {
    /// Returns the number of suppressed repetitions, if this error is to be logged.
    fn pass(&self, error: &str, now: Instant) -> Option<u64> {
        self.repetitions.pass(self.hasher.hash_one(error), now).filter(|_| self.rate.lock().take(now))
    }
}

static LIMIT: LazyLock<LogLimit> = LazyLock::new(|| LogLimit {
    hasher: RandomState::new(),
    repetitions: Quiet::default(),
    rate: Mutex::new(TokenBucket::full(LINES_PER_SECOND, LINES_BURST, Instant::now())),
});

/// Returns the text of `error` for the other side of a call, and logs its sources.
#[cold]
pub(crate) fn text_for_peer(method: Option<&str>, error: &(dyn Error + 'static)) -> String {
    log_sources(method, error);
    #[cfg(feature = "grpc")]
    if let Some(status) = error.downcast_ref::<tonic::Status>() {
        // tonic's own text includes the source.
        return tonic::Status::new(status.code(), status.message()).to_string();
    }
    error.to_string()
}

/// Logs an error with its sources, if it has any.
#[cold]
pub(crate) fn log_sources(method: Option<&str>, error: &(dyn Error + 'static)) {
    #[cfg(feature = "grpc")]
    if error.downcast_ref().and_then(proconsul_router::internal::may_have_run).is_some() {
        // The source of a channel's status is only the outcome of its call.
        return;
    }
    if error.source().is_none() {
        return;
    }
    let error = ErrorChain(error).to_string();
    if let Some(suppressed) = LIMIT.pass(&error, Instant::now()) {
        tracing::warn!(method, error, suppressed, "a call has failed");
    }
}
