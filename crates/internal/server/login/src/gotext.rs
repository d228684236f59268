//! Values and decoding errors in Go's notation.
use base64::{
    Engine,
    alphabet::Alphabet,
    engine::{GeneralPurpose, general_purpose::NO_PAD},
};
pub(crate) use proconsul_hil::{
    go_number::parse_int,
    go_value::{list, type_name, value},
};
use proconsul_types::internal::GoQuotedChar;
use serde::de::DeserializeOwned;

/// Decodes base64 with or without padding.
pub(crate) fn base64(alphabet: &Alphabet, text: &str) -> Result<Vec<u8>, String> {
    let text = text.trim_end_matches('=');
    GeneralPurpose::new(alphabet, NO_PAD.with_decode_allow_trailing_bits(true)).decode(text).map_err(|_| {
        let at = text.find(|c| !alphabet.as_str().contains(c)).unwrap_or(text.len().saturating_sub(1));
        format!("illegal base64 data at input byte {at}")
    })
}

/// Decodes JSON. Input that is cut off, or is no JSON at all, gets the error of `encoding/json`; any other invalid input gets the error
/// of `serde_json`.
pub(crate) fn json<T: DeserializeOwned>(text: &[u8]) -> Result<T, String> {
    serde_json::from_slice(text).map_err(|error| match wrong_beginning(text.trim_ascii_start()) {
        Some((byte, place)) => format!("invalid character {} {place}", GoQuotedChar(byte.into())),
        None if error.is_eof() => "unexpected end of JSON input".into(),
        None => error.to_string(),
    })
}

fn wrong_beginning(text: &[u8]) -> Option<(u8, String)> {
    let literal = match *text.first()? {
        b'{' | b'[' | b'"' | b'-' | b'0'..=b'9' => return None,
        b't' => "true",
        b'f' => "false",
        b'n' => "null",
        other => return Some((other, "looking for beginning of value".into())),
    };
    let (found, expected) = text.iter().chain(b" ").zip(literal.chars()).find(|(a, b)| char::from(**a) != *b)?;
    Some((*found, format!("in literal {literal} (expecting '{expected}')")))
}
