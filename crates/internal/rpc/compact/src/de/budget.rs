//! The limit on the memory of a decoded value.
//!
//! A value may always take 16 times its encoded size. The budget limits the rest: the many small allocations of a request, and elements of
//! one byte that become large values, as `None` does in a list of large options.
use proconsul_msgpack::EXPANSION_FREE;

use crate::{DecodeError, error::Cause, marker as m};

/// Least that an element of a request counts, unless it owns no allocation: its slot, its container's spare room, and its allocation.
pub const ELEMENT_BYTES: usize = 128;

/// Least that a number takes in a type that may own an allocation, such as serde's buffer or a `Box`.
const BOXED_NUMBER_BYTES: usize = 32;

/// The memory that a value may take beyond 16 times its encoded size.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// `None` once it is exceeded.
    bytes_left: Option<usize>,
    element_bytes: usize,
}

impl Budget {
    /// Returns a budget of `bytes` in which each entry of a map, and each element of a list that may own an allocation, counts at least
    /// [`ELEMENT_BYTES`].
    pub const fn of_request(bytes: usize) -> Self {
        Self { bytes_left: Some(bytes), element_bytes: ELEMENT_BYTES }
    }

    /// Returns a budget of `bytes` without a limit on the number of elements.
    pub const fn of_reply(bytes: usize) -> Self {
        Self { bytes_left: Some(bytes), element_bytes: 0 }
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        self.bytes_left.is_none()
    }

    #[inline]
    pub(crate) fn charge(&mut self, bytes: usize) -> Result<(), DecodeError> {
        self.bytes_left = self.bytes_left.and_then(|left| left.checked_sub(bytes));
        if self.is_exceeded() { Err(Cause::TooLarge.into()) } else { Ok(()) }
    }

    /// Charges the elements of a list that stands for a struct.
    pub(crate) fn charge_elements(&mut self, count: usize) -> Result<(), DecodeError> {
        self.charge(count.saturating_mul(self.element_bytes))
    }

    /// Charges an element of a list whose type may own an allocation, and that was read from `encoded`. A number or a bool counts only
    /// with its size, also in serde's buffer.
    #[inline]
    pub(crate) fn charge_owning(&mut self, memory_bytes: usize, encoded: &[u8]) -> Result<(), DecodeError> {
        match encoded {
            [..=m::FIXINT_MAX | m::FALSE | m::TRUE | m::F32..=m::I64 | m::NEGATIVE_FIXINT.., ..] => {
                self.charge_element(memory_bytes.max(BOXED_NUMBER_BYTES), encoded.len(), false)
            }
            _ => self.charge_element(memory_bytes, encoded.len(), true),
        }
    }

    /// Charges an element that takes `memory_bytes`, and was read from `encoded_bytes`.
    #[inline]
    pub(crate) fn charge_element(
        &mut self,
        memory_bytes: usize,
        encoded_bytes: usize,
        may_allocate: bool,
    ) -> Result<(), DecodeError> {
        let excess = memory_bytes.saturating_sub(encoded_bytes.saturating_mul(EXPANSION_FREE));
        self.charge(if may_allocate { excess.max(self.element_bytes) } else { excess })
    }
}
