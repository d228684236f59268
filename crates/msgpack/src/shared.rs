//! Byte strings that share the buffer they were read from.
//!
//! Serde passes a visitor no more than a slice. So [`from_bytes`] stores the buffer in a thread-local variable while it runs. The
//! visitors of this crate's types turn a slice within that buffer into a reference to it, and copy any other slice.

use std::cell::{OnceCell, RefCell};
use std::sync::Arc;

use bytes::Bytes;
use proconsul_budget::Scoped;
use serde::de::DeserializeOwned;

use crate::error::DecodeError;
use crate::go_str::INLINE_BYTES_MAX;

/// Minimum length at which a decoded string shares the input buffer instead of being copied from it.
///
/// For a shorter value, a copy is as cheap as a reference count, and does not keep the whole buffer alive. A shorter string is stored
/// inline.
pub const SHARED_BYTES_MIN: usize = INLINE_BYTES_MAX + 1;

/// The input buffer that [`from_bytes`] is currently decoding. Decoded strings may refer to it instead of copying their bytes.
struct Parent {
    bytes: Bytes,
    /// The input buffer `bytes` inside an `Arc`, which is the form in which a decoded `GoStr` refers to it. It is created on first use.
    counted: OnceCell<Arc<Bytes>>,
}

thread_local! {
    static PARENT: RefCell<Option<Parent>> = const { RefCell::new(None) };
}

/// Decodes the one value in `bytes`. [`crate::GoStr`]s and, with the derive, `bytes::Bytes` fields of at least
/// [`SHARED_BYTES_MIN`] bytes refer to the buffer instead of copying from it. They keep the whole buffer alive: to keep a small part of
/// a large reply for long, copy it (`GoStr::from(text.as_bytes())`).
///
/// # Errors
/// As [`crate::from_slice`].
pub fn from_bytes<T: DeserializeOwned>(bytes: &Bytes) -> Result<T, DecodeError> {
    let _restore = Scoped::set(&PARENT, Parent { bytes: bytes.clone(), counted: OnceCell::new() });
    crate::from_slice(bytes)
}

/// Converts `part` to `Bytes`. The result shares the input buffer of [`from_bytes`] if `part` lies in that buffer and has at least
/// [`SHARED_BYTES_MIN`] bytes. Otherwise it is a copy.
pub(crate) fn share(part: &[u8]) -> Bytes {
    let shared = within_parent(part, |parent, at| Some(parent.bytes.slice(at..at.checked_add(part.len())?)));
    shared.unwrap_or_else(|| Bytes::copy_from_slice(part))
}

/// If `part` is a slice of the input that [`from_bytes`] is decoding, returns that input and the offset of `part` in it. Returns `None` for
/// any other slice, or one too short to be worth sharing.
pub(crate) fn counted(part: &[u8]) -> Option<(Arc<Bytes>, usize)> {
    within_parent(part, |parent, at| {
        let counted = parent.counted.get_or_init(|| Arc::new(parent.bytes.clone()));
        Some((Arc::clone(counted), at))
    })
}

fn within_parent<T>(part: &[u8], refer: impl FnOnce(&Parent, usize) -> Option<T>) -> Option<T> {
    if part.len() < SHARED_BYTES_MIN {
        return None;
    }
    PARENT.with_borrow(|parent| {
        let parent = parent.as_ref()?;
        let at = part.as_ptr().addr().checked_sub(parent.bytes.as_ptr().addr())?;
        if at < parent.bytes.len() { refer(parent, at) } else { None }
    })
}
