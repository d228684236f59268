//! Limit on the memory of a decoded request.
//!
//! The remaining allowance is a thread-local variable, because it must also cover structures behind pointers, and the decoders of
//! values that are nested in byte strings.

use std::cell::Cell;

use proconsul_budget::Scoped;

use crate::{EXPANSION_BYTES_MAX, error::DecodeError};

/// The most memory that one decoded request may take, not counting the content of its strings.
///
/// A structure counts with its size, and each element of a list or a map with at least 128 bytes. So a request has at most 524,288
/// elements.
pub const REQUEST_MEMORY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The bytes that each list or map element counts against a request's memory limit. They estimate its space in the container, the
/// container's spare capacity, and its heap allocation.
pub(super) const ELEMENT_BYTES: usize = 128;

/// The bytes that a non-empty map counts against a request's memory limit, as an estimate of the first node of a `BTreeMap`.
pub(super) const MAP_BYTES: usize = 512;

thread_local! {
    /// The bytes of memory that the request being decoded on this thread may still take. It is `None` if no limit applies.
    static LEFT: Cell<Option<usize>> = const { Cell::new(None) };
    /// `Some` while [`decoding_message`] runs. List elements that own no allocation, and maps' first nodes, then count as no memory.
    static PLAIN_IS_FREE: Cell<Option<()>> = const { Cell::new(None) };
    /// While [`expanding_up_to`] runs, the raised limit on the memory that elements may take far beyond their encoded size.
    static EXPANSION_MAX: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Runs `decode` with a memory limit for an untrusted request. Any msgpack decoding within it fails with [`DecodeError::TooLarge`] once the
/// values take more than [`REQUEST_MEMORY_BYTES_MAX`].
#[inline]
pub fn decoding_request<T>(decode: impl FnOnce() -> T) -> T {
    let _restore = Scoped::set(&LEFT, REQUEST_MEMORY_BYTES_MAX);
    decode()
}

/// Runs `decode`, and limits the memory of all values that it decodes to `bytes_max`.
///
/// # Errors
/// [`DecodeError::TooLarge`] at that limit, even if `decode` reports it as a custom error. Otherwise the error of `decode`.
pub fn decoding_within(bytes_max: usize, decode: &dyn Fn() -> Result<(), DecodeError>) -> Result<(), DecodeError> {
    let _restore = Scoped::set(&LEFT, bytes_max);
    decode().map_err(|error| if LEFT.get() == Some(0) { DecodeError::TooLarge } else { error })
}

/// Runs `decode`, and limits the memory of the decoded values to `bytes_max`. It counts less for lists and maps than [`decoding_request`]
/// does.
///
/// List elements that own no allocation, such as numbers, do not count, because [`EXPANSION_FREE`](crate::EXPANSION_FREE) bounds their
/// memory. A map counts only with its entries.
#[inline]
pub fn decoding_message<T>(bytes_max: usize, decode: impl FnOnce() -> T) -> T {
    let _restore = (Scoped::set(&LEFT, bytes_max), Scoped::set(&PLAIN_IS_FREE, ()));
    decode()
}

/// Runs `decode` with [`EXPANSION_BYTES_MAX`] raised to `bytes_max`. A lower `bytes_max` has no effect.
#[inline]
pub fn expanding_up_to<T>(bytes_max: usize, decode: impl FnOnce() -> T) -> T {
    let _restore = Scoped::set(&EXPANSION_MAX, bytes_max);
    decode()
}

pub(super) fn is_too_sparse(expansion_bytes: usize) -> bool {
    expansion_bytes > EXPANSION_BYTES_MAX && EXPANSION_MAX.get().is_none_or(|max| expansion_bytes > max)
}

#[inline]
pub(super) fn plain_is_free() -> bool {
    PLAIN_IS_FREE.get().is_some()
}

/// Subtracts `bytes` from the memory that the request being decoded on this thread may still take, and fails if that is exceeded. It does
/// nothing if no limit is set.
#[inline]
pub(crate) fn charge(bytes: usize) -> Result<(), DecodeError> {
    if let Some(left) = LEFT.get() {
        LEFT.set(Some(left.saturating_sub(bytes)));
        if bytes > left {
            return Err(DecodeError::TooLarge);
        }
    }
    Ok(())
}

/// Counts the size of `T` against the memory limit of the request being decoded. `T` may be boxed, so the size of the list element that
/// holds it need not include it.
#[inline]
pub(crate) fn charge_struct<T, E: serde::de::Error>() -> Result<(), E> {
    charge(size_of::<T>()).map_err(|error| E::custom(error.wire_text()))
}
