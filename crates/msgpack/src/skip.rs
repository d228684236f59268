//! Skips values without decoding them, for unknown fields and [`crate::Scanner`].

use crate::error::DecodeError;
use crate::marker as m;
use crate::reader::Reader;

/// The most unfinished containers that may surround a value while it is skipped.
///
/// A container that is the last element of its parent does not count, so a chain of single elements may have any depth.
pub const SKIP_DEPTH_MAX: usize = 10_000;

/// Number of nested lists and maps that are tracked without allocating while a value is skipped. Deeper nesting is tracked on the heap.
const INLINE_LEVELS: usize = 8;

/// Content that follows a descriptor byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Token {
    /// This many bytes follow, all content.
    Content(u8),
    /// A tag and this many bytes follow.
    Ext(u8),
    /// A length of this many bytes follows, then `extra` bytes, then that much content.
    Length { width: u8, extra: u8 },
    /// This many elements follow.
    List(u8),
    /// This many keys and values follow.
    Map(u8),
    /// A length of this many bytes follows, then that many elements.
    ListLength(u8),
    /// A length of this many bytes follows, then that many keys and values.
    MapLength(u8),
    /// No value begins with this byte.
    Invalid,
}

/// Classifies the first byte of a MessagePack value: returns which bytes or elements follow it as part of that value.
#[inline]
pub(crate) const fn token(byte: u8) -> Token {
    match byte {
        0..=0x7f | 0xe0..=0xff | m::NIL | m::FALSE | m::TRUE => Token::Content(0),
        0x80..=0x8f => Token::Map(byte ^ m::FIXMAP),
        0x90..=0x9f => Token::List(byte ^ m::FIXLIST),
        0xa0..=0xbf => Token::Content(byte ^ m::FIXRAW),
        m::U8 | m::I8 => Token::Content(1),
        m::U16 | m::I16 => Token::Content(2),
        m::U32 | m::I32 | m::F32 => Token::Content(4),
        m::U64 | m::I64 | m::F64 => Token::Content(8),
        m::FIXEXT1..=m::FIXEXT16 => Token::Ext(1 << (byte - m::FIXEXT1)),
        m::BIN8 | m::STR8 => Token::Length { width: 1, extra: 0 },
        m::BIN16 | m::STR16 => Token::Length { width: 2, extra: 0 },
        m::BIN32 | m::STR32 => Token::Length { width: 4, extra: 0 },
        m::EXT8 => Token::Length { width: 1, extra: 1 },
        m::EXT16 => Token::Length { width: 2, extra: 1 },
        m::EXT32 => Token::Length { width: 4, extra: 1 },
        m::LIST16 => Token::ListLength(2),
        m::LIST32 => Token::ListLength(4),
        m::MAP16 => Token::MapLength(2),
        m::MAP32 => Token::MapLength(4),
        0xc1 => Token::Invalid,
    }
}

/// Size of a value by its first byte, that byte included; zero if the size does not follow from it.
pub(crate) const SIZES: [u8; 256] = {
    let mut sizes = [0; 256];
    let mut byte = 0;
    while byte < 256 {
        if let Token::Content(len) = token(byte as u8) {
            sizes[byte] = len + 1;
        }
        byte += 1;
    }
    sizes
};

/// Classifies the first byte of a map key that must be a string: returns which bytes follow it, or `None` if it does not start a string.
///
/// As in Go's decoder, `0xe0` to `0xff` start a string of 64 to 95 bytes (see `Reader::length`).
#[inline]
pub(crate) fn key_token(byte: u8) -> Option<Token> {
    match byte {
        0xa0..=0xbf | m::NIL | m::STR8..=m::STR32 => Some(token(byte)),
        0xe0..=0xff => Some(Token::Content(byte ^ m::FIXRAW)),
        _ => None,
    }
}

/// Remaining parts of one container. Maps count keys and values. The top bit marks a map: its next part is a key if the number
/// left is even.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Level(u64);

const MAP_BIT: u64 = 1 << 63;

impl Level {
    fn left(self) -> u64 {
        self.0 & !MAP_BIT
    }
}

/// The stack of unfinished containers around the next value. A *part* is an element of a list, or a key or a value of a map.
#[derive(Clone, Debug)]
pub(crate) struct Open {
    top: Level,
    depth: usize,
    inline: [Level; INLINE_LEVELS],
    heap: Vec<Level>,
}

impl Open {
    /// Creates the state for skipping exactly one value.
    pub(crate) fn one() -> Self {
        Self::list(1)
    }

    /// Creates the state for skipping `count` consecutive values, such as the elements of a list.
    pub(crate) fn list(count: u64) -> Self {
        Self { top: Level(count), depth: 0, inline: [Level(0); INLINE_LEVELS], heap: Vec::new() }
    }

    /// Creates the state for skipping the rest of a map. `parts` counts its remaining keys plus values, so a key comes first if it is even.
    pub(crate) fn map(parts: u64) -> Self {
        Self { top: Level(parts | MAP_BIT), ..Self::list(0) }
    }

    /// Returns true if the next part is a key. Meaningless when all is done.
    #[inline]
    pub(crate) fn key_is_due(&self) -> bool {
        self.top.0 & (MAP_BIT | 1) == MAP_BIT
    }

    #[inline]
    pub(crate) fn is_done(&self) -> bool {
        self.depth == 0 && self.top.left() == 0
    }

    /// Counts one element, key or value of the innermost list or map as started. Containers that have nothing more to start are popped off
    /// the stack of open containers at once.
    #[inline]
    pub(crate) fn begin_part(&mut self) {
        self.begin_parts(1);
    }

    /// Returns how many elements, or keys plus values, of the innermost list or map have not been started yet.
    #[inline]
    pub(crate) fn parts_left(&self) -> u64 {
        self.top.left()
    }

    /// Counts `count` elements, keys or values of the innermost list or map as started, and pops exhausted containers. `count` must not
    /// exceed [`parts_left`](Self::parts_left).
    #[inline]
    pub(crate) fn begin_parts(&mut self, count: u64) {
        self.top.0 -= count;
        if self.top.left() == 0 {
            self.close();
        }
    }

    fn close(&mut self) {
        while self.top.left() == 0 && self.depth > 0 {
            self.depth -= 1;
            self.top = match self.inline.get(self.depth) {
                Some(level) => *level,
                None => self.heap.pop().unwrap_or(Level(0)),
            };
        }
    }

    #[inline]
    pub(crate) fn open_list(&mut self, count: u64) -> Result<(), DecodeError> {
        self.open(Level(count))
    }

    #[inline]
    pub(crate) fn open_map(&mut self, count: u64) -> Result<(), DecodeError> {
        self.open(Level((count * 2) | MAP_BIT))
    }

    fn open(&mut self, level: Level) -> Result<(), DecodeError> {
        if level.left() == 0 {
            return Ok(());
        }
        if self.top.left() > 0 {
            match self.inline.get_mut(self.depth) {
                Some(slot) => *slot = self.top,
                None if self.depth < SKIP_DEPTH_MAX => self.heap.push(self.top),
                None => return Err(DecodeError::TooDeep),
            }
            self.depth += 1;
        }
        self.top = level;
        Ok(())
    }
}

impl<'de> Reader<'de> {
    /// Skips one value and returns its bytes.
    pub(crate) fn skipped(&mut self) -> Result<&'de [u8], DecodeError> {
        let (from, start) = (self.rest(), self.at());
        self.skip_value()?;
        Ok(&from[..self.at() - start])
    }

    /// Skips one value as Go skips an unknown field: any value, but keys of maps must be strings.
    pub(crate) fn skip_value(&mut self) -> Result<(), DecodeError> {
        // Fast path: most fields that a decoder skips are numbers or short strings, whose size follows from their first byte.
        if let Token::Content(len) = token(self.peek()?) {
            self.byte()?;
            return self.pass(len.into());
        }
        self.skip_open(Open::one())
    }

    /// Skips one value, whose maps may have keys of any type.
    pub(crate) fn skip_with_any_keys(&mut self) -> Result<(), DecodeError> {
        self.skip_parts::<false>(Open::one())
    }

    /// Skips the remaining elements, keys and values of the unfinished lists and maps in `open`. Map keys must be strings.
    pub(crate) fn skip_open(&mut self, open: Open) -> Result<(), DecodeError> {
        self.skip_parts::<true>(open)
    }

    fn skip_parts<const STRING_KEYS: bool>(&mut self, mut open: Open) -> Result<(), DecodeError> {
        while !open.is_done() {
            let byte = self.byte()?;
            let token = if STRING_KEYS && open.key_is_due() {
                key_token(byte).ok_or(DecodeError::NotLength(byte))?
            } else {
                token(byte)
            };
            open.begin_part();
            match token {
                Token::Content(len) => self.pass(len.into())?,
                Token::Ext(len) => {
                    self.pass(1)?;
                    self.pass(len.into())?;
                }
                Token::Length { width, extra } => {
                    let len = self.wide(width)?;
                    self.pass(extra.into())?;
                    self.pass(len)?;
                }
                Token::List(count) => open.open_list(count.into())?,
                Token::Map(count) => open.open_map(count.into())?,
                Token::ListLength(width) => open.open_list(self.wide(width)? as u64)?,
                Token::MapLength(width) => open.open_map(self.wide(width)? as u64)?,
                Token::Invalid => return Err(DecodeError::NoValue(byte)),
            }
        }
        Ok(())
    }

    fn pass(&mut self, len: usize) -> Result<(), DecodeError> {
        if len > 0 {
            self.take(len)?;
        }
        Ok(())
    }

    fn wide(&mut self, width: u8) -> Result<usize, DecodeError> {
        Ok(match width {
            1 => self.u8()?.into(),
            2 => self.u16()?.into(),
            _ => self.u32()? as usize,
        })
    }
}
