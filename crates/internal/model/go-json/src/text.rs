//! Strings, numbers and indentation, as Go writes them.
use std::fmt::{Display, LowerExp};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::Serialize;
use serde_json::ser::{PrettyFormatter, Serializer};

use crate::{EncodeError, Style};

/// True for each byte that is written as it is: printable ASCII except the quote, the backslash and the three characters of HTML.
static IS_PLAIN: [bool; 256] = {
    let mut table = [false; 256];
    let mut byte = b' ';
    while byte < 0x80 {
        table[byte as usize] = !matches!(byte, b'"' | b'\\' | b'<' | b'>' | b'&');
        byte += 1;
    }
    table
};

/// Writes a quoted string. Each byte that is not part of a UTF-8 character becomes U+FFFD.
#[inline]
pub(crate) fn string(out: &mut Vec<u8>, text: &[u8]) {
    out.reserve(text.len() + 2);
    out.push(b'"');
    if text.iter().all(|byte| IS_PLAIN[usize::from(*byte)]) {
        out.extend_from_slice(text);
    } else {
        escaped(out, text);
    }
    out.push(b'"');
}

fn escaped(out: &mut Vec<u8>, text: &[u8]) {
    for chunk in text.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\\' => out.extend_from_slice(&[b'\\', character as u8]),
                '\u{8}' => out.extend_from_slice(b"\\b"),
                '\u{c}' => out.extend_from_slice(b"\\f"),
                '\n' => out.extend_from_slice(b"\\n"),
                '\r' => out.extend_from_slice(b"\\r"),
                '\t' => out.extend_from_slice(b"\\t"),
                '\0'..' ' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => unicode_escape(out, character as u16),
                _ if character.is_ascii() => out.push(character as u8),
                _ => out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        chunk.invalid().iter().for_each(|_| unicode_escape(out, 0xfffd));
    }
}

fn unicode_escape(out: &mut Vec<u8>, unit: u16) {
    out.extend_from_slice(b"\\u");
    out.extend([12, 8, 4, 0].map(|shift| b"0123456789abcdef"[usize::from(unit >> shift & 15)]));
}

/// Writes bytes as a string of base64.
pub(crate) fn base64(out: &mut Vec<u8>, bytes: &[u8]) {
    out.push(b'"');
    let start = out.len();
    out.resize(start + bytes.len().div_ceil(3) * 4, 0);
    // The slice has exactly the length of padded base64.
    let _ = STANDARD.encode_slice(bytes, &mut out[start..]);
    out.push(b'"');
}

pub(crate) fn unsigned(out: &mut Vec<u8>, mut number: u64) {
    let mut digits = [0; 20];
    let mut start = digits.len();
    loop {
        start -= 1;
        digits[start] = b'0' + (number % 10) as u8;
        number /= 10;
        if number == 0 {
            return out.extend_from_slice(&digits[start..]);
        }
    }
}

pub(crate) fn signed(out: &mut Vec<u8>, number: i64) {
    if number < 0 {
        out.push(b'-');
    }
    unsigned(out, number.unsigned_abs());
}

/// Writes the shortest digits that identify a float of 32 or 64 bits, with an exponent only below 1e-6 and from 1e21 on.
pub(crate) fn float(out: &mut Vec<u8>, number: f64, bits: u8) -> Result<(), EncodeError> {
    fn digits(number: impl Display + LowerExp, is_plain: bool) -> String {
        if is_plain { format!("{number}") } else { format!("{number:e}").replace('e', "e+").replace("e+-", "e-") }
    }
    if !number.is_finite() {
        let name = if number.is_nan() {
            "NaN"
        } else if number > 0.0 {
            "+Inf"
        } else {
            "-Inf"
        };
        return Err(EncodeError(format!("json: unsupported value: {name}")));
    }
    let text = match (bits, number as f32) {
        (32, single) => digits(single, single == 0.0 || (1e-6..1e21).contains(&single.abs())),
        _ => digits(number, number == 0.0 || (1e-6..1e21).contains(&number.abs())),
    };
    out.extend_from_slice(text.as_bytes());
    Ok(())
}

/// Rewrites valid JSON of another encoder with Go's escapes and floats, and without white space.
pub(crate) fn in_go_form(mut json: &[u8]) -> Result<Vec<u8>, EncodeError> {
    let mut out = Vec::with_capacity(json.len());
    while let Some(first) = json.first() {
        let length = match first {
            b'"' => string_length(json),
            b'-' | b'0'..=b'9' => json.iter().take_while(|byte| b"0123456789+-.eE".contains(byte)).count(),
            _ => 1,
        };
        let token;
        (token, json) = json.split_at(length);
        match first {
            b'"' => html_escaped(&mut out, token),
            b' ' | b'\t' | b'\r' | b'\n' => {}
            _ if length > 1 && token.iter().any(|byte| b".eE".contains(byte)) => {
                float(&mut out, String::from_utf8_lossy(token).parse().unwrap_or(f64::NAN), 64)?;
            }
            _ => out.extend_from_slice(token),
        }
    }
    Ok(out)
}

/// Formats a value with Go's escapes, as `json.MarshalIndent` does, or as `json.Marshal` does if `indent` is empty. Numbers keep the
/// form that `serde_json` gives them.
pub fn marshal(value: &serde_json::Value, indent: &str) -> String {
    let mut json = Vec::new();
    // Writing a `Value` to memory cannot fail.
    let _ = match indent.as_bytes() {
        [] => serde_json::to_writer(&mut json, value),
        indent => value.serialize(&mut Serializer::with_formatter(&mut json, PrettyFormatter::with_indent(indent))),
    };
    let mut out = Vec::with_capacity(json.len());
    html_escaped(&mut out, &json);
    String::from_utf8(out).unwrap_or_default()
}

fn html_escaped(out: &mut Vec<u8>, mut quoted: &[u8]) {
    while let Some(at) = quoted.iter().position(|byte| matches!(byte, b'<' | b'>' | b'&' | 0xe2)) {
        out.extend_from_slice(&quoted[..at]);
        quoted = match &quoted[at..] {
            [0xe2, 0x80, last @ (0xa8 | 0xa9), rest @ ..] => {
                unicode_escape(out, 0x2028 + u16::from(last - 0xa8));
                rest
            }
            [0xe2, rest @ ..] => {
                out.push(0xe2);
                rest
            }
            markup => {
                unicode_escape(out, markup[0].into());
                &markup[1..]
            }
        };
    }
    out.extend_from_slice(quoted);
}

/// Returns the length of the string that the JSON begins with, including its quotes.
fn string_length(json: &[u8]) -> usize {
    let mut at = 1;
    while let Some(byte) = json.get(at) {
        match byte {
            b'"' => return at + 1,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    json.len()
}

/// Lays out compact JSON in a style. An empty list or object stays on its line.
pub(crate) fn styled(compact: Vec<u8>, style: Style) -> Vec<u8> {
    if style == Style::Compact {
        return compact;
    }
    let (mut json, mut out, mut depth) = (&compact[..], Vec::with_capacity(compact.len() * 2), 0_usize);
    let new_line = |out: &mut Vec<u8>, depth: usize| {
        out.push(b'\n');
        out.resize(out.len() + 4 * depth, b' ');
    };
    while !json.is_empty() {
        let length = match json {
            [b'"', ..] => string_length(json),
            [b'[', b']', ..] | [b'{', b'}', ..] => 2,
            _ => 1,
        };
        let token;
        (token, json) = json.split_at(length);
        if let b"]" | b"}" = token {
            depth = depth.saturating_sub(1);
            new_line(&mut out, depth);
        }
        out.extend_from_slice(token);
        match token {
            b"[" | b"{" => {
                depth += 1;
                new_line(&mut out, depth);
            }
            b"," => new_line(&mut out, depth),
            b":" => out.push(b' '),
            _ => {}
        }
    }
    if style == Style::Pretty {
        out.push(b'\n');
    }
    out
}
