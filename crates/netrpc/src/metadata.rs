//! The metadata of one request, in one allocation.
//!
//! All keys and values are stored in one `String`, each prefixed by its length. A length is a varint with six bits per byte, least
//! significant first, and [`MORE`] is set in every byte but the last. The length bytes are therefore ASCII, so the whole buffer is valid
//! UTF-8 exactly if every key and value is.
use std::fmt;

/// The continuation bit of a length prefix. It is set if another byte of the length follows.
const MORE: u8 = 0x40;

/// The keys and values of a request's `Metadata`, in the order in which they were added.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Metadata(String);

impl Metadata {
    /// No metadata.
    pub const NONE: &Self = &Self(String::new());

    /// Builds the metadata from the entries of a received header. Returns `None` if a key or value is not UTF-8, or if a key is repeated.
    ///
    /// `bytes` is the size of the entries on the wire. It is used as the capacity, because the stored form is never larger.
    #[inline]
    pub(crate) fn from_wire<'b>(
        entries: impl Iterator<Item = (&'b [u8], &'b [u8])> + Clone,
        bytes: usize,
    ) -> Option<Self> {
        let mut joined = Vec::with_capacity(bytes);
        for (position, (key, value)) in entries.clone().enumerate() {
            if entries.clone().take(position).any(|(earlier, _)| earlier == key) {
                return None;
            }
            for text in [key, value] {
                write_length(text.len(), |byte| joined.push(byte));
                joined.extend_from_slice(text);
            }
        }
        String::from_utf8(joined).ok().map(Self)
    }

    /// Appends an entry, even if an entry with the same key exists.
    #[inline]
    pub fn push(&mut self, key: &str, value: &str) {
        self.0.reserve(key.len() + value.len() + 4);
        for text in [key, value] {
            write_length(text.len(), |byte| self.0.push(byte.into()));
            self.0.push_str(text);
        }
    }

    /// Returns the keys with their values.
    #[inline]
    pub fn entries(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        let mut rest = self.0.as_str();
        std::iter::from_fn(move || Some((take_text(&mut rest)?, take_text(&mut rest)?)))
    }

    /// Returns all values of `key`. Keys are compared without regard to ASCII case.
    #[inline]
    pub fn values<'m>(&'m self, key: &str) -> impl Iterator<Item = &'m str> {
        // Keys are nearly always in lower case, and the exact comparison is much cheaper.
        self.entries().filter(move |(own, _)| *own == key || own.eq_ignore_ascii_case(key)).map(|(_, value)| value)
    }

    /// Returns true if there is no entry.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the size of the allocation, in bytes.
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        self.0.capacity()
    }
}

impl<K: AsRef<str>, V: AsRef<str>> FromIterator<(K, V)> for Metadata {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut metadata = Self::default();
        for (key, value) in entries {
            metadata.push(key.as_ref(), value.as_ref());
        }
        metadata
    }
}

/// Leaves out the values, which may hold credentials.
impl fmt::Debug for Metadata {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.entries().map(|(key, _)| key)).finish()
    }
}

#[inline]
fn write_length(mut length: usize, mut push: impl FnMut(u8)) {
    while length >= usize::from(MORE) {
        push(MORE | (length as u8 % MORE));
        length /= usize::from(MORE);
    }
    push(length as u8);
}

/// Removes one length-prefixed string from the front of `rest`, and returns that string.
#[inline]
fn take_text<'t>(rest: &mut &'t str) -> Option<&'t str> {
    let (mut length, mut shift, mut start) = (0, 0, 0);
    loop {
        let byte = *rest.as_bytes().get(start)?;
        length |= usize::from(byte % MORE) << shift;
        start += 1;
        if byte < MORE {
            break;
        }
        shift += MORE.ilog2();
    }
    let text;
    (text, *rest) = rest.get(start..)?.split_at_checked(length)?;
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_any_length_and_content_come_back_in_their_order() {
        let texts: Vec<_> = [0, 1, 63, 64, 65, 4095, 4096, 300_000].map(|length| "@".repeat(length)).into();
        let mut entries: Vec<_> = texts.iter().zip(texts.iter().rev()).map(|(key, value)| (&**key, &**value)).collect();
        entries.push(("Größe", "\0"));
        let metadata: Metadata = entries.iter().copied().collect();
        assert!(metadata.entries().eq(entries.iter().copied()));
        assert!(metadata.values("gRöße").eq(["\0"]));
        let on_wire = entries.iter().map(|(key, value)| (key.as_bytes(), value.as_bytes()));
        assert_eq!(Metadata::from_wire(on_wire, 0), Some(metadata));
    }

    #[test]
    fn a_repeated_key_and_a_character_that_is_split_between_two_texts_are_refused() {
        let read = |entries: &[(&[u8], &[u8])]| Metadata::from_wire(entries.iter().copied(), 0);
        assert_eq!(read(&[(b"a", b"1"), (b"b", b"2"), (b"a", b"3")]), None);
        assert_eq!(read(&[(b"\xc3", b"\xb6")]), None);
    }
}
