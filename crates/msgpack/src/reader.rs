//! Reads scalars and lengths from bytes: the decoder rules below serde's level.

use crate::error::{DecodeError, Kind};
use crate::marker as m;

type Result<T> = std::result::Result<T, DecodeError>;

/// A cursor in untrusted bytes. As in Go, a failed read reports `Eof` if no byte was left, and `UnexpectedEof` if too few were left.
#[derive(Clone, Debug)]
pub(crate) struct Reader<'de> {
    bytes: &'de [u8],
    at: usize,
}

/// The first bytes with which one kind of value, such as a map, announces lengths of different widths.
#[derive(Clone, Copy)]
struct Family {
    fix: u8,
    len8: u8,
    len16: u8,
    len32: u8,
}

const RAW: Family = Family { fix: m::FIXRAW, len8: m::STR8, len16: m::STR16, len32: m::STR32 };
// Maps have no form with a one-byte length. Go's table has a zero in that place, so Go reads the byte 00 as a map whose length follows in
// one byte.
const MAP: Family = Family { fix: m::FIXMAP, len8: 0, len16: m::MAP16, len32: m::MAP32 };

impl<'de> Reader<'de> {
    #[inline]
    pub(crate) fn new(bytes: &'de [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    #[inline]
    pub(crate) fn at(&self) -> usize {
        self.at
    }

    pub(crate) fn rewind(&mut self, at: usize) {
        self.at = at.min(self.bytes.len());
    }

    #[inline]
    pub(crate) fn rest(&self) -> &'de [u8] {
        &self.bytes[self.at..]
    }

    #[inline]
    pub(crate) fn peek(&self) -> Result<u8> {
        self.bytes.get(self.at).copied().ok_or(DecodeError::Eof)
    }

    #[inline]
    pub(crate) fn byte(&mut self) -> Result<u8> {
        let byte = self.peek()?;
        self.at += 1;
        Ok(byte)
    }

    /// Returns the next `len` bytes. Go reads them from its stream in one call, so no byte at all is `EOF`, and too few are
    /// `unexpected EOF`.
    #[inline]
    pub(crate) fn take(&mut self, len: usize) -> Result<&'de [u8]> {
        let rest = self.rest();
        let Some(taken) = rest.get(..len) else {
            return Err(if rest.is_empty() { DecodeError::Eof } else { DecodeError::UnexpectedEof });
        };
        self.at += len;
        Ok(taken)
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut out = [0; N];
        out.copy_from_slice(self.take(N)?);
        Ok(out)
    }

    #[inline]
    pub(crate) fn u8(&mut self) -> Result<u8> {
        self.byte()
    }

    #[inline]
    pub(crate) fn u16(&mut self) -> Result<u16> {
        self.array().map(u16::from_be_bytes)
    }

    #[inline]
    pub(crate) fn u32(&mut self) -> Result<u32> {
        self.array().map(u32::from_be_bytes)
    }

    #[inline]
    pub(crate) fn u64(&mut self) -> Result<u64> {
        self.array().map(u64::from_be_bytes)
    }

    /// Reads an integer from 0 to 127, if one is next. It fits every integer type.
    #[inline]
    pub(crate) fn fixint(&mut self) -> Option<u8> {
        let byte = self.bytes.get(self.at).copied().filter(|byte| u64::from(*byte) <= m::FIXINT_MAX)?;
        self.at += 1;
        Some(byte)
    }

    /// Reads a bool in its usual form, if one is next.
    #[inline]
    pub(crate) fn true_or_false(&mut self) -> Option<bool> {
        let byte = self.bytes.get(self.at).copied().filter(|byte| matches!(*byte, m::FALSE | m::TRUE))?;
        self.at += 1;
        Some(byte == m::TRUE)
    }

    /// Reads a signed integer of any form that fits `bits`; the unsigned 64 bit form wraps.
    #[inline]
    pub(crate) fn int(&mut self, byte: u8, bits: u32) -> Result<i64> {
        let value = match byte {
            0..=0x7f | 0xe0..=0xff => i64::from(byte as i8),
            m::U8 => self.u8()?.into(),
            m::U16 => self.u16()?.into(),
            m::U32 => self.u32()?.into(),
            m::U64 | m::I64 => self.u64()? as i64,
            m::I8 => (self.u8()? as i8).into(),
            m::I16 => (self.u16()? as i16).into(),
            m::I32 => (self.u32()? as i32).into(),
            _ => return Err(DecodeError::NotNumber(byte)),
        };
        let unused = 64 - bits;
        if (value << unused) >> unused == value { Ok(value) } else { Err(DecodeError::IntOverflow(value)) }
    }

    /// Reads an unsigned integer of any form that fits `bits`.
    #[inline]
    pub(crate) fn uint(&mut self, byte: u8, bits: u32) -> Result<u64> {
        let value = match byte {
            0..=0x7f => byte.into(),
            // Go's error text shows the byte itself, and not the negative number that it encodes.
            0xe0..=0xff => return Err(DecodeError::Negative(byte.into())),
            m::U8 => self.u8()?.into(),
            m::U16 => self.u16()?.into(),
            m::U32 => self.u32()?.into(),
            m::U64 => self.u64()?,
            m::I8 | m::I16 | m::I32 | m::I64 => {
                let value = self.int(byte, 64)?;
                u64::try_from(value).map_err(|_| DecodeError::Negative(value))?
            }
            _ => return Err(DecodeError::NotNumber(byte)),
        };
        let unused = 64 - bits;
        if (value << unused) >> unused == value { Ok(value) } else { Err(DecodeError::UintOverflow(value)) }
    }

    /// Reads a float from a float or an integer.
    pub(crate) fn float(&mut self, byte: u8) -> Result<f64> {
        Ok(match byte {
            m::F32 => f32::from_bits(self.u32()?).into(),
            m::F64 => f64::from_bits(self.u64()?),
            _ => self.int(byte, 64)? as f64,
        })
    }

    #[inline]
    pub(crate) fn bool(&mut self, byte: u8) -> Result<bool> {
        match byte {
            m::FALSE | 0 => Ok(false),
            m::TRUE | 1 => Ok(true),
            _ => Err(DecodeError::NotBool(byte)),
        }
    }

    /// Reads the length of a string or a map whose first byte is `byte`, as Go does. `family` lists the first bytes that this type can
    /// have.
    ///
    /// The bytes that announce an 8, 16 or 32-bit length must match exactly. After those, **any** byte that has the bits of `family.fix`
    /// (`fixstr` or `fixmap`) is accepted. So a negative fixint in place of a string is read as a string of 64 to 95 bytes, and peers see
    /// the same error texts as from Go.
    #[inline]
    fn length(&mut self, byte: u8, family: Family) -> Result<usize> {
        Ok(match byte {
            m::NIL => 0,
            _ if byte == family.len8 => self.u8()?.into(),
            _ if byte == family.len16 => self.u16()?.into(),
            _ if byte == family.len32 => self.u32()? as usize,
            _ if byte & family.fix == family.fix => (byte ^ family.fix).into(),
            _ => return Err(DecodeError::NotLength(byte)),
        })
    }

    /// Reads the bytes of a string whose first byte is `byte`. Nil reads as empty, and MessagePack's `bin` formats are an error.
    #[inline]
    pub(crate) fn raw(&mut self, byte: u8) -> Result<&'de [u8]> {
        let len = self.length(byte, RAW)?;
        if len == 0 { Ok(&[]) } else { self.take(len) }
    }

    /// Reads a string of up to 31 bytes, if one is next and complete.
    #[inline(always)]
    pub(crate) fn short_raw(&mut self) -> Option<&'de [u8]> {
        let (byte, rest) = self.bytes.get(self.at..)?.split_first()?;
        let len = usize::from(byte ^ m::FIXRAW);
        if len > m::FIXRAW_BYTES_MAX {
            return None;
        }
        let raw = rest.get(..len)?;
        self.at += 1 + len;
        Some(raw)
    }

    /// Reads a string with a length of two bytes, if one is next and complete.
    #[inline]
    pub(crate) fn medium_raw(&mut self) -> Option<&'de [u8]> {
        let [m::STR16, high, low, rest @ ..] = self.rest() else { return None };
        let raw = rest.get(..usize::from(u16::from_be_bytes([*high, *low])))?;
        self.at += 3 + raw.len();
        Some(raw)
    }

    /// Reads a byte string whose first byte is `byte`. It may be in one of MessagePack's `str` or `bin` formats.
    pub(crate) fn bytes(&mut self, byte: u8) -> Result<&'de [u8]> {
        let len = match byte {
            m::BIN8 => self.u8()?.into(),
            m::BIN16 => self.u16()?.into(),
            m::BIN32 => self.u32()? as usize,
            _ => return self.raw(byte),
        };
        if len == 0 { Ok(&[]) } else { self.take(len) }
    }

    /// Reads the number of entries of a map with at most 65,535, if its header is next and complete.
    #[inline]
    pub(crate) fn short_map(&mut self) -> Option<u16> {
        let (len, header_bytes) = match *self.rest() {
            [byte @ 0x80..=0x8f, ..] => ((byte ^ m::FIXMAP).into(), 1),
            [m::MAP16, high, low, ..] => (u16::from_be_bytes([high, low]), 3),
            _ => return None,
        };
        self.at += header_bytes;
        Some(len)
    }

    /// Reads the number of a map's entries.
    #[inline]
    pub(crate) fn map_len(&mut self, byte: u8) -> Result<u64> {
        Ok(self.length(byte, MAP)? as u64)
    }

    /// Reads the number of a list's elements; `byte` is known to begin a list.
    #[inline]
    pub(crate) fn list_len(&mut self, byte: u8) -> Result<u64> {
        Ok(match byte {
            m::LIST16 => self.u16()?.into(),
            m::LIST32 => self.u32()?.into(),
            _ => (byte ^ m::FIXLIST).into(),
        })
    }

    /// Returns true if `byte` begins a timestamp: the extension -1, with 4, 8 or 12 bytes.
    pub(crate) fn is_timestamp(&self, byte: u8) -> bool {
        const FIXEXT4: u8 = m::FIXEXT1 + 2;
        const FIXEXT8: u8 = m::FIXEXT1 + 3;
        matches!((byte, self.rest()), (FIXEXT4 | FIXEXT8, [0xff, ..]) | (m::EXT8, [12, 0xff, ..]))
    }

    /// Reads tag and bytes of an extension; `byte` is known to begin one.
    pub(crate) fn ext(&mut self, byte: u8) -> Result<(u8, &'de [u8])> {
        let len = match byte {
            m::EXT8 => self.u8()?.into(),
            m::EXT16 => self.u16()?.into(),
            m::EXT32 => self.u32()? as usize,
            _ => 1 << (byte - m::FIXEXT1),
        };
        let tag = self.byte()?;
        Ok((tag, if len == 0 { &[] } else { self.take(len)? }))
    }
}

/// Converts a float that must fit 32 bits. Infinities do.
pub(crate) fn narrow(value: f64) -> Result<f32> {
    if value.is_finite() && value.abs() > f64::from(f32::MAX) {
        return Err(DecodeError::FloatOverflow(value.abs()));
    }
    Ok(value as f32)
}

/// Returns the kind that `byte` announces, or `None` for the one byte that begins no value.
#[inline]
pub(crate) fn kind(byte: u8) -> Option<Kind> {
    Some(match byte {
        0..=0x7f | 0xe0..=0xff | m::I8..=m::I64 => Kind::Int,
        0x80..=0x8f | m::MAP16 | m::MAP32 => Kind::Map,
        0x90..=0x9f | m::LIST16 | m::LIST32 => Kind::List,
        0xa0..=0xbf | m::STR8..=m::STR32 => Kind::Raw,
        m::NIL => Kind::Nil,
        0xc1 => return None,
        m::FALSE | m::TRUE => Kind::Bool,
        m::BIN8..=m::BIN32 => Kind::Bin,
        m::EXT8..=m::EXT32 | m::FIXEXT1..=m::FIXEXT16 => Kind::Ext,
        m::F32 | m::F64 => Kind::Float,
        m::U8..=m::U64 => Kind::Uint,
    })
}
