//! Parses JSON as Go's `json.Decoder` does, with its texts for syntax errors.
use std::borrow::Cow;

use proconsul_types::internal::GoQuotedChar;

use crate::BodyError;

/// Lists and objects around a value, at most. Go allows 10,000, but the servers' codec refuses far fewer.
pub const DEPTH_MAX: usize = 128;

/// Values in one body, at most. It bounds the memory of a body that is all short values.
pub const VALUES_MAX: usize = 512 * 1024;

/// A parsed value. It borrows from the body.
#[derive(Debug, PartialEq)]
pub(crate) enum Json<'a> {
    Null,
    Bool(bool),
    /// The literal, because its meaning depends on the type of the field.
    Number(&'a str),
    /// Invalid UTF-8 and unpaired surrogates have become U+FFFD.
    String(Cow<'a, str>),
    Array(Vec<Json<'a>>),
    /// In the order of the body, with repeated keys.
    Object(Vec<(Cow<'a, str>, Json<'a>)>),
}

/// Parses the first value of a body, and ignores what follows it.
pub(crate) fn first_value(body: &[u8]) -> Result<Json<'_>, BodyError> {
    let mut parser = Parser { rest: body, values: 0 };
    parser.peek_token().map_err(|_| BodyError::Empty)?;
    parser.value(0)
}

struct Parser<'a> {
    rest: &'a [u8],
    values: usize,
}

impl<'a> Parser<'a> {
    fn value(&mut self, depth: usize) -> Result<Json<'a>, BodyError> {
        self.values += 1;
        if self.values > VALUES_MAX {
            return Err(BodyError::Invalid(format!("the body has more than {VALUES_MAX} JSON values")));
        }
        match self.peek_token()? {
            b'{' | b'[' if depth >= DEPTH_MAX => Err(self.unexpected("exceeded max depth")),
            b'{' => self.object(depth + 1),
            b'[' => self.array(depth + 1),
            b'"' => self.string().map(Json::String),
            b'-' | b'0'..=b'9' => self.number(),
            b't' => self.literal("true", Json::Bool(true)),
            b'f' => self.literal("false", Json::Bool(false)),
            b'n' => self.literal("null", Json::Null),
            _ => Err(self.unexpected("looking for beginning of value")),
        }
    }

    fn object(&mut self, depth: usize) -> Result<Json<'a>, BodyError> {
        let mut members = Vec::new();
        self.take(b"{");
        let mut is_closed = self.take_token(b'}')?;
        while !is_closed {
            if self.peek_token()? != b'"' {
                return Err(self.unexpected("looking for beginning of object key string"));
            }
            let key = self.string()?;
            if !self.take_token(b':')? {
                return Err(self.unexpected("after object key"));
            }
            members.push((key, self.value(depth)?));
            is_closed = self.closes(b'}', "after object key:value pair")?;
        }
        Ok(Json::Object(members))
    }

    fn array(&mut self, depth: usize) -> Result<Json<'a>, BodyError> {
        let mut items = Vec::new();
        self.take(b"[");
        let mut is_closed = self.take_token(b']')?;
        while !is_closed {
            items.push(self.value(depth)?);
            is_closed = self.closes(b']', "after array element")?;
        }
        Ok(Json::Array(items))
    }

    /// Consumes the comma or the closing bracket after a member. Returns true for the bracket.
    fn closes(&mut self, bracket: u8, place: &str) -> Result<bool, BodyError> {
        if self.take_token(bracket)? {
            return Ok(true);
        }
        if self.take(b",") { Ok(false) } else { Err(self.unexpected(place)) }
    }

    fn literal(&mut self, word: &str, value: Json<'a>) -> Result<Json<'a>, BodyError> {
        match word.bytes().find(|letter| !self.take(&[*letter])) {
            Some(letter) => Err(self.unexpected(&format!("in literal {word} (expecting '{}')", char::from(letter)))),
            None => Ok(value),
        }
    }

    fn number(&mut self) -> Result<Json<'a>, BodyError> {
        let start = self.rest;
        self.take(b"-");
        if !self.take(b"0") {
            self.digits("in numeric literal")?;
        }
        if self.take(b".") {
            self.digits("after decimal point in numeric literal")?;
        }
        if self.take(b"eE") {
            self.take(b"+-");
            self.digits("in exponent of numeric literal")?;
        }
        Ok(Json::Number(str::from_utf8(&start[..start.len() - self.rest.len()]).unwrap_or_default()))
    }

    fn digits(&mut self, place: &str) -> Result<(), BodyError> {
        let count = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.rest = &self.rest[count..];
        if count > 0 { Ok(()) } else { Err(self.unexpected(place)) }
    }

    fn string(&mut self) -> Result<Cow<'a, str>, BodyError> {
        self.take(b"\"");
        let mut text = self.unescaped_run();
        while !self.take(b"\"") {
            if !self.take(b"\\") {
                return Err(self.unexpected("in string literal"));
            }
            let escaped = self.escape()?;
            text.to_mut().push(escaped);
            text.to_mut().push_str(&self.unescaped_run());
        }
        Ok(text)
    }

    /// Consumes the text up to the next quote, backslash or control character.
    fn unescaped_run(&mut self) -> Cow<'a, str> {
        let length = self.rest.iter().take_while(|byte| !matches!(byte, b'"' | b'\\' | ..b' ')).count();
        let run;
        (run, self.rest) = self.rest.split_at(length);
        if let Ok(text) = str::from_utf8(run) {
            return text.into();
        }
        let mut text = String::new();
        for chunk in run.utf8_chunks() {
            text.push_str(chunk.valid());
            text.extend(chunk.invalid().iter().map(|_| char::REPLACEMENT_CHARACTER));
        }
        text.into()
    }

    fn escape(&mut self) -> Result<char, BodyError> {
        let simple = b"\"\\/bfnrt".iter().zip("\"\\/\u{8}\u{c}\n\r\t".chars()).find(|(code, _)| self.take(&[**code]));
        if let Some((_, character)) = simple {
            return Ok(character);
        }
        if !self.take(b"u") {
            return Err(self.unexpected("in string escape code"));
        }
        let unit = self.code_unit()?;
        let after_first = self.rest;
        if (0xd800..0xdc00).contains(&unit) && self.take(b"\\") && self.take(b"u") {
            let pair = [unit, self.code_unit()?];
            if let Some(Ok(character)) = char::decode_utf16(pair).next() {
                return Ok(character);
            }
        }
        self.rest = after_first;
        Ok(char::from_u32(unit.into()).unwrap_or(char::REPLACEMENT_CHARACTER))
    }

    fn code_unit(&mut self) -> Result<u16, BodyError> {
        (0..4).try_fold(0, |unit, _| {
            let digit = self.rest.first().and_then(|byte| char::from(*byte).to_digit(16));
            let digit = digit.ok_or_else(|| self.unexpected("in \\u hexadecimal character escape"))?;
            self.rest = &self.rest[1..];
            Ok(unit << 4 | digit as u16)
        })
    }

    /// Consumes the next byte if it is one of these.
    fn take(&mut self, bytes: &[u8]) -> bool {
        let next = self.rest.split_first().filter(|(first, _)| bytes.contains(first));
        next.inspect(|(_, rest)| self.rest = rest).is_some()
    }

    fn take_token(&mut self, byte: u8) -> Result<bool, BodyError> {
        self.peek_token()?;
        Ok(self.take(&[byte]))
    }

    /// Skips white space, and returns the byte after it.
    fn peek_token(&mut self) -> Result<u8, BodyError> {
        while let [b' ' | b'\t' | b'\r' | b'\n', rest @ ..] = self.rest {
            self.rest = rest;
        }
        self.rest.first().copied().ok_or_else(|| self.unexpected(""))
    }

    fn unexpected(&self, place: &str) -> BodyError {
        BodyError::Invalid(match self.rest.first() {
            Some(byte) => format!("invalid character {} {place}", GoQuotedChar(char::from(*byte))),
            None => "unexpected EOF".into(),
        })
    }
}
