//! Builds the keys of records, so that each tree sorts in the same order as Consul's table.

use crate::tables::keys::compose;

/// Hexadecimal digits of a UUID.
const UUID_DIGITS: usize = 32;
/// Characters of a UUID, hyphens included.
const UUID_TEXT_BYTES: usize = 36;

/// Error for names that are not a valid key. The text matches Consul's tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadKey {
    /// A name is empty.
    #[error("object is missing a value for this index")]
    Empty,
    /// An id that must be a UUID has another length.
    #[error("index error: UUID must be 36 characters")]
    UuidLength,
    /// An id that must be a UUID is not one.
    #[error("index error: Invalid UUID")]
    Uuid,
}

/// Key of one UUID: its digits.
pub(super) fn uuid(names: &[&[u8]]) -> Result<Vec<u8>, BadKey> {
    let text = names.first().copied().unwrap_or_default();
    if text.is_empty() {
        return Err(BadKey::Empty);
    }
    if text.len() != UUID_TEXT_BYTES {
        return Err(BadKey::UuidLength);
    }
    let mut digits = text.to_ascii_lowercase();
    digits.retain(|byte| *byte != b'-');
    let right = digits.len() == UUID_DIGITS && digits.iter().all(u8::is_ascii_hexdigit);
    if right { Ok(digits) } else { Err(BadKey::Uuid) }
}

/// Key of names whose letter case does not count.
pub(super) fn folded(names: &[&[u8]]) -> Result<Vec<u8>, BadKey> {
    if names.is_empty() || names.iter().any(|name| name.is_empty()) {
        return Err(BadKey::Empty);
    }
    Ok(compose(names).to_vec())
}

/// Key of one name, as it is.
pub(super) fn exact(names: &[&[u8]]) -> Result<Vec<u8>, BadKey> {
    match names {
        [name] if !name.is_empty() => Ok(name.to_vec()),
        _ => Err(BadKey::Empty),
    }
}

/// Empty key, for a type with a single record.
pub(super) fn only(_: &[&[u8]]) -> Result<Vec<u8>, BadKey> {
    Ok(Vec::new())
}
