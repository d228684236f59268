//! The label of an edge in the radix tree: a byte string that is stored inline if it is short.

use std::sync::Arc;

/// Length in bytes up to which a label is stored inside its node. Copying such a node allocates nothing for the label.
pub(super) const INLINE_BYTES_MAX: usize = 22;

/// Short byte string that is cheap to copy.
#[derive(Clone)]
pub(super) enum Label {
    Inline { length: u8, bytes: [u8; INLINE_BYTES_MAX] },
    Shared(Arc<[u8]>),
}

impl Label {
    pub(super) fn new(from: &[u8]) -> Self {
        if from.len() > INLINE_BYTES_MAX {
            return Label::Shared(from.into());
        }
        let mut bytes = [0; INLINE_BYTES_MAX];
        bytes[..from.len()].copy_from_slice(from);
        Label::Inline { length: from.len() as u8, bytes }
    }

    /// Returns the rest of a key that begins with this label.
    #[inline]
    pub(super) fn strip_from<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        match (self.bytes(), key) {
            // Most inner labels have one byte, and a comparison of unknown length is a function call.
            ([only], [first, rest @ ..]) => (only == first).then_some(rest),
            (label, _) => key.strip_prefix(label),
        }
    }

    #[inline]
    pub(super) fn bytes(&self) -> &[u8] {
        match self {
            Label::Inline { length, bytes } => &bytes[..usize::from(*length)],
            Label::Shared(bytes) => bytes,
        }
    }
}

/// Length of the common prefix of two strings.
#[inline]
pub(crate) fn shared_prefix(left: &[u8], right: &[u8]) -> usize {
    let mut shared = 0;
    for (left, right) in left.as_chunks().0.iter().zip(right.as_chunks().0) {
        match u64::from_le_bytes(*left) ^ u64::from_le_bytes(*right) {
            0 => shared += size_of::<u64>(),
            different_bits => return shared + (different_bits.trailing_zeros() / u8::BITS) as usize,
        }
    }
    shared + left[shared..].iter().zip(&right[shared..]).take_while(|(left, right)| left == right).count()
}
