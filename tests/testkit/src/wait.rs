//! Polling for a condition that no event announces.
use std::{fmt::Debug, thread, time::Duration};

use tokio::time::{Instant, sleep, timeout};

/// Time after which a test counts as hung. It is far longer than a step takes on a starved machine.
pub const PATIENCE: Duration = Duration::from_secs(150);

const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// The result of checking a condition once: `true`, `Some` and `Ok` end the wait.
pub trait Attempt {
    /// What the wait returns.
    type Value;

    /// Returns the value, or a description of what was found in its place.
    fn into_result(self) -> Result<Self::Value, String>;
}

impl Attempt for bool {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        self.then_some(()).ok_or_else(|| "false".to_owned())
    }
}

impl<T> Attempt for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(|| "None".to_owned())
    }
}

impl<T, E: Debug> Attempt for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|error| format!("{error:?}"))
    }
}

/// Repeats `check` until it succeeds, as in `until("a leader", async || cluster.leader().await).await`.
///
/// # Panics
/// It has not succeeded within [`PATIENCE`]. The message has `what` and the last result.
pub async fn until<A: Attempt>(what: &str, mut check: impl AsyncFnMut() -> A) -> A::Value {
    let began = Instant::now();
    loop {
        let attempt = timeout(PATIENCE, Box::pin(check())).await;
        match attempt.map_or_else(|_| Err("no result".to_owned()), A::into_result) {
            Ok(value) => return value,
            Err(found) => sleep(next_pause(began.elapsed(), what, &found)).await,
        }
    }
}

/// As [`until`], for a test without a runtime.
#[track_caller]
pub fn until_blocking<A: Attempt>(what: &str, mut check: impl FnMut() -> A) -> A::Value {
    let began = std::time::Instant::now();
    loop {
        match check().into_result() {
            Ok(value) => return value,
            Err(found) => thread::sleep(next_pause(began.elapsed(), what, &found)),
        }
    }
}

/// A check often starts a process, so the pause grows with the wait and leaves the cores to the servers.
#[track_caller]
fn next_pause(waited: Duration, what: &str, found: &str) -> Duration {
    assert!(waited < PATIENCE, "timed out: {what}; the last check gave {found}");
    (waited / 8).clamp(PAUSE_MIN, PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_returns_the_first_success() {
        let mut attempts = [None, Some(1), Some(2)].into_iter();
        assert_eq!(until_blocking("a number", || attempts.next().unwrap()), 1);
    }

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "timed out: a leader; the last check gave \"candidate\"")]
    async fn a_wait_that_times_out_reports_the_last_result() {
        until("a leader", async || Err::<(), _>("candidate")).await;
    }

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "no result")]
    async fn a_check_that_hangs_times_out() {
        until("a reply", std::future::pending::<bool>).await;
    }
}
