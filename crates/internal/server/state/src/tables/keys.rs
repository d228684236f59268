//! Keys of secondary indexes: several names in one byte string, which sorts by the first name, then by the next.

use crate::compact::is_plain;
use crate::fold::fold;
use crate::peer::Peer;
use crate::radix::{INLINE_KEY_BYTES, Key};

/// Like [`compose`], with the peer's name in front.
#[inline]
pub(crate) fn of_peer<const N: usize>(peer: Peer<'_>, names: [&[u8]; N]) -> Key {
    if let [name] = names[..]
        && peer.is_local()
        && name.len() + 2 * END.len() <= INLINE_KEY_BYTES
        && is_plain(name)
    {
        // Nearly all lookups take this way. The ends of both names are zeros, so only the name has to be written.
        let mut bytes = [0; INLINE_KEY_BYTES];
        bytes[END.len()..][..name.len()].copy_from_slice(name);
        return Key::inline_with_length(bytes, name.len() + 2 * END.len());
    }
    let mut key = Key::new();
    append(&mut key, peer.name());
    names.iter().for_each(|name| append(&mut key, name));
    key
}

/// Joins folded names, each with an end that no name contains. So no two lists of names share a key, and the key of fewer names
/// is a prefix of the keys of more.
pub(crate) fn compose(names: &[&[u8]]) -> Key {
    let mut key = Key::new();
    names.iter().for_each(|name| append(&mut key, name));
    key
}

#[inline]
fn append(key: &mut Key, name: &[u8]) {
    if !name.is_empty() {
        append_folded(key, name);
    }
    END.into_iter().for_each(|byte| key.push(byte));
}

fn append_folded(key: &mut Key, name: &[u8]) {
    if is_plain(name) {
        return key.extend_from_slice_copy(name);
    }
    for (position, piece) in fold(name).split(|byte| *byte == 0).enumerate() {
        if position > 0 {
            key.extend_from_slice_copy(&[0, ESCAPED]);
        }
        key.extend_from_slice_copy(piece);
    }
}

/// Splits a key into its names, which are folded.
pub(crate) fn decompose(key: &[u8]) -> Vec<Vec<u8>> {
    let (mut names, mut name) = (Vec::new(), Vec::new());
    let mut bytes = key.iter();
    while let Some(&byte) = bytes.next() {
        match byte {
            0 if bytes.next() == Some(&ESCAPED) => name.push(0),
            0 => names.push(std::mem::take(&mut name)),
            byte => name.push(byte),
        }
    }
    names
}

/// End of a name. It sorts before every other byte, so that `a` stands before `ab`.
const END: [u8; 2] = [0, 0];
/// Follows a zero byte that is part of a name.
const ESCAPED: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    #[test]
    fn any_byte_at_any_place_of_a_name_is_folded_and_escaped() {
        for length in [1, 7, 8, 9, 19] {
            for (place, byte) in (0..length).flat_map(|place| (0..=u8::MAX).map(move |byte| (place, byte))) {
                let mut name = vec![b'a'; length];
                name[place] = byte;
                assert_eq!(decompose(&compose(&[&name])), [fold(&name).into_owned()]);
            }
        }
    }

    #[test]
    fn a_local_key_is_composed_like_any_other() {
        for name in (0..70).flat_map(|length| [b'a', b'A', 0].map(|byte| vec![byte; length])) {
            assert_eq!(of_peer(Peer::LOCAL, [&name]), compose(&[b"", &name]));
        }
    }

    proptest! {
        #[test]
        fn different_names_make_different_keys_in_the_same_order(
            left in vec(vec(0u8..4, 0..4), 2), right in vec(vec(0u8..4, 0..4), 2),
        ) {
            let key = |names: &[Vec<u8>]| compose(&names.iter().map(Vec::as_slice).collect::<Vec<_>>());
            prop_assert_eq!(&decompose(&key(&left)), &left);
            prop_assert_eq!(key(&left).cmp(&key(&right)), left.cmp(&right));
            prop_assert!(key(&left).starts_with(&key(&left[..1])));
            prop_assert_eq!(key(&left).starts_with(&key(&right[..1])), left[0] == right[0]);
        }
    }
}
