//! Hashers for the binary representations of a sender's parts.
use std::hash::Hasher;

/// Most digits of a number in a [`Pattern`]. A parser may round a longer one.
const DIGITS_MAX: usize = 5;

/// Takes one multiplication for a number. It only compares this process's own values, so it needs no key.
#[derive(Default)]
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

    /// For one state, different numbers give different states.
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

/// Hashes the text and the binary representation of a part without their numbers, provided that the text spells those in their order.
///
/// `10.0.0.1:80` and `V4([10, 0, 0, 1], 80)` have the pattern `_._._._:_` and `V4([_, _, _, _], _)`. The texts of two parts with one
/// pattern show all that differs between them. So if one of them survives as text, the other does too.
#[derive(Default)]
pub(crate) struct Pattern<'t> {
    /// What is left of the text, or `None` once it has lacked a number.
    text: Option<&'t [u8]>,
    hash: QuickHash,
}

impl<'t> Pattern<'t> {
    /// The result for a text that lacks a number.
    pub(crate) const NONE: u64 = 0;

    /// Takes the name of the part's type only as its identity.
    #[inline]
    pub(crate) fn new(type_name: &'static str, text: &'t [u8]) -> Self {
        let mut hash = QuickHash(type_name.as_ptr().addr() as u64);
        hash.write_u64(type_name.len() as u64);
        Self { text: Some(text), hash }
    }

    /// Returns what follows the next number of the text, if that number is this one.
    #[inline]
    fn after(&mut self, number: u128) -> Option<&'t [u8]> {
        let mut text = self.text?;
        while let [other @ (..b'0' | b':'..), rest @ ..] = text {
            self.hash.write_u64((*other).into());
            text = rest;
        }
        let (mut spelled, mut digits) = (0, 0);
        while let [digit @ b'0'..=b'9', rest @ ..] = text {
            // Behind a decimal point, a leading zero has a meaning that the number lacks.
            if digits == DIGITS_MAX || digits > 0 && spelled == 0 {
                return None;
            }
            (spelled, digits, text) = (10 * spelled + u32::from(digit - b'0'), digits + 1, rest);
        }
        (digits > 0 && number == spelled.into()).then_some(text)
    }
}

impl Hasher for Pattern<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        self.hash.write(bytes);
    }

    #[inline]
    fn write_u8(&mut self, number: u8) {
        self.hash.write_u8(number);
    }

    /// A survey hashes every integer in this width.
    #[inline]
    fn write_u128(&mut self, number: u128) {
        self.text = self.after(number);
        self.hash.write_u64(u64::MAX);
    }

    #[inline]
    fn finish(&self) -> u64 {
        let mut hash = QuickHash(self.hash.0);
        self.text.inspect(|rest| hash.write(rest)).map_or(Self::NONE, |_| hash.finish())
    }
}
