//! The limit on the memory of a decoded value.
//!
//! A decoded element may always take 16 times its encoded size. The budget limits the memory beyond that: the many small allocations of a
//! request, and elements of one byte that become large values, as `None` does in a list of large options.
use proconsul_msgpack::EXPANSION_FREE;

use crate::{DecodeError, error::Cause, marker as m, packed::Packed};

/// The minimum that is charged for an element of a request that may own an allocation. It stands for the element's slot, its container's
/// spare capacity, and its allocation.
pub const ELEMENT_BYTES: usize = 128;

/// The minimum memory that is assumed for a number in a type that may own an allocation, such as serde's buffer or a `Box`.
const BOXED_NUMBER_BYTES: usize = 32;

/// A budget is this many times the limit on the size of a message.
const BUDGET_PER_MESSAGE: usize = 4;

/// The memory that a value may take beyond 16 times its encoded size.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    bytes_left: usize,
    is_exceeded: bool,
    element_bytes: usize,
    /// The number of bytes by which the message could grow within its size limit. Until this is used up, a packed list is charged as if it
    /// had the length of a plain list. So packing never makes a value exceed its budget, and never lets the largest message take more
    /// memory.
    growth_left: usize,
}

impl Budget {
    /// Returns a budget of `bytes` in which each entry of a map, and each element of a list that may own an allocation, counts at least
    /// [`ELEMENT_BYTES`].
    pub const fn of_request(bytes: usize) -> Self {
        Self { element_bytes: ELEMENT_BYTES, ..Self::of_reply(bytes) }
    }

    /// Returns a budget of `bytes` without a limit on the number of elements.
    pub const fn of_reply(bytes: usize) -> Self {
        Self { bytes_left: bytes, is_exceeded: false, element_bytes: 0, growth_left: bytes / BUDGET_PER_MESSAGE }
    }

    /// Returns the budget for a value of this encoded size.
    #[inline]
    pub(crate) fn for_value(self, bytes: usize) -> Self {
        Self { growth_left: self.growth_left.saturating_sub(bytes), ..self }
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        self.is_exceeded
    }

    #[inline]
    pub(crate) fn charge(&mut self, bytes: usize) -> Result<(), DecodeError> {
        let Some(left) = self.bytes_left.checked_sub(bytes) else {
            (self.bytes_left, self.is_exceeded) = (0, true);
            return Err(Cause::TooLarge.into());
        };
        self.bytes_left = left;
        Ok(())
    }

    /// Charges the elements of a list that stands for a struct.
    pub(crate) fn charge_elements(&mut self, count: usize) -> Result<(), DecodeError> {
        self.charge(count.saturating_mul(self.element_bytes))
    }

    /// Charges an element of a list whose type may own an allocation, and which was read from `encoded`. A number or a bool allocates
    /// nothing, even in serde's buffer, so it is not charged the minimum of [`ELEMENT_BYTES`].
    #[inline]
    pub(crate) fn charge_owning(&mut self, memory_bytes: usize, encoded: &[u8]) -> Result<(), DecodeError> {
        match encoded {
            // An encoding of this length cannot be a number of up to 64 bits.
            _ if encoded.len() > 1 + size_of::<u64>() => self.charge_element(memory_bytes, encoded.len(), true),
            [..=m::FIXINT_MAX | m::FALSE | m::TRUE | m::F32..=m::I64 | m::NEGATIVE_FIXINT.., ..] => {
                self.charge_element(memory_bytes.max(BOXED_NUMBER_BYTES), encoded.len(), false)
            }
            _ => self.charge_element(memory_bytes, encoded.len(), true),
        }
    }

    /// Charges the first element of a packed list, as [`charge_owning`](Self::charge_owning) charges a number or a list.
    #[inline]
    pub(crate) fn charge_packed(
        &mut self,
        memory_bytes: usize,
        is_owning: bool,
        list: Packed<'_>,
    ) -> Result<(), DecodeError> {
        if list.kind.columns() > 0 {
            return self.charge_element(memory_bytes, list.kind.stride(), is_owning);
        }
        let width = list.kind.width();
        let growth = list.first_plain_bytes().saturating_sub(width).min(self.growth_left);
        self.growth_left -= growth;
        self.charge_element(memory_bytes.max(if is_owning { BOXED_NUMBER_BYTES } else { 0 }), width + growth, false)
    }

    /// Charges a mark, for which serde's buffer allocates.
    pub(crate) fn charge_mark(&mut self) -> Result<(), DecodeError> {
        self.charge_element(BOXED_NUMBER_BYTES, 1, false)
    }

    /// Charges an element that takes `memory_bytes`, and was read from `encoded_bytes`.
    #[inline]
    pub(crate) fn charge_element(
        &mut self,
        memory_bytes: usize,
        encoded_bytes: usize,
        may_allocate: bool,
    ) -> Result<(), DecodeError> {
        let is_free = encoded_bytes > memory_bytes / EXPANSION_FREE;
        let excess = if is_free { 0 } else { memory_bytes - encoded_bytes * EXPANSION_FREE };
        self.charge(if may_allocate { excess.max(self.element_bytes) } else { excess })
    }
}
