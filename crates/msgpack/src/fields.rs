//! Support for the derive's code: keys sorted at compile time, fields written by number and read by key or position.
//!
//! Not for use by hand. Fields are numbered in declaration order, with the fields of embedded structures in place.

use std::fmt;

use serde::de::{Deserialize, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde::ser::{Serialize, SerializeStruct};

use crate::buffered::{self, UnlessNil, is_buffered};

/// Largest number of fields of a structure, embedded ones included. Consul's largest has below 100.
pub(crate) const FIELDS_MAX: usize = 256;

/// The msgpack keys of a structure's fields, in declaration order. The derive's code builds the list at compile time.
#[derive(Clone, Copy, Debug)]
pub struct Keys {
    names: [&'static str; FIELDS_MAX],
    len: usize,
}

impl Keys {
    /// No keys.
    pub const NONE: Self = Self { names: [""; FIELDS_MAX], len: 0 };

    /// Appends a key.
    pub const fn key(mut self, name: &'static str) -> Self {
        self.names[self.len] = name;
        self.len += 1;
        self
    }

    /// Appends the keys of an embedded structure.
    pub const fn embed(mut self, other: &Self) -> Self {
        let mut i = 0;
        while i < other.len {
            self = self.key(other.names[i]);
            i += 1;
        }
        self
    }

    /// Returns the number of keys.
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns true if there are no keys.
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the first `N` keys.
    pub const fn exact<const N: usize>(&self) -> [&'static str; N] {
        let mut out = [""; N];
        let mut i = 0;
        while i < N {
            out[i] = self.names[i];
            i += 1;
        }
        out
    }
}

/// A structure's field numbers, sorted by the fields' msgpack keys. Go's codec writes fields in this order.
#[derive(Clone, Copy, Debug)]
pub struct Order {
    numbers: [u8; FIELDS_MAX],
    /// Position of each field number in `numbers`.
    places: [u8; FIELDS_MAX],
    len: usize,
}

impl Order {
    /// Sorts `keys`. Two fields with the same key do not compile, embedded ones included:
    ///
    /// ```compile_fail
    /// #[derive(Default, proconsul_msgpack::Wire)]
    /// struct Inner {
    ///     key: u8,
    /// }
    /// #[derive(Default, proconsul_msgpack::Wire)]
    /// struct Outer {
    ///     #[wire(embed)]
    ///     inner: Inner,
    ///     key: u8,
    /// }
    /// proconsul_msgpack::to_vec(&Outer::default());
    /// ```
    pub const fn of(keys: &Keys) -> Self {
        let mut out = Self { numbers: [0; FIELDS_MAX], places: [0; FIELDS_MAX], len: 0 };
        while out.len < keys.len {
            let key = keys.names[out.len].as_bytes();
            let mut at = out.len;
            while at > 0 {
                let before = keys.names[out.numbers[at - 1] as usize].as_bytes();
                match compare(before, key) {
                    0 => panic!("two fields have the same key"),
                    1 => out.numbers[at] = out.numbers[at - 1],
                    _ => break,
                }
                at -= 1;
            }
            out.numbers[at] = out.len as u8;
            out.len += 1;
        }
        let mut place = 0;
        while place < out.len {
            out.places[out.numbers[place] as usize] = place as u8;
            place += 1;
        }
        out
    }

    /// Returns the field numbers.
    #[inline]
    pub fn as_slice(&self) -> &[u8] {
        &self.numbers[..self.len]
    }

    /// Returns the number of the field with this key, and the numbers of the fields that come after it when sorted by key.
    #[cold]
    #[inline(never)]
    fn find(&self, field_number: fn(&[u8]) -> Option<usize>, key: &[u8]) -> Option<(usize, &[u8])> {
        let number = field_number(key)?;
        let next = self.places.get(number).and_then(|place| self.as_slice().get(usize::from(*place) + 1..));
        Some((number, next.unwrap_or_default()))
    }
}

/// Returns -1, 0 or 1 if `a` is below, equal to or above `b`.
const fn compare(a: &[u8], b: &[u8]) -> i8 {
    let mut i = 0;
    while i < a.len() && i < b.len() {
        if a[i] != b[i] {
            return if a[i] < b[i] { -1 } else { 1 };
        }
        i += 1;
    }
    if a.len() == b.len() {
        return 0;
    }
    if a.len() < b.len() { -1 } else { 1 }
}

/// Keys of a structure, and the writer of its fields.
pub trait Fields {
    /// Keys in declaration order.
    const KEYS: &'static Keys;
    /// The msgpack keys of the structure's fields in declaration order, as a slice for use at run time.
    ///
    /// This default refers to `KEYS`, a fixed array of 256 entries, which puts 4 KB into the program for each structure. So the derive
    /// replaces it with an array of the exact length wherever the structure is not generic.
    const NAMES: &'static [&'static str] = Self::KEYS.names.split_at(Self::KEYS.len).0;
    /// The structure's field numbers, sorted by the fields' keys, which is the order in which the fields are serialized.
    const ORDER: &'static Order = &Order::of(Self::KEYS);

    /// Returns the number of the field with this key.
    fn field_number(key: &[u8]) -> Option<usize>;

    /// Returns the number of fields that are written.
    fn fields_present(&self) -> usize;

    /// Writes one field, or nothing if it is left out.
    ///
    /// # Errors
    /// An error of the field's value or of `out`.
    fn write_field<S: SerializeStruct>(&self, number: usize, out: &mut S) -> Result<(), S::Error>;
}

/// Writes all fields in the order of their keys, as Go's codec does.
///
/// The derive cannot sort the fields of a structure that embeds others, because their keys are known only as constants at compile time. So
/// this function unrolls the first 24 positions of the sorted order. With a constant field number, the compiler keeps only one arm of
/// [`Fields::write_field`], and needs no jump table.
///
/// # Errors
/// An error of a field's value or of `out`.
#[inline]
pub fn write_sorted<T: Fields, S: SerializeStruct>(value: &T, out: &mut S) -> Result<(), S::Error> {
    macro_rules! places {
        ($($place:literal)* ; $others:literal..) => {
            $(if const { $place < T::ORDER.len } {
                value.write_field(const { T::ORDER.numbers[$place] as usize }, out)?;
            })*
            if const { $others < T::ORDER.len } {
                for number in &T::ORDER.as_slice()[$others..] {
                    value.write_field(usize::from(*number), out)?;
                }
            }
        };
    }
    places!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23; 24..);
    Ok(())
}

/// Reader of a structure's fields.
pub trait ReadFields<'de>: Fields + Default {
    /// Reads the next value into one field. Returns false at the end of a list.
    ///
    /// # Errors
    /// An error of the field's type or of `from`.
    fn read_field<R: ReadNext<'de>>(&mut self, number: usize, from: &mut R) -> Result<bool, R::Error>;

    /// Gives the fields with `#[wire(default = "path")]` their values, before the input is read.
    #[inline]
    fn set_defaults(&mut self) {}
}

/// A public structure whose crate compiles its msgpack codec.
///
/// Serde's functions are generic, so each crate that encodes or decodes a structure would compile the codec of that structure and of all
/// its fields again. But the compiler reuses an instance of an `#[inline(never)]` function that a dependency has compiled. The derive puts
/// that attribute on the codec, and this trait's method, which is not generic, makes the defining crate compile an instance. Nothing calls
/// the method.
pub trait Precompiled {
    /// Returns the addresses of the structure's msgpack encoder and decoder. Taking them forces the defining crate to compile both.
    fn codec_addresses() -> [*const (); 2];
}

/// Returns the addresses of a type's encoder and decoder.
#[inline]
pub fn codec_addresses<T: Serialize + Deserialize<'static>>() -> [*const (); 2] {
    let encode = T::serialize::<crate::ser::Encoder<'static>>;
    let decode = T::deserialize::<&'static mut crate::de::Deserializer<'static>>;
    [encode as *const (), decode as *const ()]
}

/// Yields the next field value to a structure that is being deserialized, from either a map or a list.
pub trait ReadNext<'de> {
    /// Error of the source.
    type Error;

    /// Returns the next value, or `None` at the end of a list.
    ///
    /// # Errors
    /// An error of the value's type or of the format.
    fn next<T: Deserialize<'de>>(&mut self) -> Result<Option<T>, Self::Error>;

    /// Reads the next value into `field`. Returns false at the end of a list.
    ///
    /// # Errors
    /// As [`ReadNext::next`].
    fn next_into<T: Deserialize<'de>>(&mut self, field: &mut T) -> Result<bool, Self::Error>;
}

/// Deserializes a value in place.
pub(crate) struct InPlace<'a, T>(pub(crate) &'a mut T);

impl<'de, T: Deserialize<'de>> DeserializeSeed<'de> for InPlace<'_, T> {
    type Value = ();

    #[inline]
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        T::deserialize_in_place(deserializer, self.0)
    }
}

/// Deserializes a field, which has its default value, in place.
struct Field<'a, T>(&'a mut T);

impl<'de, T: Deserialize<'de>> DeserializeSeed<'de> for Field<'_, T> {
    type Value = ();

    #[inline]
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        if is_buffered(&deserializer) {
            return deserializer.deserialize_option(UnlessNil(InPlace(self.0)));
        }
        T::deserialize_in_place(deserializer, self.0)
    }
}

pub(crate) struct FromMap<'a, A>(pub(crate) &'a mut A);

impl<'de, A: MapAccess<'de>> ReadNext<'de> for FromMap<'_, A> {
    type Error = A::Error;

    #[inline]
    fn next<T: Deserialize<'de>>(&mut self) -> Result<Option<T>, A::Error> {
        self.0.next_value().map(Some)
    }

    #[inline]
    fn next_into<T: Deserialize<'de>>(&mut self, field: &mut T) -> Result<bool, A::Error> {
        self.0.next_value_seed(Field(field)).map(|()| true)
    }
}

/// Reads a structure's field values by position from a list. Peers normally send maps, so these methods are not inlined, to keep the code
/// small.
pub(crate) struct FromSeq<'a, A>(pub(crate) &'a mut A);

impl<'de, A: SeqAccess<'de>> ReadNext<'de> for FromSeq<'_, A> {
    type Error = A::Error;

    #[inline(never)]
    fn next<T: Deserialize<'de>>(&mut self) -> Result<Option<T>, A::Error> {
        self.0.next_element()
    }

    #[inline(never)]
    fn next_into<T: Deserialize<'de>>(&mut self, field: &mut T) -> Result<bool, A::Error> {
        Ok(self.0.next_element_seed(InPlace(field))?.is_some())
    }
}

/// Reads into a structure that has its default value: from a map by key, from a list by position, or nothing from nil.
///
/// # Errors
/// An error of a field's type or of the format.
#[inline(never)]
pub fn read_struct<'de, T: ReadFields<'de>, D: Deserializer<'de>>(
    name: &'static str,
    deserializer: D,
    place: &mut T,
) -> Result<(), D::Error> {
    crate::de::memory::charge_struct::<T, D::Error>()?;
    buffered::deserialize_struct(deserializer, name, T::NAMES, FieldsVisitor(place))
}

/// Reads fields into a structure that has its default value.
struct FieldsVisitor<'a, T>(&'a mut T);

impl<'de, T: ReadFields<'de>> Visitor<'de> for FieldsVisitor<'_, T> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a structure")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let mut expected =
            Expected { next: T::ORDER.as_slice(), names: T::NAMES, order: T::ORDER, field_number: T::field_number };
        while let Some(number) = map.next_key_seed(&mut expected)? {
            match number {
                Some(number) => {
                    self.0.read_field(number, &mut FromMap(&mut map))?;
                }
                None => {
                    map.next_value::<serde::de::IgnoredAny>()?;
                }
            }
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, seq: A) -> Result<(), A::Error> {
        read_by_position(self.0, seq)
    }
}

/// Reads the elements of a list into the fields, in declaration order.
#[cold]
#[inline(never)]
pub(crate) fn read_by_position<'de, T: ReadFields<'de>, A: SeqAccess<'de>>(
    place: &mut T,
    mut seq: A,
) -> Result<(), A::Error> {
    for number in 0..T::NAMES.len() {
        if !place.read_field(number, &mut FromSeq(&mut seq))? {
            break;
        }
    }
    Ok(())
}

/// A visitor that converts a map key to the number of the struct field with that name. Peers usually write all fields sorted by key, so it
/// first tries the field that comes next in that order.
struct Expected {
    /// The numbers of the fields whose keys sort after the key that was read last. The first of them is expected next.
    next: &'static [u8],
    names: &'static [&'static str],
    order: &'static Order,
    field_number: fn(&[u8]) -> Option<usize>,
}

impl Expected {
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn number_of(&mut self, key: &[u8]) -> Option<usize> {
        if let [number, next @ ..] = self.next
            && self.names.get(usize::from(*number)).is_some_and(|name| same(key, name.as_bytes()))
        {
            self.next = next;
            return Some(usize::from(*number));
        }
        let (number, next) = self.order.find(self.field_number, key)?;
        self.next = next;
        Some(number)
    }
}

/// Compares two keys, without a function call for keys of usual length.
#[inline]
fn same(a: &[u8], b: &[u8]) -> bool {
    if a.len() != b.len() {
        return false;
    }
    if let (Some(first), Some(last)) = (a.first_chunk::<8>(), a.last_chunk::<8>()) {
        return b.first_chunk() == Some(first) && b.last_chunk() == Some(last) && (a.len() <= 16 || a == b);
    }
    if let (Some(first), Some(last)) = (a.first_chunk::<4>(), a.last_chunk::<4>()) {
        return b.first_chunk() == Some(first) && b.last_chunk() == Some(last);
    }
    a.iter().eq(b)
}

impl<'de> DeserializeSeed<'de> for &mut Expected {
    type Value = Option<usize>;

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Option<usize>, D::Error> {
        deserializer.deserialize_identifier(self)
    }
}

impl Visitor<'_> for &mut Expected {
    type Value = Option<usize>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field's name")
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn visit_borrowed_bytes<E>(self, key: &[u8]) -> Result<Option<usize>, E> {
        Ok(self.number_of(key))
    }

    #[inline]
    fn visit_bytes<E>(self, key: &[u8]) -> Result<Option<usize>, E> {
        Ok(self.number_of(key))
    }

    #[inline]
    fn visit_str<E>(self, key: &str) -> Result<Option<usize>, E> {
        Ok(self.number_of(key.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_the_same_when_all_their_bytes_are() {
        let key = b"DeregisterCriticalServiceAfter";
        for len in 0..=key.len() {
            let key = &key[..len];
            assert!(same(key, key));
            assert!(!same(key, &[key, b"x"].concat()) && !same(&[key, b"x"].concat(), key));
            for at in 0..len {
                let mut other = key.to_vec();
                other[at] ^= 1;
                assert!(!same(key, &other) && !same(&other, key), "{at} of {len}");
            }
        }
    }
}
