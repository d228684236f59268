//! The `proconsul` binary. Its commands are in `proconsul-cli`.
//!
//! The optimization level of this package is the level at which the whole program is optimized when it is linked. With the commands
//! in another package, they can be optimized for size and the request path for speed.
//!
//! `cargo doc --open` opens the first package in alphabetical order, which is this one. Its page therefore redirects to
//! [`proconsul-rpc`](../proconsul_rpc/index.html).
//!
//! <meta http-equiv="refresh" content="0; url=../proconsul_rpc/index.html">
use std::process::ExitCode;

use mimalloc::MiMalloc;

/// Decision 0037 compares the candidates.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    proconsul::run()
}
