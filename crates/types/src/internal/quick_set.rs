//! Selects the subset of seeds, mutations and repetitions that the workspace's longest tests run by default.
//!
//! `cargo test` runs every seventh case of those tests. With `PROCONSUL_ALL_CASES=1`, as in CI's full tier, it runs all of them.
use std::env;

/// By default, long tests run only one case in this many. It is a prime, so that cases which rotate through a few kinds
/// still cover each kind.
const QUICK_STRIDE: u8 = 7;

/// Returns the step between the test cases that run: 1 with `PROCONSUL_ALL_CASES=1`, and otherwise [`QUICK_STRIDE`].
fn stride() -> u8 {
    if env::var_os("PROCONSUL_ALL_CASES").is_some_and(|value| value == "1") { 1 } else { QUICK_STRIDE }
}

/// Returns the test cases to run: every seventh, starting with the first, or all of them with `PROCONSUL_ALL_CASES=1`.
pub fn of<Case>(all: impl IntoIterator<Item = Case>) -> impl Iterator<Item = Case> {
    all.into_iter().step_by(stride().into())
}

/// Returns how many of `all` test cases to run: a seventh, rounded up, or all of them with `PROCONSUL_ALL_CASES=1`.
pub fn count(all: u32) -> u32 {
    all.div_ceil(stride().into())
}
