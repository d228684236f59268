//! A list of one kind of number, or of *rows* of equally many such numbers. Its elements have no markers.
//!
//! ```text
//! c7 | class and width | numbers in a row, if it has rows | head of a list | numbers, little-endian
//! ```
//!
//! To every reader, a packed list is the same as the plain list of its elements. So a reader cannot tell which width the sender has chosen.
use crate::reader::Head;

/// What the elements of a packed list are. The low byte has the class of the numbers in its high four bits, and their width in bytes in
/// the low four. The high byte has the number of columns, or 0 if each element is one number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Kind(pub(crate) u16);

impl Kind {
    const SIGNED: u16 = 0x10;
    const FLOAT: u16 = 0x20;
    /// A flag in the byte that gives a packed list's numeric type. It says that each element is a tuple of numbers, and that a byte with
    /// the tuple's length follows.
    const ROWS: u8 = 0x40;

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

    /// Reads the element type of a packed list of numbers from the front of `rest`. An integer may have any width from 1 to 8 bytes.
    #[inline]
    pub(crate) fn read(rest: &mut &[u8]) -> Option<Self> {
        let &byte = rest.split_off_first()?;
        let number = Some(Self(u16::from(byte & !Self::ROWS)))
            .filter(|kind| matches!(kind.0 & !Self::SIGNED, 1..=8) || matches!(*kind, Self::F32 | Self::F64))?;
        if byte & Self::ROWS == 0 { Some(number) } else { number.in_rows(*rest.split_off_first()?) }
    }

    /// Returns the byte that encodes this element type in a message: the numbers' class and width, and a flag if the elements are tuples.
    #[inline]
    pub(crate) fn to_byte(self) -> u8 {
        self.0 as u8 | if self.columns() > 0 { Self::ROWS } else { 0 }
    }

    /// Returns the element type for tuples of `columns` numbers of this type, as `[f32; 3]` is for `f32`. Returns `None` for fewer than 2
    /// columns, or if this is a tuple type already.
    #[inline]
    pub(crate) fn in_rows(self, columns: u8) -> Option<Self> {
        (columns >= 2 && self.columns() == 0).then_some(Self(self.0 | u16::from(columns) << 8))
    }

    #[inline]
    pub(crate) fn columns(self) -> usize {
        usize::from(self.0 >> 8)
    }

    /// Returns the type of a single number: `f32` both for elements of `f32` and for elements of `[f32; 3]`.
    #[inline]
    pub(crate) fn number(self) -> Self {
        Self(self.0 & 0xff)
    }

    /// Returns the length of an element.
    #[inline]
    pub(crate) fn stride(self) -> usize {
        self.width() * self.columns().max(1)
    }

    /// Returns the size in bytes of a single number, also if each element is a tuple of several.
    #[inline]
    pub(crate) fn width(self) -> usize {
        usize::from(self.0 & 0x0f)
    }

    #[inline]
    pub(crate) fn with_width(self, width: usize) -> Self {
        Self(self.0 & !0x0f | width as u16)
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

/// The elements of a packed list: little-endian numbers of one type, without a type byte each. `bytes` has a whole number of elements.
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
        if self.kind == Kind::U8 { self.bytes.len() } else { self.bytes.len() / self.kind.stride() }
    }

    /// Returns the bits of the first number in this list. A signed integer is sign-extended to 64 bits.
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

    /// Returns the numbers of the first element, if the list's elements are tuples of numbers.
    #[inline]
    pub(crate) fn first_row(self) -> Option<Self> {
        let bytes = self.bytes.get(..self.kind.stride()).filter(|_| self.kind.columns() > 0)?;
        Some(Self { kind: self.kind.number(), bytes })
    }

    /// Decodes the list's first element, to the same [`Head`] that reading it from an ordinary, unpacked list of numbers would give.
    #[inline]
    pub(crate) fn first(self) -> Head<'de> {
        if let Some(row) = self.first_row() {
            return Head::Packed(row);
        }
        let bits = self.first_bits();
        match self.kind {
            Kind::F32 => Head::F32(f32::from_bits(bits as u32)),
            Kind::F64 => Head::F64(f64::from_bits(bits)),
            kind if kind.is_signed() && bits.cast_signed() < 0 => Head::Int(bits.cast_signed()),
            _ => Head::Uint(bits),
        }
    }

    /// Returns how many bytes the list's first number would take in MessagePack's ordinary encoding, including its type byte.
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

    /// Returns one list for each element: the elements from that one to the end.
    #[inline]
    pub(crate) fn tails(self) -> impl Iterator<Item = Self> {
        (0..self.len()).map(move |index| Self { bytes: &self.bytes[index * self.kind.stride()..], ..self })
    }
}
