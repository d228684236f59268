//! The `proconsul` binary: the allocator, and the call of the command.
use std::process::ExitCode;

use mimalloc::MiMalloc;

/// Decision 0037 compares the candidates.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    proconsul::run()
}
