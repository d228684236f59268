//! The reference-counted forms of a string, whose clone and drop are compiled once.
//!
//! Consul's structures have thousands of string fields, so inlined code that clones or drops a string would be repeated throughout a
//! program. Here each is one function call. The functions have the C ABI only because the compiler knows that such a function never
//! unwinds. So it emits no code after each call to drop the remaining fields during a panic.

use std::mem::{self, ManuallyDrop};
use std::sync::Arc;

use bytes::Bytes;

use super::GoStr;
use crate::UnknownFields;

/// The reference-counted representations of a `GoStr`. The discriminants start at 2, which leaves 0 and 1 for inline and static strings, so
/// that an empty `GoStr` is all zeros.
#[derive(Clone)]
#[repr(u8)]
pub(super) enum Heap {
    Owned(Arc<[u8]>) = 2,
    Part {
        at: u32,
        of: Arc<Bytes>,
        len: u32,
    },
    Carrying(Arc<(GoStr, UnknownFields)>),
    /// A placeholder that `Counted::release` swaps in, so that it can move the real value out and drop it.
    Released,
}

/// Owner of a [`Heap`].
pub(super) struct Counted(ManuallyDrop<Heap>);

impl Counted {
    #[inline]
    pub(super) fn new(heap: Heap) -> Self {
        Self(ManuallyDrop::new(heap))
    }

    #[inline]
    pub(super) fn heap(&self) -> &Heap {
        &self.0
    }

    #[inline(never)]
    #[allow(improper_ctypes_definitions, reason = "only Rust calls it")]
    extern "C" fn share(&self) -> Self {
        Self::new(self.heap().clone())
    }

    #[inline(never)]
    extern "C" fn release(&mut self) {
        drop(mem::replace(&mut *self.0, Heap::Released));
    }
}

impl Clone for Counted {
    #[inline]
    fn clone(&self) -> Self {
        self.share()
    }
}

impl Drop for Counted {
    #[inline]
    fn drop(&mut self) {
        self.release();
    }
}
