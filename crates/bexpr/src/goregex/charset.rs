//! Sets of characters, and letter case.
//!
//! A set only refers to the tables of its named classes, and is never expanded with the other letter case. So the time and memory to
//! build it are proportional to its text. A case-insensitive match folds the input character instead.

use std::cell::OnceCell;

use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};

/// First and last character of a range.
pub(super) type Range = (char, char);

/// Steps for one binary search in a table.
const LOOKUP_STEPS: usize = 4;

/// Most characters that differ only in case, such as Θ, θ, ϑ and ϴ.
const CASES_MAX: usize = 4;

/// The only characters beyond ASCII that are a case of an ASCII letter: the Kelvin sign and the long s.
const CASES_OF_ASCII: [(char, u8); 2] = [('\u{212a}', b'k'), ('\u{17f}', b's')];

/// Class such as `\d`, `[:alpha:]` or `\P{Greek}`.
#[derive(Clone, Copy, Debug)]
pub(super) struct NamedClass {
    /// In order, without overlaps.
    pub(super) ranges: &'static [Range],
    pub(super) is_negated: bool,
}

/// Set of characters.
#[derive(Clone, Debug)]
pub(super) struct CharSet {
    /// One bit for each ASCII character that is a member.
    pub(super) ascii: u128,
    /// In order, without overlaps.
    ranges: Box<[Range]>,
    named: Box<[NamedClass]>,
    ignores_case: bool,
    is_negated: bool,
}

impl CharSet {
    /// Creates the union of ranges and classes. As in Go, case is applied before each negation: `(?i)[^k]` has no `K`.
    pub(super) fn new(mut ranges: Vec<Range>, named: Vec<NamedClass>, ignores_case: bool, is_negated: bool) -> Self {
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let overlaps = next.0 <= kept.1;
            if overlaps {
                kept.1 = kept.1.max(next.1);
            }
            overlaps
        });
        let negate = |bits: u128, is_negated: bool| if is_negated { !bits } else { bits };
        let of_named = named.iter().map(|class| negate(ascii_members(class.ranges, ignores_case), class.is_negated));
        let ascii = negate(of_named.fold(ascii_members(&ranges, ignores_case), |all, bits| all | bits), is_negated);
        Self { ascii, ranges: ranges.into(), named: named.into(), ignores_case, is_negated }
    }

    /// Tests a character, and adds what that costs beyond one step to `steps`.
    pub(super) fn contains(&self, tested: &TestedChar, steps: &mut usize) -> bool {
        if tested.char.is_ascii() {
            return (self.ascii >> u32::from(tested.char)) & 1 == 1;
        }
        let cases = if self.ignores_case { tested.cases(steps) } else { std::slice::from_ref(&tested.char) };
        *steps += LOOKUP_STEPS * cases.len() * (1 + self.named.len());
        let has_any = |ranges| cases.iter().any(|case| has(ranges, *case));
        let is_listed = has_any(&self.ranges) || self.named.iter().any(|it| has_any(it.ranges) != it.is_negated);
        is_listed != self.is_negated
    }
}

/// Character of a text. Its other cases are looked up once, however many instructions test it.
pub(super) struct TestedChar {
    pub(super) char: char,
    cases: OnceCell<Vec<char>>,
}

impl TestedChar {
    pub(super) fn new(char: char) -> Self {
        Self { char, cases: OnceCell::new() }
    }

    /// True if the character is `smallest` in any case.
    pub(super) fn is_case_of(&self, smallest: char, steps: &mut usize) -> bool {
        if self.char.is_ascii() {
            self.char.to_ascii_uppercase() == smallest
        } else {
            self.cases(steps).first() == Some(&smallest)
        }
    }

    fn cases(&self, steps: &mut usize) -> &[char] {
        self.cases.get_or_init(|| {
            *steps += 2 * LOOKUP_STEPS * CASES_MAX;
            cases_of(self.char)
        })
    }
}

/// The smallest of the characters that differ from `char` only in case.
pub(super) fn smallest_case(char: char) -> char {
    if char.is_ascii() { char.to_ascii_uppercase() } else { cases_of(char).first().copied().unwrap_or(char) }
}

/// A character in all its cases, in order, by Unicode's simple case folding.
fn cases_of(char: char) -> Vec<char> {
    let mut class = ClassUnicode::new([ClassUnicodeRange::new(char, char)]);
    // It fails only without the feature `unicode-case`.
    let _ = class.try_case_fold_simple();
    class.iter().flat_map(|range| range.start()..=range.end()).collect()
}

fn has(ranges: &[Range], char: char) -> bool {
    ranges.get(ranges.partition_point(|(_, last)| *last < char)).is_some_and(|(first, _)| *first <= char)
}

fn ascii_members(ranges: &[Range], ignores_case: bool) -> u128 {
    const UPPER: u128 = ((1 << 26) - 1) << b'A';
    const TO_LOWER: u8 = b'a' - b'A';
    let bits_of =
        |&(first, last): &Range| (u128::MAX << u32::from(first)) & (u128::MAX >> (127 - u32::from(last).min(127)));
    let mut bits = ranges.iter().take_while(|(first, _)| first.is_ascii()).map(bits_of).fold(0, |all, bits| all | bits);
    if ignores_case {
        for (other, letter) in CASES_OF_ASCII {
            bits |= u128::from(has(ranges, other)) << letter;
        }
        bits |= ((bits & UPPER) << TO_LOWER) | ((bits >> TO_LOWER) & UPPER);
    }
    bits
}
