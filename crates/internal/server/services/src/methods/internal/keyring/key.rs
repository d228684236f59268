//! Gossip keys in base64, by the rules of Go's `encoding/base64`: line breaks are skipped, padding is required.

/// Letters of base64 in the order of their values.
const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// Decodes a key. The error is the offset at which the text stops being base64.
pub(super) fn decode(text: &[u8]) -> Result<Vec<u8>, usize> {
    if let Some(place) = stray(text) {
        return Err(place);
    }
    let value = |byte: &u8| LETTERS.iter().zip(0u32..).find(|(letter, _)| *letter == byte).map(|(_, value)| value);
    let values: Vec<u32> = text.iter().filter_map(value).collect();
    let mut bytes = Vec::with_capacity(values.len() / 4 * 3 + 2);
    for quantum in values.chunks(4) {
        let bits = quantum.iter().zip([18, 12, 6, 0]).fold(0, |bits, (value, place)| bits | value << place);
        // Four letters are three bytes; each letter less is a byte less.
        bytes.extend(bits.to_be_bytes().iter().skip(1).take(quantum.len() - 1));
    }
    Ok(bytes)
}

/// Offset at which a text stops being base64.
fn stray(text: &[u8]) -> Option<usize> {
    let places: Vec<usize> = (0..text.len()).filter(|place| !matches!(text[*place], b'\n' | b'\r')).collect();
    for quantum in places.chunks(4) {
        let padding = quantum.iter().position(|place| text[*place] == b'=');
        let stray = quantum[..padding.unwrap_or(quantum.len())].iter().find(|place| !is_base64(text[**place]));
        if let Some(stray) = stray {
            return Some(*stray);
        }
        match padding {
            None if quantum.len() == 4 => {}
            // Go reports the start of the last, incomplete group of four, counted back from the end.
            None => return Some(text.len() - quantum.len()),
            Some(at @ (0 | 1)) => return Some(quantum[at]),
            Some(2) if quantum.len() < 4 => return Some(text.len()),
            Some(2) if text[quantum[3]] != b'=' => return Some(quantum[3] - 1),
            Some(_) => return text.get(quantum[quantum.len() - 1] + 1..).and_then(|rest| first_behind(text, rest)),
        }
    }
    None
}

/// Offset of the first byte after the padding that is no line break.
fn first_behind(text: &[u8], rest: &[u8]) -> Option<usize> {
    let garbage = rest.iter().position(|byte| !matches!(byte, b'\n' | b'\r'))?;
    Some(text.len() - rest.len() + garbage)
}

fn is_base64(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'+' || byte == b'/'
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Expected offsets are those of Go 1.24's `base64.StdEncoding.DecodeString`.
    #[test]
    fn a_key_that_is_none_is_refused_where_go_stops() {
        for (text, place) in [
            ("", None),
            ("pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=", None),
            ("TWFu\nTWE=\r\n", None),
            ("not a key", Some(3)),
            ("abc", Some(0)),
            ("TWFuTWE", Some(4)),
            ("TWFuT===", Some(5)),
            ("=", Some(0)),
            ("TQ=", Some(3)),
            ("TQ=x", Some(2)),
            ("TQ==x", Some(4)),
            ("TWE=TWE=", Some(4)),
        ] {
            assert_eq!(stray(text.as_bytes()), place, "{text:?}");
        }
    }

    #[test]
    fn a_key_has_the_bytes_that_go_decodes() {
        for (text, key) in [
            ("", &b""[..]),
            ("TWFu", b"Man"),
            ("TW\nFu\r\nTWE=\n", b"ManMa"),
            ("TQ==", b"M"),
            // Go ignores the last bits of an incomplete group.
            ("TR==", b"M"),
            ("/+8A", &[0xff, 0xef, 0]),
        ] {
            assert_eq!(decode(text.as_bytes()).as_deref(), Ok(key), "{text:?}");
        }
        assert_eq!(decode(b"not a key"), Err(3));
    }
}
