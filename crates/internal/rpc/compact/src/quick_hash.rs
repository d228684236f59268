//! A fast hasher, with which a sender checks that values are unchanged after it has encoded and decoded its own message.
use std::hash::Hasher;

/// A fast hasher that needs one multiplication for each number. It only hashes this process's own values, so it needs no secret key.
#[derive(Clone, Copy, Default)]
pub(crate) struct QuickHash(u64);

impl Hasher for QuickHash {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        words.iter().for_each(|word| self.write_u64(u64::from_le_bytes(*word)));
        self.write_u64(rest.iter().fold(1, |word, byte| word << 8 | u64::from(*byte)));
    }

    #[inline]
    fn write_u8(&mut self, number: u8) {
        self.0 = self.0.rotate_left(8) ^ u64::from(number);
    }

    /// From the same state, different numbers always give different states, because each step is invertible.
    #[inline]
    fn write_u64(&mut self, number: u64) {
        const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
        self.0 = (self.0 ^ number).wrapping_mul(ODD).rotate_left(29);
    }

    #[inline]
    fn write_u128(&mut self, number: u128) {
        self.write_u64(number as u64);
        if number > u64::MAX.into() {
            self.write_u64((number >> 64) as u64);
        }
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}
