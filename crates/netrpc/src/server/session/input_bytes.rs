//! Counts the input that the streams of a session keep in memory.
//!
//! Each stream has a [`Charge`], which is a guard: what it has added to the session's totals is subtracted when it is dropped. So the
//! totals are right on every path by which a stream can end.
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// The categories of received or expected request bytes that a yamux session counts towards its memory limits.
#[derive(Clone, Copy, Debug)]
pub(super) enum Input {
    /// Bytes of requests that are incomplete, or that wait behind a pending call.
    Held,
    /// Input that a streaming call has not read yet. A complete item that the call was waiting for is not counted.
    Piped,
    /// Flow-control credit that was granted in advance for an incomplete request, and that the sender has not used yet.
    Promised,
}

const KINDS: usize = 3;

/// The request bytes that all streams of a session keep in memory, with one total for each [`Input`] category.
///
/// Only the session's task uses the totals. They are atomic so that this task is `Send`.
#[derive(Clone, Debug, Default)]
pub(super) struct InputBytes(Arc<[AtomicUsize; KINDS]>);

impl InputBytes {
    #[inline]
    pub(super) fn get(&self, kind: Input) -> usize {
        self.0[kind as usize].load(Relaxed)
    }

    #[inline]
    pub(super) fn sum(&self) -> usize {
        self.0.iter().map(|total| total.load(Relaxed)).sum()
    }
}

/// A guard that counts one stream's buffered request bytes in its session's totals, and subtracts them when dropped. It allocates only once
/// a count is above zero, which a small call avoids.
#[derive(Debug, Default)]
pub(super) struct Charge(Option<Box<Share>>);

#[derive(Debug)]
struct Share {
    totals: InputBytes,
    bytes: [usize; KINDS],
}

impl Charge {
    #[inline]
    pub(super) fn get(&self, kind: Input) -> usize {
        self.0.as_ref().map_or(0, |share| share.bytes[kind as usize])
    }

    /// Sets the number of input bytes of the category `kind` that this stream accounts for, and adjusts the session's `totals` by the
    /// difference.
    #[inline]
    pub(super) fn set(&mut self, totals: &InputBytes, kind: Input, bytes: usize) {
        if bytes != self.get(kind) {
            let share = self.0.get_or_insert_with(|| Box::new(Share { totals: totals.clone(), bytes: [0; KINDS] }));
            share.replace(kind as usize, bytes);
        }
    }
}

impl Share {
    fn replace(&mut self, kind: usize, bytes: usize) {
        let (total, before) = (&self.totals.0[kind], std::mem::replace(&mut self.bytes[kind], bytes));
        total.store(total.load(Relaxed) - before + bytes, Relaxed);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        for kind in 0..KINDS {
            self.replace(kind, 0);
        }
    }
}
