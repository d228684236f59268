//! Reads msgpack token by token, without serde and without copying.
use crate::EncodeError;

/// A scalar, or the header of a list or map.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Token<'a> {
    Nil,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Float(f64),
    Raw(&'a [u8]),
    List(usize),
    Map(usize),
}

/// The unread rest of the input.
#[derive(Clone, Copy)]
pub(crate) struct Tokens<'a>(pub(crate) &'a [u8]);

/// The input is not msgpack, or does not have the expected shape.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Malformed;

impl From<Malformed> for EncodeError {
    fn from(_: Malformed) -> Self {
        Self("the server's reply is damaged, or does not have the form of the method's reply".into())
    }
}

impl<'a> Tokens<'a> {
    #[inline]
    pub(crate) fn token(&mut self) -> Result<Token<'a>, Malformed> {
        let [marker] = self.take()?;
        Ok(match marker {
            0x00..=0x7f => Token::Uint(marker.into()),
            0x80..=0x8f => Token::Map(usize::from(marker & 0x0f)),
            0x90..=0x9f => Token::List(usize::from(marker & 0x0f)),
            0xa0..=0xbf => Token::Raw(self.bytes(usize::from(marker & 0x1f))?),
            0xc0 => Token::Nil,
            0xc2 | 0xc3 => Token::Bool(marker == 0xc3),
            _ => return self.long_token(marker),
        })
    }

    fn long_token(&mut self, marker: u8) -> Result<Token<'a>, Malformed> {
        Ok(match marker {
            0xc4 | 0xd9 => self.raw_of_width(1)?,
            0xc5 | 0xda => self.raw_of_width(2)?,
            0xc6 | 0xdb => self.raw_of_width(4)?,
            0xca => Token::Float(f32::from_be_bytes(self.take()?).into()),
            0xcb => Token::Float(f64::from_be_bytes(self.take()?)),
            0xcc..=0xcf => Token::Uint(self.number(1 << (marker - 0xcc))?),
            0xd0 => Token::Int(i8::from_be_bytes(self.take()?).into()),
            0xd1 => Token::Int(i16::from_be_bytes(self.take()?).into()),
            0xd2 => Token::Int(i32::from_be_bytes(self.take()?).into()),
            0xd3 => Token::Int(i64::from_be_bytes(self.take()?)),
            0xdc | 0xdd => Token::List(self.number(2 << (marker - 0xdc))? as usize),
            0xde | 0xdf => Token::Map(self.number(2 << (marker - 0xde))? as usize),
            0xe0..=0xff => Token::Int(marker.cast_signed().into()),
            // Consul writes no extensions.
            _ => return Err(Malformed),
        })
    }

    /// Reads a string. Nil is the empty string.
    #[inline]
    pub(crate) fn raw(&mut self) -> Result<&'a [u8], Malformed> {
        match self.token()? {
            Token::Raw(raw) => Ok(raw),
            Token::Nil => Ok(&[]),
            _ => Err(Malformed),
        }
    }

    /// Reads the header of a map, and returns its number of entries. Nil has none.
    pub(crate) fn map(&mut self) -> Result<usize, Malformed> {
        match self.token()? {
            Token::Map(count) => Ok(count),
            Token::Nil => Ok(0),
            _ => Err(Malformed),
        }
    }

    /// Skips one value of any depth, and returns its bytes.
    pub(crate) fn skip(&mut self) -> Result<&'a [u8], Malformed> {
        let start = self.0;
        let mut pending = 1_usize;
        while pending > 0 {
            pending -= 1;
            match self.token()? {
                Token::List(count) => pending = pending.saturating_add(count),
                Token::Map(count) => pending = pending.saturating_add(count).saturating_add(count),
                _ => {}
            }
        }
        Ok(&start[..start.len() - self.0.len()])
    }

    /// Returns the input from the value of a key in the next map on.
    pub(crate) fn find(mut self, key: &str) -> Result<Option<Self>, Malformed> {
        for _ in 0..self.map()? {
            if self.raw()? == key.as_bytes() {
                return Ok(Some(self));
            }
            self.skip()?;
        }
        Ok(None)
    }

    fn raw_of_width(&mut self, width: usize) -> Result<Token<'a>, Malformed> {
        let length = self.number(width)? as usize;
        self.bytes(length).map(Token::Raw)
    }

    fn number(&mut self, width: usize) -> Result<u64, Malformed> {
        Ok(self.bytes(width)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    #[inline]
    fn take<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (taken, rest) = self.0.split_first_chunk().ok_or(Malformed)?;
        self.0 = rest;
        Ok(*taken)
    }

    #[inline]
    fn bytes(&mut self, length: usize) -> Result<&'a [u8], Malformed> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(Malformed)?;
        self.0 = rest;
        Ok(taken)
    }
}
