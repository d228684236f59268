//! ULIDs: ids that sort by time. 48 bits of milliseconds, then 80 random bits.
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use uuid::Uuid;

/// Length of a ULID's text.
pub(super) const ULID_BYTES: usize = 26;

/// Digits of Crockford's base 32, which leaves out letters that look like others.
const DIGITS: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";

const RANDOM_BITS: u32 = 80;
const RANDOM_MASK: u128 = (1 << RANDOM_BITS) - 1;

/// Newest ULID of this process.
static LAST: Mutex<u128> = Mutex::new(0);

/// Makes a ULID that is greater than all others of this process.
pub(super) fn make() -> String {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or(Duration::ZERO);
    let fresh = ((since.as_millis() & ((1 << 48) - 1)) << RANDOM_BITS) | random();
    let mut last = LAST.lock();
    // In the same millisecond, or after the clock was set back, the last one is increased by a random number.
    *last = if fresh >> RANDOM_BITS > *last >> RANDOM_BITS { fresh } else { *last + 1 + (fresh & 0xffff_ffff) };
    text(*last)
}

/// Takes 80 random bits from a UUID, of which some bits are fixed.
fn random() -> u128 {
    let uuid = Uuid::new_v4().as_u128();
    ((uuid >> 80) << 32 | uuid & 0xffff_ffff) & RANDOM_MASK
}

fn text(value: u128) -> String {
    (0..ULID_BYTES).rev().map(|digit| DIGITS[(value >> (5 * digit)) as usize & 31] as char).collect()
}

/// Returns true for the text of a ULID, in either case.
pub(super) fn is_ulid(text: &str) -> bool {
    let bytes = text.as_bytes();
    bytes.len() == ULID_BYTES
        && bytes.iter().all(|digit| DIGITS.contains(&digit.to_ascii_uppercase()))
        && bytes.first().is_some_and(|first| *first <= b'7')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn they_grow_and_are_such() {
        let made: Vec<String> = (0..1000).map(|_| make()).collect();
        assert!(made.iter().all(|made| is_ulid(made)) && made.windows(2).all(|two| two[0] < two[1]));
    }

    #[test]
    fn what_is_none_is_not_taken_for_one() {
        assert_eq!(text(u128::MAX), "7ZZZZZZZZZZZZZZZZZZZZZZZZZ");
        for (given, is) in [
            ("01ARZ3NDEKTSV4RRFFQ69G5FAV", true),
            ("01arz3ndektsv4rrffq69g5fav", true),
            ("81ARZ3NDEKTSV4RRFFQ69G5FAV", false),
            ("01ARZ3NDEKTSV4RRFFQ69G5FAU", false),
            ("01ARZ3NDEKTSV4RRFFQ69G5FA", false),
            ("", false),
        ] {
            assert_eq!(is_ulid(given), is, "{given}");
        }
    }
}
