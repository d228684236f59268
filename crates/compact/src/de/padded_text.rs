//! Validates short strings.
//!
//! The standard library validates aligned blocks of 16 bytes at once, and all other bytes one by one. Zeros behind a string do not change
//! whether it is UTF-8, so validating a padded copy gives the same result with a third of the instructions.
use super::{Result, text};

const BLOCK_BYTES: usize = 16;

#[derive(Default)]
#[repr(align(16))]
pub(super) struct PaddedText([u8; 2 * BLOCK_BYTES]);

impl PaddedText {
    /// Returns a copy of `bytes`, which must fit, if they are UTF-8. Each buffer is for one string.
    #[inline]
    pub(super) fn validate(&mut self, bytes: &[u8]) -> Result<&str> {
        self.0[..bytes.len()].copy_from_slice(bytes);
        Ok(&text(&self.0[..bytes.len().next_multiple_of(BLOCK_BYTES)])?[..bytes.len()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_changes_no_result_even_if_a_character_is_cut() {
        let all = "aä€🥖\0".repeat(6);
        for (start, length) in (0..11).flat_map(|start| (0..32).map(move |length| (start, length))) {
            let bytes = &all.as_bytes()[start..][..length];
            assert_eq!(PaddedText::default().validate(bytes).ok(), str::from_utf8(bytes).ok());
        }
    }
}
