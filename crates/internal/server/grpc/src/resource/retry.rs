//! Retries after a conflict between two writers.
//!
//! Every write is a compare-and-swap on the resource's version. A caller that gave no version has not asked for that, and should not see
//! a conflict. For such a caller, the read and the write are repeated.
use std::{future::Future, time::Duration};

use super::backend::StorageError;
use proconsul_types::internal::backoff::RetryBackoff;
use tonic::Status;

/// Attempts, the first included.
pub(super) const ATTEMPTS_MAX: u32 = 5;
const WAIT_FIRST: Duration = Duration::from_millis(75);
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Error of one attempt.
#[derive(Debug)]
pub(super) enum Failed {
    /// Error of the storage.
    Storage(StorageError),
    /// Status for the caller.
    Status(Status),
}

impl From<StorageError> for Failed {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

impl From<Status> for Failed {
    fn from(status: Status) -> Self {
        Self::Status(status)
    }
}

/// Runs `attempt`, and repeats it after a conflict if the caller's `version` is empty.
pub(super) async fn retry_cas<T, F>(version: &str, mut attempt: impl FnMut() -> F) -> Result<T, Failed>
where
    F: Future<Output = Result<T, Failed>>,
{
    let attempts = if version.is_empty() { ATTEMPTS_MAX } else { 1 };
    let mut backoff = RetryBackoff::new(WAIT_FIRST, WAIT_MAX);
    for _ in 1..attempts {
        match attempt().await {
            Err(Failed::Storage(StorageError::CasFailure)) => {}
            done => return done,
        }
        tokio::time::sleep(backoff.next_pause()).await;
    }
    attempt().await
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_who_says_no_version_tries_again() {
        for (version, wins_at, attempts, wins) in
            [("", 1, 1, true), ("", 3, 3, true), ("", 9, 5, false), ("7", 2, 1, false)]
        {
            let made = Cell::new(0);
            let done = retry_cas(version, || {
                made.set(made.get() + 1);
                let lost = made.get() < wins_at;
                async move { if lost { Err(Failed::Storage(StorageError::CasFailure)) } else { Ok(()) } }
            });
            assert_eq!(done.await.is_ok(), wins);
            assert_eq!(made.get(), attempts);
        }
    }
}
