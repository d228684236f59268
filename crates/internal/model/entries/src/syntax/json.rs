//! Syntax of JSON, with the texts of Go's `encoding/json` for faults.
use proconsul_types::internal::GoQuotedChar;

use crate::refusal::{Verdict, refusal, require};

const DIGITS: &[u8] = b"0123456789";
const TOO_SHORT: &str = "unexpected end of JSON input";

/// Checks that a text is one JSON value.
///
/// # Errors
/// It is not. The text is Go's.
pub fn check(text: &[u8]) -> Verdict {
    let (mut text, mut closers) = (Text(text), Vec::new());
    loop {
        if closers.last() == Some(&b'}') {
            text.key()?;
        }
        text.skip_to_token()?;
        if let Some(pair) = [b"{}", b"[]"].into_iter().find(|pair| text.take(&pair[..1])) {
            text.skip_to_token()?;
            if !text.take(&pair[1..]) {
                closers.push(pair[1]);
                continue;
            }
        } else {
            text.scalar()?;
        }
        text.after_value(&mut closers)?;
        if closers.is_empty() {
            return text.skip_to_token().map_or(Ok(()), |()| text.demand(b"", "after top-level value"));
        }
    }
}

/// Unread rest of the text.
struct Text<'a>(&'a [u8]);

impl Text<'_> {
    /// Consumes the next byte if it is one of these.
    fn take(&mut self, bytes: &[u8]) -> bool {
        let rest = self.0.split_first().filter(|(first, _)| bytes.contains(first));
        rest.inspect(|(_, rest)| self.0 = rest).is_some()
    }

    /// Consumes one of these bytes. Within a token, Go reports the end of the text as a space.
    fn demand(&mut self, bytes: &[u8], place: &str) -> Verdict {
        let next = GoQuotedChar(self.0.first().map_or(' ', |byte| char::from(*byte)));
        require!(self.take(bytes), "invalid character {next} {place}");
        Ok(())
    }

    fn skip_to_token(&mut self) -> Verdict {
        while self.take(b" \t\r\n") {}
        require!(!self.0.is_empty(), "{TOO_SHORT}");
        Ok(())
    }

    fn key(&mut self) -> Verdict {
        self.skip_to_token()?;
        self.demand(b"\"", "looking for beginning of object key string")?;
        self.rest_of_string()?;
        self.skip_to_token()?;
        self.demand(b":", "after object key")
    }

    /// Closes lists and objects up to the next comma.
    fn after_value(&mut self, closers: &mut Vec<u8>) -> Verdict {
        while let Some(&closer) = closers.last() {
            self.skip_to_token()?;
            if self.take(b",") {
                break;
            }
            self.demand(&[closer], if closer == b'}' { "after object key:value pair" } else { "after array element" })?;
            closers.pop();
        }
        Ok(())
    }

    fn scalar(&mut self) -> Verdict {
        if let Some(word) = ["true", "false", "null"].into_iter().find(|word| self.0.first() == word.as_bytes().first())
        {
            let letter = |byte| self.demand(&[byte], &format!("in literal {word} (expecting '{}')", char::from(byte)));
            return word.bytes().try_for_each(letter);
        }
        if self.take(b"\"") { self.rest_of_string() } else { self.number() }
    }

    fn number(&mut self) -> Verdict {
        let place = if self.take(b"-") { "in numeric literal" } else { "looking for beginning of value" };
        if !self.take(b"0") {
            self.digits(place)?;
        }
        if self.take(b".") {
            self.digits("after decimal point in numeric literal")?;
        }
        if self.take(b"eE") {
            self.take(b"+-");
            self.digits("in exponent of numeric literal")?;
        }
        Ok(())
    }

    fn digits(&mut self, place: &str) -> Verdict {
        self.demand(DIGITS, place)?;
        while self.take(DIGITS) {}
        Ok(())
    }

    fn rest_of_string(&mut self) -> Verdict {
        while !self.take(b"\"") {
            let unread = self.0;
            match unread {
                [] => return Err(refusal!("{TOO_SHORT}")),
                [0..b' ', ..] => return self.demand(b"", "in string literal"),
                _ if self.take(b"\\") => self.escape()?,
                [_, rest @ ..] => self.0 = rest,
            }
        }
        Ok(())
    }

    fn escape(&mut self) -> Verdict {
        if self.take(b"u") {
            return (0..4)
                .try_for_each(|_| self.demand(b"0123456789abcdefABCDEF", "in \\u hexadecimal character escape"));
        }
        self.demand(b"bfnrt\\/\"", "in string escape code")
    }
}
