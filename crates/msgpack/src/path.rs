//! The path from the root of a message to the value that cannot be decoded, such as `items[3].count`.
use std::fmt::{self, Display};

use serde::Deserialize;

use crate::{DecodeError, Decoder, GoStr};

/// Maximum number of characters of a map key that a decoding error shows in its path, such as `items[3].count`. The peer chooses the keys,
/// so they may be very long.
const KEY_CHARS_MAX: usize = 64;

/// One component of the path that a decoding error reports, such as `items` or `[3]` in `items[3].count`.
#[derive(Clone, Copy, Debug)]
pub enum PathStep<'a> {
    /// A field's name, or a map's key.
    Name(&'a str),
    /// A map's key, at the beginning of these bytes of MessagePack.
    Key(&'a [u8]),
    /// A position in a list.
    Index(usize),
}

impl Display for PathStep<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Name(name) => write!(f, ".{}", String::from_iter(name.escape_debug().take(KEY_CHARS_MAX))),
            Self::Key(key) => match (Decoder::new(key).decode::<i64>(), Decoder::new(key).decode::<GoStr>()) {
                (Ok(number), _) => write!(f, ".{number}"),
                (_, Ok(name)) => PathStep::Name(&name.to_str_lossy()).fmt(f),
                _ => f.write_str(".?"),
            },
            Self::Index(index) => write!(f, "[{index}]"),
        }
    }
}

/// Returns the text of an error with the path of its value. The path of the root is empty.
pub fn with_path(error: &dyn Display, path: &str) -> String {
    match path.strip_prefix('.').unwrap_or(path) {
        "" => error.to_string(),
        path => format!("`{path}`: {error}"),
    }
}

/// As [`from_slice`](crate::from_slice).
///
/// # Errors
/// The error, with the path of the innermost value that has failed.
pub fn from_slice_with_path<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Result<T, (DecodeError, String)> {
    let mut decoder = Decoder::new(bytes);
    let value = decoder.decode().map_err(|error| (error, path_to(bytes, decoder.failed_at()).unwrap_or_default()))?;
    match decoder.remaining().len() {
        0 => Ok(value),
        more => Err((DecodeError::Trailing(more), String::new())),
    }
}

/// A list or a map that encloses the byte which `path_to` has reached while it walks a message towards an undecodable value.
struct Container<'a> {
    is_map: bool,
    /// The number of its elements, or of its keys and values.
    parts: usize,
    skipped: usize,
    /// For a map, the message's bytes starting at the key of the entry that is being walked. The error's path shows that key.
    key: &'a [u8],
}

/// Returns the path, such as `.items[3].count`, from the root of the message `bytes` to the value that begins at `offset`. It reads the
/// bytes before `offset` once.
#[cold]
fn path_to(bytes: &[u8], offset: usize) -> Option<String> {
    let mut open: Vec<Container<'_>> = Vec::new();
    let mut rest = bytes;
    while bytes.len() - rest.len() < offset {
        if let Some(map) = open.last_mut().filter(|it| it.is_map && it.skipped % 2 == 0) {
            map.key = rest;
        }
        if let Some((container, content)) = container_at(rest).filter(|(it, _)| it.parts > 0) {
            open.push(container);
            rest = content;
            continue;
        }
        let mut decoder = Decoder::new(rest);
        decoder.skip().ok()?;
        rest = decoder.remaining();
        // Count the skipped value in its list or map. If it was the last value there, that container is complete, and counts in turn as a
        // skipped value of the enclosing container.
        while let Some(parent) = open.last_mut() {
            parent.skipped += 1;
            if parent.skipped < parent.parts {
                break;
            }
            open.pop();
        }
    }
    let steps = open.iter().map(|it| if it.is_map { PathStep::Key(it.key) } else { PathStep::Index(it.skipped) });
    Some(steps.map(|step| step.to_string()).collect())
}

/// Reads the head of a list or a map, and returns the bytes after it.
fn container_at(bytes: &[u8]) -> Option<(Container<'_>, &[u8])> {
    let (count, content) = match *bytes {
        [marker @ 0x80..=0x9f, ref content @ ..] => (usize::from(marker & 0x0f), content),
        [0xdc | 0xde, a, b, ref content @ ..] => (usize::from(u16::from_be_bytes([a, b])), content),
        [0xdd | 0xdf, a, b, c, d, ref content @ ..] => (u32::from_be_bytes([a, b, c, d]).try_into().ok()?, content),
        _ => return None,
    };
    let is_map = matches!(bytes[0], 0x80..=0x8f | 0xde | 0xdf);
    let parts = if is_map { count.saturating_mul(2) } else { count };
    Some((Container { is_map, parts, skipped: 0, key: &[] }, content))
}
