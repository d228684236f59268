//! Programs for which cargo gives a test no path: examples, and the binaries of other packages.
use std::{env, path::PathBuf};

/// Returns a program in the folder of the running test's profile, such as `proconsul` or `examples/billing`.
///
/// `cargo test --workspace` builds all programs before it runs any test, but a narrower command may not renew them.
/// Tests of a binary therefore belong in its own package, where cargo always does.
///
/// # Panics
/// The program has not been built.
pub fn built_program(name: &str) -> PathBuf {
    let test = env::current_exe().expect("the test has a path");
    // A test is `PROFILE/build/PACKAGE/HASH/out/NAME`.
    let builds = test.ancestors().nth(4).expect("the test is in cargo's folder of builds");
    let program = builds.with_file_name(name).with_extension(env::consts::EXE_EXTENSION);
    assert!(program.is_file(), "{} is missing: run `cargo test --workspace --no-run`", program.display());
    program
}
