//! Finds the end of a value while its bytes arrive.

use crate::error::DecodeError;
use crate::marker::{FIXLIST, FIXMAP, FIXRAW, FIXRAW_BYTES_MAX, LIST16, MAP16, STR16};
use crate::skip::{Open, SIZES, SKIP_DEPTH_MAX, Token, key_token, token};

/// Result of scanning a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scan {
    /// The value ends after the first `used` bytes of this chunk. The scanner is ready for the next value.
    Complete {
        /// Bytes of this chunk that belong to the value.
        used: usize,
    },
    /// All of this chunk belongs to the value, and more bytes will follow.
    More,
}

/// Finds the end of a value that comes in chunks of any size, without keeping its bytes.
///
/// It consumes the same bytes as Go's decoder does when it skips a value, with one leniency: a map's key may be of any type,
/// because a list or a map of numbers may be read from it. Lengths are counted down, never allocated. Nesting is unlimited, but
/// at most [`crate::SKIP_DEPTH_MAX`] containers may have parts left.
///
/// If the bytes do not match the wanted type, Go's decoder may consume another number of bytes than the scanner does, for example for a
/// negative integer in place of a string. So if decoding a scanned value gives an error for which [`DecodeError::is_incomplete`] holds,
/// wait for more bytes and decode again.
///
/// ```
/// use proconsul_msgpack::{Scan, Scanner};
/// let mut scanner = Scanner::new();
/// assert_eq!(scanner.feed(&[0x92, 0x01])?, Scan::More);
/// assert_eq!(scanner.feed(&[0xa1, b'x', 0x80])?, Scan::Complete { used: 2 });
/// # Ok::<(), proconsul_msgpack::DecodeError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Scanner {
    open: Open,
    /// Content bytes that are still to be skipped.
    pass: u64,
    /// A length whose bytes are incomplete.
    length: Option<Length>,
    /// True once the value's first byte has come.
    begun: bool,
    /// If true, a map key whose first byte is `0xe0` to `0xff` is an integer from -32 to -1, as the MessagePack specification says. If
    /// false, it starts a string, as in Go's decoder.
    is_standard: bool,
}

/// The multi-byte length prefix of a string, extension, list or map, of which only some bytes have arrived so far.
#[derive(Clone, Copy, Debug)]
struct Length {
    token: Token,
    bytes_left: u8,
    value: u64,
}

impl Default for Scanner {
    fn default() -> Self {
        Self::new()
    }
}

impl Scanner {
    /// Creates a scanner, ready for the first byte of a value.
    pub fn new() -> Self {
        Self { open: Open::one(), pass: 0, length: None, begun: false, is_standard: false }
    }

    /// Creates a scanner that follows the MessagePack specification where Go's decoder does not: a map's key may be from -32 to -1.
    pub fn standard() -> Self {
        Self { is_standard: true, ..Self::new() }
    }

    /// Returns true between values: no byte of the next one has come.
    pub fn is_idle(&self) -> bool {
        !self.begun
    }

    /// Returns how many more bytes the current string or extension has announced. The number comes from the peer, so do not trust it.
    pub fn announced_bytes(&self) -> u64 {
        self.pass
    }

    /// Scans the next bytes.
    ///
    /// # Errors
    /// [`DecodeError::NoValue`] at a byte that begins no value, or [`DecodeError::TooDeep`]. The scanner cannot be used after an error. For
    /// `NoValue`, Go's error text depends on the wanted type, so decode the bytes received so far to get that text.
    #[inline]
    pub fn feed(&mut self, chunk: &[u8]) -> Result<Scan, DecodeError> {
        if !self.begun
            && let Some(used) = usual_length(chunk)
        {
            return Ok(Scan::Complete { used });
        }
        self.follow(chunk)
    }

    fn follow(&mut self, chunk: &[u8]) -> Result<Scan, DecodeError> {
        let mut at = 0;
        loop {
            if self.pass > 0 {
                let here = self.pass.min((chunk.len() - at) as u64);
                self.pass -= here;
                at += here as usize; // at most the rest of the chunk
                if self.pass > 0 {
                    return Ok(Scan::More);
                }
            }
            if self.length.is_none() && self.open.is_done() {
                self.open = Open::one();
                self.begun = false;
                return Ok(Scan::Complete { used: at });
            }
            if self.length.is_none() {
                at = self.pass_small(chunk, at);
                if self.begun && self.open.is_done() {
                    continue;
                }
            }
            let Some(&byte) = chunk.get(at) else { return Ok(Scan::More) };
            at += 1;
            match self.length {
                Some(length) => self.grow(length, byte)?,
                None => self.begin(byte)?,
            }
        }
    }

    /// The fast path for nearly all keys and elements. It skips the values that are complete in `chunk`, if their size follows from their
    /// first byte or they are strings with a 16-bit length, such as IDs and tokens. Returns the new position.
    #[inline]
    fn pass_small(&mut self, chunk: &[u8], mut at: usize) -> usize {
        // Count the innermost container's remaining values in a local variable, and update `open` once at the end.
        let due = self.open.parts_left();
        let mut left = due;
        while left > 0
            && let Some(&byte) = chunk.get(at)
        {
            let size = match SIZES[usize::from(byte)] {
                0 => match chunk[at..] {
                    [STR16, high, low, ..] => 3 + usize::from(u16::from_be_bytes([high, low])),
                    _ => break,
                },
                // This byte is a negative integer as a value, but Go reads it as the start of a string if it is a map key. Leave it to the
                // slow path, `begin`, which tracks whether a key comes next.
                _ if byte >= 0xe0 => break,
                size => usize::from(size),
            };
            if at + size > chunk.len() {
                break;
            }
            at += size;
            left -= 1;
        }
        if left < due {
            self.begun = true;
            self.open.begin_parts(due - left);
        }
        at
    }

    /// Handles the first byte of the next value, list element or map key, which determines what has to be skipped after it.
    #[inline]
    fn begin(&mut self, byte: u8) -> Result<(), DecodeError> {
        self.begun = true;
        let as_key = if self.open.key_is_due() && !self.is_standard { key_token(byte) } else { None };
        let token = as_key.unwrap_or_else(|| token(byte));
        self.open.begin_part();
        match token {
            Token::Content(len) => self.pass = len.into(),
            Token::Ext(len) => self.pass = u64::from(len) + 1,
            Token::List(count) => self.open.open_list(count.into())?,
            Token::Map(count) => self.open.open_map(count.into())?,
            Token::Length { width, .. } | Token::ListLength(width) | Token::MapLength(width) => {
                self.length = Some(Length { token, bytes_left: width, value: 0 });
            }
            Token::Invalid => return Err(DecodeError::NoValue(byte)),
        }
        Ok(())
    }

    /// Appends `byte` to a big-endian length prefix. Once the prefix is complete, starts skipping the bytes or elements that it announces.
    fn grow(&mut self, mut length: Length, byte: u8) -> Result<(), DecodeError> {
        length.value = length.value << 8 | u64::from(byte);
        length.bytes_left -= 1;
        if length.bytes_left > 0 {
            self.length = Some(length);
            return Ok(());
        }
        self.length = None;
        match length.token {
            Token::Length { extra, .. } => self.pass = length.value + u64::from(extra),
            Token::MapLength(_) => self.open.open_map(length.value)?,
            _ => self.open.open_list(length.value)?,
        }
        Ok(())
    }
}

/// The scanner's fast path. Returns the size of the first value, if `chunk` is small and contains all of it. Returns `None` at an uncommon
/// format, such as an extension or a 32-bit length.
///
/// The accepted formats have the same size whether they are map keys or values, and so few bytes cannot nest too deeply. So a single count
/// of the outstanding values replaces the stack of open containers.
fn usual_length(chunk: &[u8]) -> Option<usize> {
    if chunk.len() > SKIP_DEPTH_MAX {
        return None;
    }
    let length_at = |at: usize| Some(usize::from(u16::from_be_bytes(*chunk.get(at + 1..)?.first_chunk()?)));
    let mut at = 0;
    let mut due = 1;
    while due > 0 {
        let byte = *chunk.get(at)?;
        due -= 1;
        // Every key is a short string, so these are more than half of the parts.
        if let length @ ..=FIXRAW_BYTES_MAX = usize::from(byte ^ FIXRAW) {
            at += 1 + length;
            continue;
        }
        let (size, parts) = match (SIZES[usize::from(byte)], byte) {
            (size @ 1.., ..0xe0) => (usize::from(size), 0),
            (_, STR16) => (3 + length_at(at)?, 0),
            (_, FIXMAP..FIXLIST) => (1, 2 * usize::from(byte ^ FIXMAP)),
            (_, FIXLIST..FIXRAW) => (1, usize::from(byte ^ FIXLIST)),
            (_, MAP16) => (3, 2 * length_at(at)?),
            (_, LIST16) => (3, length_at(at)?),
            _ => return None,
        };
        at += size;
        due += parts;
    }
    (at <= chunk.len()).then_some(at)
}
