//! Test code that several crates share. It uses no other crate of the workspace, so the tests of any crate can use it.
#![allow(clippy::expect_used, reason = "a test that fails panics")]

mod buffering; // a byte stream that holds bytes until a flush
mod port; // ports that no other test gets
mod process; // the binary and other programs, while they run
mod program; // examples, and the binaries of other packages
mod seed; // seeds of balancers and backoffs
mod speed; // goals of speed
mod wait; // polling for a condition

pub use buffering::Buffering;
pub use port::ReservedPort;
pub use process::{Process, command};
pub use program::built_program;
pub use seed::{ensure_seeded, seed};
pub use speed::report_time;
pub use wait::{Attempt, PATIENCE, until, until_blocking};
