//! A list of one kind of number, whose elements have no markers.
//!
//! ```text
//! c7 | class and width | head of a list | elements, little-endian
//! ```
//!
//! It means the same as the plain list of its elements. So a reader cannot tell which width the sender has chosen.
use crate::reader::Head;

/// The class of a packed list's numbers in the high four bits, and their width in bytes in the low four.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Kind(u8);

impl Kind {
    const SIGNED: u8 = 0x10;
    const FLOAT: u8 = 0x20;

    pub(crate) const U8: Self = Self(1);
    pub(crate) const U16: Self = Self(2);
    pub(crate) const U32: Self = Self(4);
    pub(crate) const U64: Self = Self(8);
    pub(crate) const I8: Self = Self(Self::SIGNED | 1);
    pub(crate) const I16: Self = Self(Self::SIGNED | 2);
    pub(crate) const I32: Self = Self(Self::SIGNED | 4);
    pub(crate) const I64: Self = Self(Self::SIGNED | 8);
    pub(crate) const F32: Self = Self(Self::FLOAT | 4);
    pub(crate) const F64: Self = Self(Self::FLOAT | 8);

    /// An integer may have any width from 1 to 8.
    #[inline]
    pub(crate) fn from_byte(byte: u8) -> Option<Self> {
        let kind = Self(byte);
        (matches!(byte & !Self::SIGNED, 1..=8) || matches!(kind, Self::F32 | Self::F64)).then_some(kind)
    }

    #[inline]
    pub(crate) fn to_byte(self) -> u8 {
        self.0
    }

    #[inline]
    pub(crate) fn width(self) -> usize {
        usize::from(self.0 & 0x0f)
    }

    #[inline]
    pub(crate) fn with_width(self, width: usize) -> Self {
        Self(self.0 & 0xf0 | width as u8)
    }

    #[inline]
    pub(crate) fn is_signed(self) -> bool {
        self.0 & Self::SIGNED != 0
    }

    #[inline]
    pub(crate) fn is_float(self) -> bool {
        self.0 & Self::FLOAT != 0
    }
}

/// The elements of a packed list. The length of `bytes` is a multiple of the width.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Packed<'de> {
    pub(crate) kind: Kind,
    pub(crate) bytes: &'de [u8],
}

impl<'de> Packed<'de> {
    /// Returns a byte string as a list of numbers.
    #[inline]
    pub(crate) fn of_bytes(bytes: &'de [u8]) -> Self {
        Self { kind: Kind::U8, bytes }
    }

    #[inline]
    pub(crate) fn len(self) -> usize {
        if self.kind == Kind::U8 { self.bytes.len() } else { self.bytes.len() / self.kind.width() }
    }

    /// Returns the bits of the first element. A signed one is extended to 64 bits.
    #[inline]
    pub(crate) fn first_bits(self) -> u64 {
        let window = match self.bytes.first_chunk() {
            Some(window) => u64::from_le_bytes(*window),
            None => self.bytes.iter().rev().fold(0, |bits, byte| bits << 8 | u64::from(*byte)),
        };
        let unused = 64 - 8 * self.kind.width();
        let high = window << unused;
        if self.kind.is_signed() { (high.cast_signed() >> unused).cast_unsigned() } else { high >> unused }
    }

    /// Returns the head that the first element has in a plain list.
    #[inline]
    pub(crate) fn first(self) -> Head<'static> {
        let bits = self.first_bits();
        match self.kind {
            Kind::F32 => Head::F32(f32::from_bits(bits as u32)),
            Kind::F64 => Head::F64(f64::from_bits(bits)),
            kind if kind.is_signed() && bits.cast_signed() < 0 => Head::Int(bits.cast_signed()),
            _ => Head::Uint(bits),
        }
    }

    /// Returns the length that the first element has in a plain list.
    #[inline]
    pub(crate) fn first_plain_bytes(self) -> usize {
        if self.kind.is_float() {
            return 1 + self.kind.width();
        }
        let bits = self.first_bits();
        // A negative number needs the bits of its complement, and one for the sign.
        let is_negative = self.kind.is_signed() && bits.cast_signed() < 0;
        let (size, fixed_max) = if is_negative { (!bits << 1, 0x3f) } else { (bits, 0x7f) };
        let above = |max: u64| usize::from(size > max);
        1 + above(fixed_max) + above(0xff) + 2 * above(0xffff) + 4 * above(0xffff_ffff)
    }

    /// Returns the list from each of its elements on.
    #[inline]
    pub(crate) fn tails(self) -> impl Iterator<Item = Self> {
        (0..self.len()).map(move |index| Self { bytes: &self.bytes[index * self.kind.width()..], ..self })
    }
}
