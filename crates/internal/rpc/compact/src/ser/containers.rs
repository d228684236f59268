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
        // Never use the packed encoding for numbers within a value that has called `is_human_readable`. Such a value's bytes are compared
        // with other encodings of it.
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

/// Replaces the MessagePack array header at `start` by one with a 32-bit length, by which a later comparison recognizes a tuple. Returns
/// the end of the new header.
#[cold]
fn mark_as_tuple(out: &mut Vec<u8>, start: usize, length: usize) -> Result<usize> {
    out.truncate(start);
    put::marked(out, m::LIST32, be_length(length)?);
    Ok(out.len())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Packing {
    Off,
    /// No element is written yet. If the first one is a number or a tuple of numbers, the list is packed: written without a type byte for
    /// each number.
    Possible,
    /// All elements so far have this numeric type, and are written without type bytes.
    Of(Kind),
}

/// Writes a list or a map. If the length that serde declared was unknown or wrong, it rewrites the length in the header after the last
/// element.
pub(super) struct Items<'a, 'o> {
    encoder: &'a mut Encoder<'o>,
    kind: Counted,
    /// The offset in the output of the container's header. `content` is the offset of its first element.
    start: usize,
    content: usize,
    declared: usize,
    count: usize,
    /// The number of nesting levels that end with this container: 1, or 2 if it is the content of an enum's variant.
    levels: usize,
    packing: Packing,
}

impl Items<'_, '_> {
    /// Writes all elements of a list.
    #[inline]
    pub(super) fn collect<T: Serialize>(mut self, mut elements: impl Iterator<Item = T>) -> Result {
        let mut next = elements.next();
        // If the first element is a number or a tuple of numbers, write the list packed, without type bytes. A list of tuples is not packed
        // in the mode `Tuples::Marked`, where each tuple needs a header that identifies it.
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
        if let Some(mut element) = next {
            self.stop_packing()?;
            loop {
                self.item(&element)?;
                let Some(next) = elements.next() else { break };
                element = next;
            }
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

/// Writes a struct as the index of its list of field names, followed by the field values. The index is filled in at the end, because fields
/// may be skipped.
pub(super) struct Fields<'a, 'o> {
    encoder: &'a mut Encoder<'o>,
    start: usize,
    /// The list of the field names so far. It stays empty (`Node::ROOT`) while a value's binary representation is written, because structs
    /// are maps with inline names there.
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
                // In a derived `Serialize`, `entries` is a constant for most fields once this method is inlined, so the `match` costs
                // nothing.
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
