//! Go's string: any bytes, cheap to clone.

mod counted; // the reference-counted forms

use std::borrow::{Borrow, Cow};
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use serde::de::{self, Deserialize, Deserializer, Visitor};
use serde::ser::{Serialize, Serializer};

use self::counted::{Counted, Heap};
use crate::UnknownFields;
use crate::buffered::{is_buffer, is_buffered, writes_text};
use crate::marked::{self, Unmarked};
use crate::shared::counted;

/// Longest string that is stored inline, without an allocation.
pub(crate) const INLINE_BYTES_MAX: usize = 22;

/// Go's string: usually UTF-8, but never checked. It is compared, ordered and hashed by its bytes, like a byte slice (so a
/// `HashMap<GoStr, _>` accepts `&[u8]` for lookups).
///
/// It has the size of a `String`. Up to 22 bytes are stored inline; a longer string is reference-counted, so that a clone is
/// cheap.
///
/// If the string is the `#[wire(carrier)]` field of a structure (see [`Carrier`](crate::Carrier)), it also stores the fields that were
/// unknown when that structure was decoded. They are cloned with the string, and are no part of its text.
#[derive(Clone)]
pub struct GoStr(Repr);

#[derive(Clone)]
enum Repr {
    // The first variant, so that an empty string is all zeros, and initializing a structure of strings only clears memory.
    Inline { len: u8, bytes: [u8; INLINE_BYTES_MAX] },
    Static(&'static [u8]),
    Counted(Counted),
}

const _: () = assert!(size_of::<GoStr>() == 24 && size_of::<Option<GoStr>>() == 24);

impl Repr {
    const EMPTY: Self = Self::Inline { len: 0, bytes: [0; INLINE_BYTES_MAX] };

    /// Stores a short string inline; `None` for a longer one.
    #[inline]
    fn inline(from: &[u8]) -> Option<Self> {
        let mut bytes = [0; INLINE_BYTES_MAX];
        bytes.get_mut(..from.len())?.copy_from_slice(from);
        Some(Self::Inline { len: from.len() as u8, bytes })
    }

    fn owned(from: &[u8]) -> Self {
        Self::Counted(Counted::new(Heap::Owned(from.into())))
    }

    /// Refers to `len` bytes of `of` from `at`; `None` if the numbers do not fit 32 bits.
    fn part(of: Arc<Bytes>, at: usize, len: usize) -> Option<Self> {
        Some(Self::Counted(Counted::new(Heap::Part { of, at: at.try_into().ok()?, len: len.try_into().ok()? })))
    }

    #[inline]
    fn heap(&self) -> Option<&Heap> {
        if let Self::Counted(counted) = self { Some(counted.heap()) } else { None }
    }

    #[inline]
    fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Inline { len, bytes } => bytes.get(..usize::from(*len)).unwrap_or_default(),
            _ => self.outline_bytes(),
        }
    }

    /// Returns the bytes of a string that is not inline. Kept out of [`Self::as_bytes`], so that the usual case is small.
    #[inline(never)]
    fn outline_bytes(&self) -> &[u8] {
        match self {
            Self::Inline { .. } => &[],
            Self::Static(bytes) => bytes,
            Self::Counted(counted) => match counted.heap() {
                Heap::Owned(bytes) => bytes,
                Heap::Carrying(both) => both.0.as_bytes(),
                Heap::Part { of, at, len } => {
                    of.get(*at as usize..).and_then(|rest| rest.get(..*len as usize)).unwrap_or_default()
                }
                Heap::Released => &[],
            },
        }
    }
}

impl GoStr {
    /// The empty string.
    pub const EMPTY: Self = Self(Repr::EMPTY);

    /// Creates a string from static text, without allocating.
    pub const fn from_static(text: &'static str) -> Self {
        Self(Repr::Static(text.as_bytes()))
    }

    /// Returns the bytes.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }

    /// Returns the text, if it is UTF-8.
    pub fn to_str(&self) -> Option<&str> {
        std::str::from_utf8(self).ok()
    }

    /// Returns the text, with invalid UTF-8 replaced.
    pub fn to_str_lossy(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(self)
    }

    /// Returns the bytes: shared if the string is static or part of a buffer, otherwise copied.
    pub fn into_bytes(self) -> Bytes {
        match (&self.0, self.0.heap()) {
            (Repr::Static(bytes), _) => Bytes::from_static(bytes),
            (_, Some(Heap::Part { of, .. })) => of.slice_ref(self.as_bytes()),
            (_, Some(Heap::Carrying(both))) => both.0.clone().into_bytes(),
            _ => Bytes::copy_from_slice(self.as_bytes()),
        }
    }

    /// Replaces the text, and keeps the unknown fields that are attached to the string.
    #[inline]
    pub fn set_text(&mut self, text: Self) {
        let old = std::mem::replace(self, text.into_text());
        if let Some(fields) = old.attached() {
            self.attach(fields.clone());
        }
    }

    /// Returns the unknown msgpack fields that this string stores for its structure, if it is that structure's `#[wire(carrier)]` field.
    #[inline]
    pub(crate) fn attached(&self) -> Option<&UnknownFields> {
        if let Some(Heap::Carrying(both)) = self.0.heap() { Some(&both.1) } else { None }
    }

    /// Stores a structure's unknown msgpack fields beside this string's text, replacing any earlier ones. The structure thus needs no extra
    /// field for them.
    pub(crate) fn attach(&mut self, fields: UnknownFields) {
        let text = std::mem::take(self).into_text();
        self.0 = Repr::Counted(Counted::new(Heap::Carrying(Arc::new((text, fields)))));
    }

    #[inline]
    fn into_text(self) -> Self {
        if let Some(Heap::Carrying(both)) = self.0.heap() { both.0.clone() } else { self }
    }

    /// Sets the string to bytes from the input. A long string refers to the input's buffer if that is known; others are copied.
    #[inline]
    fn fill(&mut self, from: &[u8]) {
        if from.len() > INLINE_BYTES_MAX {
            return self.fill_long(from);
        }
        if !matches!(self.0, Repr::Inline { .. }) {
            self.0 = Repr::EMPTY;
        }
        if let Repr::Inline { len, bytes } = &mut self.0
            && let Some(place) = bytes.get_mut(..from.len())
        {
            // Most strings of a request are empty. Skip the copy for them, because a copy of variable length costs a call to `memcpy`.
            if !from.is_empty() {
                place.copy_from_slice(from);
            }
            *len = from.len() as u8;
        }
    }

    #[inline(never)]
    fn fill_long(&mut self, from: &[u8]) {
        let shared = counted(from).and_then(|(of, at)| Repr::part(of, at, from.len()));
        self.0 = shared.unwrap_or_else(|| Repr::owned(from));
    }
}

impl Default for GoStr {
    #[inline]
    fn default() -> Self {
        Self::EMPTY
    }
}

impl PartialEq for GoStr {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl Eq for GoStr {}

impl PartialOrd for GoStr {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for GoStr {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_bytes().cmp(other.as_bytes())
    }
}

impl Hash for GoStr {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_bytes().hash(state);
    }
}

impl Deref for GoStr {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl AsRef<[u8]> for GoStr {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl Borrow<[u8]> for GoStr {
    #[inline]
    fn borrow(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl From<&str> for GoStr {
    fn from(text: &str) -> Self {
        text.as_bytes().into()
    }
}

impl From<String> for GoStr {
    fn from(text: String) -> Self {
        text.as_bytes().into()
    }
}

impl From<&[u8]> for GoStr {
    fn from(bytes: &[u8]) -> Self {
        Self(Repr::inline(bytes).unwrap_or_else(|| Repr::owned(bytes)))
    }
}

impl From<Vec<u8>> for GoStr {
    fn from(bytes: Vec<u8>) -> Self {
        bytes.as_slice().into()
    }
}

impl From<Bytes> for GoStr {
    /// Refers to the buffer, unless the string fits inline.
    fn from(bytes: Bytes) -> Self {
        let long = || Repr::part(Arc::new(bytes.clone()), 0, bytes.len()).unwrap_or_else(|| Repr::owned(&bytes));
        Self(Repr::inline(&bytes).unwrap_or_else(long))
    }
}

impl From<GoStr> for Bytes {
    fn from(text: GoStr) -> Self {
        text.into_bytes()
    }
}

impl PartialEq<str> for GoStr {
    fn eq(&self, other: &str) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl PartialEq<&str> for GoStr {
    fn eq(&self, other: &&str) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl fmt::Display for GoStr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.to_str_lossy())
    }
}

impl fmt::Debug for GoStr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.to_str_lossy(), f)
    }
}

impl Serialize for GoStr {
    #[inline]
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        marked::serialize(self, serializer)
    }
}

impl Serialize for Unmarked<'_, GoStr> {
    #[inline]
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Where serde buffers a flattened enum's variant, its serializer claims to be human-readable whatever the real format is. So pass
        // it invalid UTF-8 as bytes, instead of replacing that.
        if writes_text(&serializer) && (!is_buffer::<S>() || str::from_utf8(self.0).is_ok()) {
            serializer.serialize_str(&self.0.to_str_lossy())
        } else {
            serializer.serialize_bytes(self.0)
        }
    }
}

impl<'de> Deserialize<'de> for GoStr {
    #[inline]
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut text = Self::EMPTY;
        Self::deserialize_in_place(deserializer, &mut text)?;
        Ok(text)
    }

    #[inline]
    fn deserialize_in_place<D: Deserializer<'de>>(deserializer: D, place: &mut Self) -> Result<(), D::Error> {
        if is_buffered(&deserializer) {
            return deserializer.deserialize_any(Fill(place));
        }
        // For `deserialize_identifier`, this crate's decoder returns a string's bytes without checking for UTF-8. Other formats return
        // text.
        deserializer.deserialize_identifier(Fill(place))
    }
}

/// Deserializes a string in place.
struct Fill<'a>(&'a mut GoStr);

impl<'de> Visitor<'de> for Fill<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    #[inline]
    fn visit_borrowed_bytes<E: de::Error>(self, bytes: &'de [u8]) -> Result<(), E> {
        self.0.fill(bytes);
        Ok(())
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<(), E> {
        *self.0 = bytes.into();
        Ok(())
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<(), E> {
        self.visit_bytes(text.as_bytes())
    }

    fn visit_unit<E: de::Error>(self) -> Result<(), E> {
        *self.0 = GoStr::EMPTY;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    /// Returns texts with lengths around [`INLINE_BYTES_MAX`].
    fn texts() -> impl Iterator<Item = Vec<u8>> {
        [0, 1, 7, 21, 22, 23, 24, 100].into_iter().map(|len| (b'a'..=b'z').cycle().take(len).collect())
    }

    fn made(text: &[u8]) -> [GoStr; 5] {
        let buffer = Bytes::from([b"before ", text, b" after"].concat());
        let bytes = crate::to_vec(&GoStr::from(text)).unwrap();
        [
            text.into(),
            text.to_vec().into(),
            buffer.slice(7..7 + text.len()).into(),
            String::from_utf8(text.to_vec()).unwrap().into(),
            crate::from_bytes(&Bytes::from(bytes)).unwrap(),
        ]
    }

    #[test]
    fn every_representation_has_the_same_bytes() {
        for text in texts() {
            let map = HashMap::from([(GoStr::from(text.as_slice()), ())]);
            for it in made(&text) {
                assert_eq!((it.as_bytes(), it.clone().into_bytes()), (&*text, Bytes::from(text.clone())));
                assert_eq!((&it, it.cmp(&text.as_slice().into())), (&it.clone(), Ordering::Equal));
                assert!(map.contains_key(&it) && map.contains_key(text.as_slice()));
                assert!(it < GoStr::from_static("b"));
            }
        }
    }

    #[test]
    fn a_buffer_is_freed_with_the_last_string_that_refers_to_it() {
        let buffer = Bytes::from(vec![b'x'; 100]);
        let mut text = GoStr::from(buffer.clone());
        text.attach(UnknownFields::default());
        let clone = text.clone();
        drop(text);
        assert!(!buffer.is_unique());
        drop(clone);
        assert!(buffer.is_unique());
    }

    #[test]
    fn a_string_read_over_another_leaves_nothing_of_it() {
        for before in texts() {
            for text in texts() {
                for mut place in made(&before) {
                    let bytes = crate::to_vec(&GoStr::from(text.as_slice())).unwrap();
                    crate::Decoder::new(&bytes).decode_seed(crate::fields::InPlace(&mut place)).unwrap();
                    assert_eq!(place.as_bytes(), text);
                }
            }
        }
    }

    #[test]
    fn only_long_strings_refer_to_the_buffer_that_is_read() {
        for (len, shared) in [(22, false), (23, true), (100, true)] {
            let text = vec![b'x'; len];
            let parent = Bytes::from(crate::to_vec(&[text.as_slice(), &text].map(GoStr::from)).unwrap());
            let read: Vec<GoStr> = crate::from_bytes(&parent).unwrap();
            for it in read {
                assert_eq!(parent.as_ptr_range().contains(&it.as_bytes().as_ptr()), shared, "{len}");
                assert_eq!(parent.as_ptr_range().contains(&it.into_bytes().as_ptr()), shared, "{len}");
            }
        }
    }
}
