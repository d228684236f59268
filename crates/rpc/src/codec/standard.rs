//! Encodes and decodes standard MessagePack with `rmp-serde`. Decoding limits the nesting depth and a request's number of elements, as this
//! library's decoder for Consul's MessagePack does.
use std::{cell::Cell, fmt};

use proconsul_msgpack::{DEPTH_MAX, EncodeError, internal::with_path};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeOwned, DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor},
};

use super::{ELEMENT_BYTES, Limit};
use crate::Result;

/// Appends a value.
pub(super) fn encode(out: &mut Vec<u8>, value: &impl Serialize) -> Result<(), EncodeError> {
    let start = out.len();
    rmp_serde::encode::write_named(out, value).map_err(|error| {
        out.truncate(start);
        serde::ser::Error::custom(error)
    })
}

/// Decodes one value. `rmp-serde` does not limit memory, and nests deeper than a task's stack allows, so a first pass checks both.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8], limit: Limit) -> Result<T> {
    let elements = if let Limit::Request(_) = limit { limit.memory_bytes() / ELEMENT_BYTES } else { usize::MAX };
    let census = Census { elements_left: &Cell::new(elements), limit, depth: 0 };
    let mut deserializer = rmp_serde::Deserializer::from_read_ref(bytes);
    census.deserialize(&mut deserializer)?;
    if census.deserialize(&mut deserializer).is_ok() {
        return Err("a second value follows the first".into());
    }
    let decoded = serde_path_to_error::deserialize(&mut rmp_serde::Deserializer::from_read_ref(bytes));
    decoded.map_err(|error| with_path(error.inner(), &error.path().to_string()).into())
}

/// A visitor that walks a message before it is decoded, to limit its nesting depth and its number of map entries and list elements.
///
/// Visiting a value returns true if it is a number or a bool. The enclosing list does not count such an element.
#[derive(Clone, Copy)]
struct Census<'a> {
    elements_left: &'a Cell<usize>,
    limit: Limit,
    depth: u16,
}

impl Census<'_> {
    fn deeper<E: Error>(self) -> Result<Self, E> {
        if self.depth == DEPTH_MAX {
            return Err(E::custom(format_args!("it is nested deeper than {DEPTH_MAX} levels")));
        }
        Ok(Self { depth: self.depth + 1, ..self })
    }

    fn count<E: Error>(self) -> Result<(), E> {
        self.elements_left
            .set(self.elements_left.get().checked_sub(1).ok_or_else(|| E::custom(self.limit.exceeded()))?);
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Census<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        deserializer.deserialize_any(self)
    }
}

macro_rules! scalars {
    ($($visit:ident($($type:ty)?) => $is_number:literal,)*) => {$(
        fn $visit<E>(self $(, _: $type)?) -> Result<bool, E> {
            Ok($is_number)
        }
    )*};
}

impl<'de> Visitor<'de> for Census<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    scalars! {
        visit_bool(bool) => true,
        visit_i64(i64) => true,
        visit_u64(u64) => true,
        visit_f64(f64) => true,
        visit_unit() => false,
        visit_str(&str) => false,
        visit_bytes(&[u8]) => false,
    }

    /// Skips a MessagePack extension value, which `rmp-serde` presents as a newtype struct.
    fn visit_newtype_struct<D: Deserializer<'de>>(self, extension: D) -> Result<bool, D::Error> {
        IgnoredAny::deserialize(extension).map(|_| false)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<bool, A::Error> {
        let inner = self.deeper()?;
        while let Some(is_number) = list.next_element_seed(inner)? {
            if !is_number {
                self.count()?;
            }
        }
        Ok(false)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<bool, A::Error> {
        let inner = self.deeper()?;
        while map.next_entry_seed(inner, inner)?.is_some() {
            self.count()?;
        }
        Ok(false)
    }
}
