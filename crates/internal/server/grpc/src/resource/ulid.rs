//! ULIDs: ids that sort by time.
use parking_lot::Mutex;
use ulid::{Generator, Ulid};

/// Makes a ULID that is greater than all others of this process.
pub(super) fn make() -> String {
    static GENERATOR: Mutex<Generator> = Mutex::new(Generator::new());
    GENERATOR.lock().generate().unwrap_or_else(|overflow| overflow.commit_overflow_increment()).to_string()
}

/// Returns true for the text of a ULID, in either case. The library alone would accept a number of more than 128 bits.
pub(super) fn is_ulid(text: &str) -> bool {
    Ulid::from_string(text).is_ok_and(|id| id.to_string().eq_ignore_ascii_case(text))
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
