//! Lets parts with two representations share one trial, if their texts spell their numbers alike.
//!
//! `10.0.0.1:80` and `V4([10, 0, 0, 1], 80)` have the *pattern* `_._._._:_` and `V4([_, _, _, _], _)`. The texts of two parts with one
//! pattern show all that differs between them. So if one of them survives as text, the other does too, in the same field of the same type
//! of message.
use std::{any::type_name, cell::RefCell, hash::Hasher};

use serde::Serialize;

use crate::{quick_hash::QuickHash, reader::Head, survey::hash_with};

/// Most patterns of a message that save trials.
const PATTERNS_MAX: usize = 16;

/// Most patterns that a thread remembers. The oldest make room.
const SURVIVORS_MAX: usize = 64;

/// Most digits of a number in a pattern. A parser may round a longer one.
const DIGITS_MAX: usize = 5;

thread_local! {
    /// The patterns that have survived a trial, so that later messages need none.
    static SURVIVORS: RefCell<Vec<u64>> = const { RefCell::new(Vec::new()) };
}

/// The patterns of one message.
#[derive(Default)]
pub(crate) struct Patterns {
    /// Names the type of the message.
    message: &'static str,
    /// Those that this message tries.
    tried: Vec<u64>,
}

impl Patterns {
    #[inline]
    pub(crate) fn of_message<T>() -> Self {
        Self { message: type_name::<T>(), tried: Vec::new() }
    }

    /// Returns true if an earlier part has had the pattern of this one, so that its trial decides for both. `field` is the address
    /// of the part's name.
    #[inline]
    pub(crate) fn repeats<T: Serialize + ?Sized>(
        &mut self,
        part: &T,
        mut readable: &[u8],
        field: usize,
        depth: usize,
    ) -> bool {
        let Ok(Head::Str(text)) = Head::read(&mut readable) else { return false };
        let pattern = hash_with(Pattern { text: Some(text), ..Pattern::default() }, part);
        let Some(pattern) = pattern.filter(|pattern| *pattern != Pattern::NONE) else { return false };
        // Only the identities of the names count.
        let (mut hash, message, part_type) = (QuickHash::default(), self.message, type_name::<T>());
        for number in [message.as_ptr().addr(), message.len(), part_type.as_ptr().addr(), part_type.len(), field, depth]
        {
            hash.write_u64(number as u64);
        }
        self.is_known(hash.finish() ^ pattern)
    }

    fn is_known(&mut self, pattern: u64) -> bool {
        let is_known = self.tried.contains(&pattern)
            || SURVIVORS.try_with(|survivors| survivors.borrow().iter().rev().any(|it| *it == pattern)) == Ok(true);
        self.tried.extend((!is_known && self.tried.len() < PATTERNS_MAX).then_some(pattern));
        is_known
    }

    /// Notes that the parts of this message have survived as text.
    pub(crate) fn have_survived(&self) {
        let _thread_ends = SURVIVORS.try_with(|survivors| {
            let survivors = &mut *survivors.borrow_mut();
            survivors.extend(&self.tried);
            survivors.drain(..survivors.len().saturating_sub(SURVIVORS_MAX));
        });
    }
}

/// Hashes the text and the binary representation of a part without their numbers, provided that the text spells those in their order.
#[derive(Default)]
struct Pattern<'t> {
    /// What is left of the text, or `None` once it has lacked a number.
    text: Option<&'t [u8]>,
    hash: QuickHash,
}

impl<'t> Pattern<'t> {
    /// The result for a text that lacks a number.
    const NONE: u64 = 0;

    /// Returns what follows the next number of the text, if that number is this one.
    #[inline]
    fn after(&mut self, number: u32) -> Option<&'t [u8]> {
        let text = self.text?;
        let (separator, text) = text.split_at(text.iter().position(u8::is_ascii_digit)?);
        self.hash.write(separator);
        let (mut spelled, mut digits) = (0, 0);
        while let Some(digit @ ..10) = text.get(digits).map(|byte| byte.wrapping_sub(b'0')) {
            if digits == DIGITS_MAX {
                return None;
            }
            (spelled, digits) = (10 * spelled + u32::from(digit), digits + 1);
        }
        // Behind a decimal point, a leading zero has a meaning that the number lacks.
        let (spelling, rest) = text.split_at(digits);
        (number == spelled && !matches!(spelling, [b'0', _, ..])).then_some(rest)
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
        self.text = number.try_into().ok().and_then(|number| self.after(number));
    }

    #[inline]
    fn finish(&self) -> u64 {
        let mut hash = self.hash;
        self.text.inspect(|rest| hash.write(rest)).map_or(Self::NONE, |_| hash.finish())
    }
}
