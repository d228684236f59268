//! Goals of speed, which hold only on a machine that is otherwise idle.
use std::{env, time::Duration};

/// Prints the time that something took. With `PROCONSUL_TIMED=1`, as in CI's step `timed`, it must also meet its goal.
///
/// A test uses this only in addition to assertions that hold at any speed.
#[track_caller]
pub fn report_time(what: &str, took: Duration, goal: Duration) {
    println!("{what} took {took:?}; the goal is {goal:?}");
    assert!(took <= goal || env::var_os("PROCONSUL_TIMED").is_none_or(|value| value != "1"), "{what} took {took:?}");
}
