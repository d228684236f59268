//! Parses plain hex digits, in any grouping.
//!
//! A line that begins with `>` has bytes to the server, and one that begins with `<` has bytes to the client. `#`
//! begins a comment.

use super::section::{Origin, Piece, Section};
use crate::Direction;

/// The maximum number of characters of an invalid word that an error message quotes.
const WORD_CHARS: usize = 40;

/// Reads all lines.
///
/// # Errors
/// A line is not hex, or the text has no hex at all.
pub(super) fn read(text: &str) -> Result<Vec<Section>, String> {
    let mut section = Section::default();
    for (number, line) in text.lines().enumerate() {
        let (by, line) = split_mark(line);
        let bytes = bytes(line.split('#').next().unwrap_or_default());
        let bytes = bytes.map_err(|why| format!("line {}: {why}", number + 1))?;
        match section.pieces.last_mut() {
            _ if bytes.is_empty() => {}
            Some(last) if by == Origin::Unknown || last.by == by => last.bytes.extend_from_slice(&bytes),
            _ => section.pieces.push(Piece { at: None, by, bytes }),
        }
    }
    if section.pieces.is_empty() { Err("there is no hex in it".to_owned()) } else { Ok(vec![section]) }
}

/// Splits a leading `>` or `<`, which gives the direction of the bytes, off a line.
pub(super) fn split_mark(line: &str) -> (Origin, &str) {
    match line.trim_start().split_at_checked(1) {
        Some((">", rest)) => (Origin::Stated(Direction::ToServer), rest),
        Some(("<", rest)) => (Origin::Stated(Direction::ToClient), rest),
        _ => (Origin::Unknown, line),
    }
}

/// Parses hex digits with any separators.
fn bytes(text: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    for word in text.split(|c: char| c.is_whitespace() || matches!(c, ',' | ':' | ';' | '[' | ']' | '{' | '}' | '"')) {
        for word in word.split("\\x") {
            let read = match word.strip_prefix("0x").or_else(|| word.strip_prefix("0X")) {
                // Some programs omit a leading zero.
                Some(digit) if digit.len() == 1 => pairs(&format!("0{digit}")),
                Some(digits) => pairs(digits),
                None => pairs(word),
            };
            let read = read.ok_or_else(|| format!("{:?} is no hex", word.chars().take(WORD_CHARS).collect::<String>()));
            bytes.extend(read?);
        }
    }
    Ok(bytes)
}

/// Parses pairs of hex digits.
pub(super) fn pairs(digits: &str) -> Option<Vec<u8>> {
    let digit = |letter: &u8| char::from(*letter).to_digit(16);
    let pair = |pair: &[u8]| match pair {
        [high, low] => Some((digit(high)? << 4 | digit(low)?) as u8), // less than 256
        _ => None,
    };
    digits.as_bytes().chunks(2).map(pair).collect()
}
