//! The text form of a UUID.

/// True for a UUID in its usual form: hexadecimal digits of either case, in groups of 8, 4, 4, 4 and 12 with hyphens between them.
pub fn is_uuid(text: &[u8]) -> bool {
    let has_groups = text.len() == 36 && text.split(|byte| *byte == b'-').map(<[u8]>::len).eq([8, 4, 4, 4, 12]);
    has_groups && text.iter().all(|byte| *byte == b'-' || byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_uuid_has_its_hyphens_in_their_places() {
        assert!(is_uuid(b"1f2e3d4c-5b6a-4978-8796-a5b4c3d2e1f0") && is_uuid(b"00000000-0000-0000-0000-0000000000AA"));
        for invalid in [
            "",
            "x",
            "1f2e3d4c5b6a49788796a5b4c3d2e1f0",
            "1f2e3d4c-5b6a-4978-8796-a5b4c3d2e1fg",
            "1f2e3d4c5b6a-4978-8796--a5b4c3d2e1f0",
        ] {
            assert!(!is_uuid(invalid.as_bytes()), "{invalid}");
        }
    }
}
