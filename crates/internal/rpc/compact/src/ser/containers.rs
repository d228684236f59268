//! Writes lists, maps and records.
use proconsul_msgpack::DEPTH_MAX;
use serde::{Serialize, ser};

use super::{
    Encoder, Result, Tuples, pack,
    put::{self, Counted},
    shapes::Node,
};
use crate::{
    ENVELOPE_BYTES,
    error::BoxedError,
    marker as m,
    message::be_length,
    packed::Kind,
    probe::{Number, write_element},
};

impl<'o> Encoder<'o> {
    /// Begins a list or a map. Its end reduces the depth by `levels`, which is 2 if the container is the content of an enum's variant.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(super) fn items(&mut self, kind: Counted, length: Option<usize>, levels: usize) -> Result<Items<'_, 'o>> {
        self.enter()?;
        let declared = length.unwrap_or(0);
        let start = self.out.len();
        put::head(&mut self.out, kind, declared)?;
        // A part with two representations is compared byte by byte with other encodings, so it is never packed.
        let may_pack = matches!(kind, Counted::List)
            && pack::is_worthwhile(declared, self.depth, || self.out.get(self.start + ENVELOPE_BYTES).copied())
            && !self.two_forms.is_asked.get();
        let packing = if may_pack { Packing::Possible } else { Packing::Off };
        Ok(Items { start, content: self.out.len(), encoder: self, kind, declared, count: 0, levels, packing })
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(super) fn tuple(&mut self, length: usize, levels: usize) -> Result<Items<'_, 'o>> {
        let mut items = self.items(Counted::List, Some(length), levels)?;
        if items.encoder.tuples == Tuples::Marked {
            (items.content, items.packing) =
                (mark_as_tuple(&mut items.encoder.out, items.start, length)?, Packing::Off);
        }
        Ok(items)
    }

    #[inline]
    pub(super) fn fields(&mut self, levels: usize) -> Result<Fields<'_, 'o>> {
        self.enter()?;
        let start = self.out.len();
        self.out.extend_from_slice(&[m::RECORD8, 0]);
        Ok(Fields { encoder: self, start, node: Node::ROOT, entries: 0, levels })
    }
}

/// Replaces the list's head at `start` by one with a 32-bit length, which identifies a tuple. Returns the end of the new head.
#[cold]
fn mark_as_tuple(out: &mut Vec<u8>, start: usize, length: usize) -> Result<usize> {
    out.truncate(start);
    put::marked(out, m::LIST32, be_length(length)?);
    Ok(out.len())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Packing {
    Off,
    /// The list is packed if its first element is a number or a row of numbers.
    Possible,
    /// All elements so far are of this kind.
    Of(Kind),
}

/// Writes a list or a map. It corrects the head at the end if the length was unknown or wrong.
pub(super) struct Items<'a, 'o> {
    encoder: &'a mut Encoder<'o>,
    kind: Counted,
    /// The positions of the head and of the first element.
    start: usize,
    content: usize,
    declared: usize,
    count: usize,
    /// The amount by which the depth is reduced at the container's end.
    levels: usize,
    packing: Packing,
}

impl Items<'_, '_> {
    /// Writes all elements of a list.
    #[inline]
    pub(super) fn collect<T: Serialize>(mut self, mut elements: impl Iterator<Item = T>) -> Result {
        let mut next = elements.next();
        // Tuples are packed as rows only in `Tuples::Plain`, because `Tuples::Marked` needs a head for each tuple.
        if self.packing == Packing::Possible
            && let first = &mut [0; pack::ROW_BYTES_MAX]
            && let Some(kind) = next.as_ref().and_then(|element| write_element(element, first))
            && (kind.columns() == 0 || self.encoder.tuples == Tuples::Plain && self.encoder.depth < DEPTH_MAX.into())
        {
            self.begin_packing(kind, &first[..kind.stride()])?;
            let (count, other) = pack::extend(&mut self.encoder.out, kind, self.declared - 1, &mut elements);
            self.count += count;
            next = other.or_else(|| elements.next());
        }
        if next.is_some() {
            self.stop_packing()?;
        }
        while let Some(element) = next {
            self.item(&element)?;
            next = elements.next();
        }
        self.finish()
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        if self.packing != Packing::Off {
            match Number::of(value) {
                Some(number) if self.packing == Packing::Of(number.kind) => {
                    self.encoder.out.extend_from_slice(number.bytes());
                    self.count += 1;
                    return Ok(());
                }
                Some(first) if self.count == 0 => return self.begin_packing(first.kind, first.bytes()),
                _ => self.stop_packing()?,
            }
        }
        self.item(value)
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn begin_packing(&mut self, kind: Kind, first: &[u8]) -> Result {
        self.content = pack::begin(&mut self.encoder.out, self.start, kind, self.declared)?;
        self.packing = Packing::Of(kind);
        self.encoder.out.extend_from_slice(first);
        self.count += 1;
        Ok(())
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn stop_packing(&mut self) -> Result {
        if let Packing::Of(kind) = std::mem::replace(&mut self.packing, Packing::Off) {
            self.content = pack::unpack(&mut self.encoder.out, self.start, self.content, kind)?;
        }
        Ok(())
    }

    #[inline]
    fn item<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        self.count += 1;
        self.encoder.value(value)
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn finish(mut self) -> Result {
        self.encoder.depth -= self.levels;
        if let Packing::Of(kind) = self.packing {
            if self.count == self.declared
                && let Some(narrowed) = pack::narrow(&mut self.encoder.out, self.content, kind)
            {
                self.encoder.out[self.start + 1] = narrowed.to_byte();
                return Ok(());
            }
            self.stop_packing()?;
        }
        if self.count == self.declared {
            return Ok(());
        }
        self.encoder.replace_head(self.start..self.content, self.kind, self.count)
    }
}

macro_rules! lists {
    ($($trait:ident $method:ident,)*) => {$(
        impl ser::$trait for Items<'_, '_> {
            type Ok = ();
            type Error = BoxedError;

            #[cfg_attr(not(debug_assertions), inline(always))]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
                self.element(value)
            }

            #[cfg_attr(not(debug_assertions), inline(always))]
            fn end(self) -> Result {
                self.finish()
            }
        }
    )*};
}

lists! {
    SerializeSeq serialize_element,
    SerializeTuple serialize_element,
    SerializeTupleStruct serialize_field,
    SerializeTupleVariant serialize_field,
}

impl ser::SerializeMap for Items<'_, '_> {
    type Ok = ();
    type Error = BoxedError;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result {
        self.item(key)
    }

    #[inline]
    fn serialize_entry<K: Serialize + ?Sized, V: Serialize + ?Sized>(&mut self, key: &K, value: &V) -> Result {
        self.item(key)?;
        self.encoder.value(value)
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        self.encoder.value(value)
    }

    #[inline]
    fn end(self) -> Result {
        self.finish()
    }
}

/// Writes a record. Its shape is known only at its end, because fields may be skipped.
pub(super) struct Fields<'a, 'o> {
    encoder: &'a mut Encoder<'o>,
    start: usize,
    /// The list of the field names so far. Within a binary representation, where a struct is a map, it stays the root.
    node: Node,
    entries: usize,
    levels: usize,
}

impl Fields<'_, '_> {
    #[inline]
    fn finish(self) -> Result {
        let Self { encoder, start, node, entries, levels } = self;
        encoder.depth -= levels;
        let Some(number) = encoder.shapes.short_number(node) else {
            return encoder.end_other_record(start, node, entries);
        };
        encoder.out[start + 1] = number;
        Ok(())
    }
}

macro_rules! records {
    ($($trait:ident,)*) => {$(
        impl ser::$trait for Fields<'_, '_> {
            type Ok = ();
            type Error = BoxedError;

            #[cfg_attr(not(debug_assertions), inline(always))]
            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result {
                // Once this is inlined, the compiler knows the position of most fields.
                let known = match self.entries {
                    0 => self.encoder.known_first(name),
                    _ => self.encoder.shapes.known_next(self.node, name),
                };
                self.node = known.map_or_else(|| self.encoder.other_field(self.node, name), Ok)?;
                self.entries += 1;
                self.encoder.value(value)
            }

            #[inline]
            fn end(self) -> Result {
                self.finish()
            }
        }
    )*};
}

records! {
    SerializeStruct,
    SerializeStructVariant,
}
