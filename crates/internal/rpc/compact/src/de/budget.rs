//! The limit on the memory of a decoded value.
//!
//! A decoded element may always take 16 times its encoded size. The budget limits the memory beyond that: the many small allocations of a
//! request, and elements of one byte that become large values, as `None` does in a list of large options.
use proconsul_msgpack::EXPANSION_FREE;

use crate::{DecodeError, error::Cause, marker as m, packed::Packed};

/// The minimum number of bytes that counts towards a request's memory limit for each element that may own a heap allocation.
///
/// It covers the element's space in its `Vec` or map, that container's spare capacity, and the allocation.
pub const ELEMENT_BYTES: usize = 128;

/// The minimum memory that is assumed for a number that is decoded into a type with a destructor, such as `Box<u8>` or the enum in which
/// serde buffers the input of an untagged enum.
const BOXED_NUMBER_BYTES: usize = 32;

/// The ratio between the memory limit for decoding a message and the limit on the message's encoded size.
const BUDGET_PER_MESSAGE: usize = 4;

/// For each byte, whether it begins a bool or a number of up to 64 bits. One load from this table is cheaper than testing four ranges.
static BEGINS_SCALAR: [bool; 256] = {
    let (mut table, mut byte) = ([false; 256], 0);
    while byte < table.len() {
        table[byte] =
            matches!(byte as u8, 0..=m::FIXINT_MAX | m::FALSE | m::TRUE | m::F32..=m::I64 | m::NEGATIVE_FIXINT..);
        byte += 1;
    }
    table
};

/// The memory that a value may take beyond 16 times its encoded size.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    bytes_left: usize,
    is_exceeded: bool,
    element_bytes: usize,
    /// The number of bytes by which the message could grow within its size limit.
    ///
    /// A packed list (numbers without a type byte each) is shorter than an ordinary list, and shorter input is allowed less memory. Until
    /// these bytes are used up, each packed number counts with its unpacked length. So packing never makes a value exceed its memory limit,
    /// and never lets the largest message take more memory.
    growth_left: usize,
}

impl Budget {
    /// Returns a limit of `bytes` on the memory for decoding a request.
    ///
    /// Each map entry, and each list element that may own an allocation, uses up at least [`ELEMENT_BYTES`] of the limit, which also bounds
    /// their number.
    pub const fn of_request(bytes: usize) -> Self {
        Self { element_bytes: ELEMENT_BYTES, ..Self::of_reply(bytes) }
    }

    /// Returns a limit of `bytes` on the memory for decoding a reply. Unlike for a request, elements have no minimum cost.
    pub const fn of_reply(bytes: usize) -> Self {
        Self { bytes_left: bytes, is_exceeded: false, element_bytes: 0, growth_left: bytes / BUDGET_PER_MESSAGE }
    }

    /// Returns this memory limit, prepared for a value of `bytes` encoded bytes: those bytes are subtracted from the room that the message
    /// has left below its size limit.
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

    /// Deducts the minimum cost of `count` elements from the memory limit, for a struct that was sent as a list of its field values.
    pub(crate) fn charge_elements(&mut self, count: usize) -> Result<(), DecodeError> {
        self.charge(count.saturating_mul(self.element_bytes))
    }

    /// Deducts from the memory limit the cost of one list element that was read from `encoded` into a type with a destructor.
    ///
    /// A number or a bool is assumed to need no allocation of its own, so it is exempt from the minimum cost of [`ELEMENT_BYTES`].
    #[inline]
    pub(crate) fn charge_owning(&mut self, memory_bytes: usize, encoded: &[u8]) -> Result<(), DecodeError> {
        match encoded {
            // A number of up to 64 bits takes at most 9 bytes. So a longer element gets the minimum cost without a look at its type.
            _ if encoded.len() > 1 + size_of::<u64>() => self.charge_element(memory_bytes, encoded.len(), true),
            [first, ..] if BEGINS_SCALAR[usize::from(*first)] => {
                self.charge_element(memory_bytes.max(BOXED_NUMBER_BYTES), encoded.len(), false)
            }
            _ => self.charge_element(memory_bytes, encoded.len(), true),
        }
    }

    /// Deducts from the memory limit the cost of the first element of `list`, whose numbers are stored without a type byte each.
    ///
    /// The cost follows the rules of [`charge_owning`](Self::charge_owning) for an element of an ordinary list.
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

    /// Deducts from the memory limit the cost of the `Some` in a value such as `Some(None)`. serde allocates a `Box` for it when it buffers
    /// input, as for an untagged enum.
    pub(crate) fn charge_mark(&mut self) -> Result<(), DecodeError> {
        self.charge_element(BOXED_NUMBER_BYTES, 1, false)
    }

    /// Deducts one element from the memory limit: the amount by which `memory_bytes` exceeds 16 times `encoded_bytes`.
    ///
    /// If the element `may_allocate`, the cost is at least the limit's minimum for each element.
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
