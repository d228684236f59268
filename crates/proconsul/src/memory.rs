//! Configures the binary's allocator to return freed memory to the operating system, also while the process is idle.
use std::{ffi::c_long, io, thread, time::Duration};

use mimalloc::sys::{mi_option_allow_thp, mi_option_arena_purge_immediate_size};

/// Time between two returns of freed memory.
const RETURN_INTERVAL: Duration = Duration::from_secs(10);

/// Size in KiB from which a freed block is returned at once. Otherwise the allocator soon divides the block among its size classes, and
/// the whole block stays resident although little is used. Every start frees such a block: the buffer for a segment of Raft's log.
const RETURN_AT_ONCE_KIB: c_long = 8 * 1024;

/// Turns transparent huge pages off, so that freed memory is returned in small pieces. It must precede the first allocation.
pub(crate) fn avoid_huge_pages() {
    mimalloc::option_set(mi_option_allow_thp, 0);
    proconsul_os::huge_pages::turn_off();
}

/// Starts the thread that returns freed memory. By itself the allocator does that only while the process allocates, so an idle
/// server would keep it.
pub(crate) fn return_freed_memory() -> io::Result<()> {
    mimalloc::option_set(mi_option_arena_purge_immediate_size, RETURN_AT_ONCE_KIB);
    let returning = || {
        loop {
            thread::sleep(RETURN_INTERVAL);
            mimalloc::collect(true);
        }
    };
    thread::Builder::new().name("memory".into()).spawn(returning).map(drop)
}
