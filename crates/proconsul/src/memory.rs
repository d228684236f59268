//! The allocator, and the return of freed memory to the operating system. Decision 0037 compares the candidates.
use std::{io, thread, time::Duration};

use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Time between two returns of freed memory.
const RETURN_INTERVAL: Duration = Duration::from_secs(10);

/// Starts the thread that returns freed memory. By itself the allocator does that only while the process allocates, so an idle
/// server would keep it.
pub(crate) fn return_freed_memory() -> io::Result<()> {
    let returning = || {
        loop {
            thread::sleep(RETURN_INTERVAL);
            mimalloc::collect(true);
        }
    };
    thread::Builder::new().name("memory".into()).spawn(returning).map(drop)
}
