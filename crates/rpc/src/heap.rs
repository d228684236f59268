//! Keeps glibc from returning a compressor's memory to the kernel after each message.
use std::{hint::black_box, sync::Once};

/// More than a compressor takes.
const WORKING_BYTES: usize = 1 << 20;

/// Lets the allocator keep some free memory, once for the process.
///
/// For each gzip message, tonic allocates and frees about 300 KiB in several pieces. glibc trims a heap that has more than 128 KiB free at its
/// top, so the next message may pay a page fault for every 4 KiB, which costs several times as much as compressing it. Freeing a mapped
/// block raises that threshold to twice the block's size (`M_MMAP_THRESHOLD` in mallopt(3)), as any large message would. The block is never
/// touched, and other allocators and explicit settings of glibc are not affected.
pub(crate) fn keep_working_memory() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| drop(black_box(Vec::<u8>::with_capacity(WORKING_BYTES))));
}
