//! Compares the names of nodes, services and checks without regard to letter case, as Consul does.

use std::borrow::Cow;

/// Folds a name to lower case, as Consul does in its indexes of nodes, services and checks.
///
/// A name in lower-case ASCII, by far the most common case, is borrowed. Non-ASCII letters are folded one by one,
/// without the Unicode rules that depend on context or change the number of letters. Bytes that are not UTF-8 are kept.
pub fn fold(name: &[u8]) -> Cow<'_, [u8]> {
    if name.iter().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase()) {
        return Cow::Borrowed(name);
    }
    if name.is_ascii() {
        return Cow::Owned(name.to_ascii_lowercase());
    }
    let mut folded = Vec::with_capacity(name.len());
    let mut letter = [0; 4];
    for chunk in name.utf8_chunks() {
        for original in chunk.valid().chars() {
            let mut lower = original.to_lowercase();
            let one = match (lower.next(), lower.next()) {
                (Some(one), None) => one,
                _ => original,
            };
            folded.extend_from_slice(one.encode_utf8(&mut letter).as_bytes());
        }
        folded.extend_from_slice(chunk.invalid());
    }
    Cow::Owned(folded)
}

/// True if two names are equal, letter case aside.
///
/// The cost depends on the shorter name, so a huge name in a request is not folded again for every row that it is compared with.
pub fn same(left: &[u8], right: &[u8]) -> bool {
    left == right || (may_have_equal_letters(left, right) && fold(left) == fold(right))
}

/// Returns false if the byte lengths alone show that `left` and `right` differ even when case is ignored. Case folding preserves the number
/// of letters, and a letter has one to four bytes in UTF-8.
fn may_have_equal_letters(left: &[u8], right: &[u8]) -> bool {
    left.len() / 4 <= right.len() && right.len() / 4 <= left.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_rule_out_only_names_that_cannot_be_equal() {
        let kelvins = "\u{212a}".repeat(100);
        assert!(same(kelvins.as_bytes(), &[b'k'; 100]) && same(&[b'K'; 100], kelvins.as_bytes()));
        assert!(!may_have_equal_letters(b"v1", &[b'v'; 100]) && !may_have_equal_letters(&[b'v'; 100], b"v1"));
    }

    #[test]
    fn case_is_folded_and_stray_bytes_are_kept() {
        let check = |name: &[u8], expected: &[u8]| assert_eq!(fold(name).as_ref(), expected);
        check(b"web-1", b"web-1");
        check(b"Web-1", b"web-1");
        check("\u{c4}Bc".as_bytes(), "\u{e4}bc".as_bytes());
        check(b"\xffAb\xc3", b"\xffab\xc3");
        assert!(same(b"WEB", b"web") && !same(b"\xff", b"\xfe"));
        assert!(matches!(fold(b"plain"), Cow::Borrowed(_)));
    }
}
