//! Checks of the UUIDs by which records are looked up, with the error texts of Consul's tables.

use proconsul_types::WireText;

/// Characters of a UUID, hyphens included.
const TEXT_BYTES: usize = 36;
/// Hyphens of a UUID. Tables take them at any place.
const HYPHENS_MAX: usize = 4;

/// Checks the id of a token or of a binding rule, or one in a filter.
///
/// # Errors
/// The id cannot be a key.
pub fn check_id(id: &[u8]) -> Result<(), WireText> {
    check(id, "UUID", "invalid")
}

/// Checks the id of a policy or of a role. Their tables word two of the errors differently.
///
/// # Errors
/// The id cannot be a key.
pub fn check_field_id(id: &[u8]) -> Result<(), WireText> {
    check(id, "Input", "Invalid")
}

fn check(id: &[u8], subject: &str, invalid: &str) -> Result<(), WireText> {
    let hyphens = id.iter().filter(|byte| **byte == b'-').count();
    let cause = match id.iter().find(|byte| **byte != b'-' && !byte.is_ascii_hexdigit()) {
        _ if id.len() != TEXT_BYTES => format!("UUID must be {TEXT_BYTES} characters"),
        _ if hyphens > HYPHENS_MAX => format!("UUID should have maximum of {HYPHENS_MAX} \"-\"; got {hyphens}"),
        _ if !hyphens.is_multiple_of(2) => format!("{subject} (without hyphens) must be even length"),
        Some(stray) => format!("{invalid} UUID: encoding/hex: invalid byte: {}", go_character(*stray)),
        None => return Ok(()),
    };
    Err(WireText::other(format!("index error: {cause}")))
}

/// Formats a byte as Go's `%#U` does: its code, then the character if it is printable.
pub fn go_character(byte: u8) -> String {
    let character = char::from(byte);
    let printable = !character.is_control() && character != '\u{a0}' && character != '\u{ad}';
    if printable { format!("U+{byte:04X} '{character}'") } else { format!("U+{byte:04X}") }
}
