//! Standard MessagePack by `rmp-serde`, within the limits that Consul's dialect has.
use std::{cell::Cell, fmt, io};

use proconsul_msgpack::{DEPTH_MAX, EncodeError};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeOwned, DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor},
};

use super::TOO_MANY_ELEMENTS;
use crate::Result;

/// Memory that an element counts, as in Consul's dialect.
const ELEMENT_BYTES: usize = 128;

/// Appends a value. It fails with [`EncodeError::TooLong`] if there is more to write once `out` is longer than `end`.
pub(super) fn encode(out: &mut Vec<u8>, value: &impl Serialize, end: usize) -> Result<(), EncodeError> {
    let start = out.len();
    rmp_serde::encode::write_named(&mut Limited { out, end }, value).map_err(|error| {
        let length = out.len();
        out.truncate(start);
        if length > end { EncodeError::TooLong(length) } else { serde::ser::Error::custom(error) }
    })
}

struct Limited<'a> {
    out: &'a mut Vec<u8>,
    end: usize,
}

impl io::Write for Limited<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.out.len() > self.end { Err(io::ErrorKind::FileTooLarge.into()) } else { self.out.write(bytes) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Decodes one value. `rmp-serde` does not limit memory, and nests deeper than a task's stack allows, so a first pass checks both.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8], memory_bytes_max: usize) -> Result<T> {
    let census = Census { elements_left: &Cell::new(memory_bytes_max / ELEMENT_BYTES), depth: 0 };
    let mut deserializer = rmp_serde::Deserializer::from_read_ref(bytes);
    census.deserialize(&mut deserializer)?;
    if census.deserialize(&mut deserializer).is_ok() {
        return Err("a second value follows the first".into());
    }
    Ok(rmp_serde::from_slice(bytes)?)
}

/// Counts the entries of maps, and the elements of lists other than numbers and bools. Its value is true for a number or a bool.
#[derive(Clone, Copy)]
struct Census<'a> {
    elements_left: &'a Cell<usize>,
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
        self.elements_left.set(self.elements_left.get().checked_sub(1).ok_or_else(|| E::custom(TOO_MANY_ELEMENTS))?);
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

    /// Skips an extension.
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
