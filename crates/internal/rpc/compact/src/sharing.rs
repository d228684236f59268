//! Large byte strings that are not copied into their message, nor out of it.
//!
//! serde passes only slices between a type and a format. So the owner of the bytes leaves its [`Bytes`] in a thread-local variable, and
//! the other side takes a reference to it if the slice lies within it. Any other slice is copied, so the value is the same either way.
use std::cell::RefCell;

use bytes::Bytes;
use proconsul_budget::{LARGE_REQUEST_BYTES, Scoped, spare::Recycled};

/// Size from which sharing a buffer is cheaper than copying it.
pub const SHARED_BYTES_MIN: usize = 16 * 1024;

thread_local! {
    static LENT: RefCell<Option<Bytes>> = const { RefCell::new(None) };
}

/// Runs `work`. Meanwhile, [`shared`] can turn a slice of `buffer` into a [`Bytes`] without copying it, if the slice has at least
/// [`SHARED_BYTES_MIN`] bytes.
#[inline]
pub fn lending<T>(buffer: &Bytes, work: impl FnOnce() -> T) -> T {
    let can_lend = buffer.len() >= SHARED_BYTES_MIN && LENT.try_with(|_| ()).is_ok();
    let _loan = can_lend.then(|| Scoped::set(&LENT, buffer.clone()));
    work()
}

/// Returns `slice` as [`Bytes`] without a copy, if it lies within the buffer of the enclosing [`lending`] call on this thread.
///
/// Returns `None` otherwise, and for a slice shorter than [`SHARED_BYTES_MIN`].
#[inline]
pub fn shared(slice: &[u8]) -> Option<Bytes> {
    if slice.len() < SHARED_BYTES_MIN {
        return None;
    }
    let share = |buffer: &Bytes| {
        let (whole, part) = (buffer.as_ptr_range(), slice.as_ptr_range());
        (whole.start <= part.start && part.end <= whole.end).then(|| buffer.slice_ref(slice))
    };
    LENT.try_with(|lent| lent.borrow().as_ref().and_then(share)).ok()?
}

/// Turns a message into [`Bytes`]. When the last reference to a large message is dropped, its buffer is reused for a later message.
#[inline]
pub fn recycled(message: Vec<u8>) -> Bytes {
    if message.len() < LARGE_REQUEST_BYTES { message.into() } else { Bytes::from_owner(Recycled::new(message)) }
}

/// The large byte strings that an encoder has referenced instead of copying them into its output. They must be inserted when the message is
/// sent, because the lengths in its header include them.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Gaps {
    /// The offsets in the encoder's output at which the omitted byte strings must be inserted, in ascending order.
    pub places: Vec<usize>,
    /// The omitted byte strings, one for each offset in `places`.
    pub contents: Vec<Bytes>,
}

impl Gaps {
    /// Returns the total length of the byte strings that were not copied into the encoder's output.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.contents.iter().map(Bytes::len).sum()
    }

    /// Adjusts the offsets at which the omitted byte strings belong, after the output's bytes from `position` on have moved by `distance`.
    pub(crate) fn shift(&mut self, position: usize, distance: isize) {
        for place in self.places.iter_mut().rev().take_while(|place| **place >= position) {
            *place = place.wrapping_add_signed(distance);
        }
    }

    /// Inserts the omitted byte strings into `out` at their offsets, and calls `inserted` with the position and the length of each.
    pub(crate) fn fill(self, out: &mut Vec<u8>, mut inserted: impl FnMut(usize, usize)) {
        let Some(&first) = self.places.first() else { return };
        out.reserve(self.bytes());
        let rest = out.split_off(first);
        let mut copied = 0;
        for (place, content) in self.places.into_iter().zip(self.contents) {
            out.extend_from_slice(&rest[copied..place - first]);
            copied = place - first;
            inserted(out.len(), content.len());
            out.extend_from_slice(&content);
        }
        out.extend_from_slice(&rest[copied..]);
    }
}
