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

/// The minimum that is charged for an element. It stands for the element's slot, its container's spare capacity, and its allocation.
pub(super) const ELEMENT_BYTES: usize = 128;

/// Size of the first node of a map's tree.
pub(super) const MAP_BYTES: usize = 512;

thread_local! {
    /// Bytes that the current request may still take. `None` outside [`decoding_request`].
    static LEFT: Cell<Option<usize>> = const { Cell::new(None) };
    /// Set within [`decoding_message`].
    static PLAIN_IS_FREE: Cell<Option<()>> = const { Cell::new(None) };
    /// Takes the place of [`EXPANSION_BYTES_MAX`] within [`expanding_up_to`].
    static EXPANSION_MAX: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Runs `decode` on a caller's request. Its decoders fail with [`DecodeError::TooLarge`] beyond [`REQUEST_MEMORY_BYTES_MAX`].
#[inline]
pub fn decoding_request<T>(decode: impl FnOnce() -> T) -> T {
    let _restore = Scoped::set(&LEFT, REQUEST_MEMORY_BYTES_MAX);
    decode()
}

/// Runs `decode` as [`decoding_request`] does, with a limit of `bytes_max`.
///
/// # Errors
/// [`DecodeError::TooLarge`] at that limit, also if a structure has turned it into a text; otherwise the error of `decode`.
pub fn decoding_within(bytes_max: usize, decode: &dyn Fn() -> Result<(), DecodeError>) -> Result<(), DecodeError> {
    let _restore = Scoped::set(&LEFT, bytes_max);
    decode().map_err(|error| if LEFT.get() == Some(0) { DecodeError::TooLarge } else { error })
}

/// Runs `decode` as [`decoding_request`] does, but with a limit of `bytes_max` and cheaper containers.
///
/// Elements of lists that own no allocation, such as numbers, are not charged, because [`EXPANSION_FREE`](crate::EXPANSION_FREE) bounds
/// their memory. A map is charged only for its entries.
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

/// Counts memory towards the limit of the current request, if there is one.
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

/// Charges the size of a structure. It may be behind a pointer, so the size of its container's element need not include it.
#[inline]
pub(crate) fn charge_struct<T, E: serde::de::Error>() -> Result<(), E> {
    charge(size_of::<T>()).map_err(|error| E::custom(error.wire_text()))
}
