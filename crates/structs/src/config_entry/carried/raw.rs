//! Encodes and decodes the RPC messages that contain config entries.
//!
//! Each message is one msgpack byte string, whose content is several msgpack values in sequence, such as an entry's kind followed by the
//! entry.

use std::{fmt, marker::PhantomData};

use proconsul_msgpack::{
    DecodeError, Decoder, EncodeError, GoStr, Layout, Shape, Shaped, StructShape, Wire, encode_into,
    internal::RAW_VALUE,
};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, DeserializeOwned, Visitor},
    ser,
};

use super::{
    ConfigEntryOp, ConfigEntryRequest, ConfigEntryResponse, IndexedConfigEntries, IndexedGenericConfigEntries,
};
use crate::{
    List,
    config_entry::{
        ConfigEntry, ConfigEntryKind,
        kinds::{ReadAs, read_as},
    },
    json,
    query::{QueryMeta, WriteRequest},
};

/// A message that is encoded as one msgpack byte string, whose content is several msgpack values in sequence.
trait Sequence: Sized + Default {
    /// Appends the message's msgpack values to `out`, without the header of the enclosing byte string.
    fn write(&self, out: &mut Vec<u8>) -> Result<(), EncodeError>;

    /// Decodes the message from the content of the enclosing byte string. Trailing bytes are ignored, as in Consul.
    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError>;
}

/// The fields of a [`ConfigEntryRequest`] as they are encoded after the entry's kind. `E` is the type of the config entry.
#[derive(Wire, Default)]
struct RequestFields<E> {
    op: ConfigEntryOp,
    datacenter: GoStr,
    entry: E,
    #[wire(embed)]
    write_request: WriteRequest,
}

/// The last of the three msgpack values that encode an [`IndexedConfigEntries`], after the number of entries and the name of their kind.
/// `E` is the type of the config entries.
#[derive(Wire, Default)]
struct IndexedFields<E> {
    kind: GoStr,
    entries: List<E>,
    #[wire(embed)]
    query_meta: QueryMeta,
}

/// A [`ReadAs`] step that decodes the decoder's next value into a `T`, which is a config entry or a message that contains entries.
struct Next<'a, 'de, T>(&'a mut Decoder<'de>, PhantomData<T>);

impl<'a, 'de, T> Next<'a, 'de, T> {
    fn of(from: &'a mut Decoder<'de>) -> Self {
        Self(from, PhantomData)
    }
}

impl ReadAs for Next<'_, '_, ConfigEntry> {
    type Output = Result<ConfigEntry, DecodeError>;

    fn read_as<E>(self, entry: impl Fn(E) -> ConfigEntry) -> Self::Output
    where
        E: Serialize + DeserializeOwned + Default,
    {
        self.0.decode().map(entry)
    }
}

impl ReadAs for Next<'_, '_, ConfigEntryRequest> {
    type Output = Result<ConfigEntryRequest, DecodeError>;

    fn read_as<E>(self, entry: impl Fn(E) -> ConfigEntry) -> Self::Output
    where
        E: Serialize + DeserializeOwned + Default,
    {
        let own: RequestFields<E> = self.0.decode()?;
        let RequestFields { op, datacenter, entry: content, write_request } = own;
        Ok(ConfigEntryRequest { op, datacenter, entry: entry(content), write_request })
    }
}

impl ReadAs for Next<'_, '_, IndexedConfigEntries> {
    type Output = Result<IndexedConfigEntries, DecodeError>;

    fn read_as<E>(self, entry: impl Fn(E) -> ConfigEntry) -> Self::Output
    where
        E: Serialize + DeserializeOwned + Default,
    {
        let own: IndexedFields<E> = self.0.decode()?;
        let entries = own.entries.map(|entries| entries.into_iter().map(entry).collect());
        Ok(IndexedConfigEntries { kind: own.kind.into(), entries, query_meta: own.query_meta })
    }
}

/// Decodes the next value as a config entry kind. Returns `None` for the empty string, which means that there is no entry.
fn kind(from: &mut Decoder<'_>) -> Result<Option<ConfigEntryKind>, DecodeError> {
    let word: GoStr = from.decode()?;
    Ok((!word.is_empty()).then(|| word.into()))
}

/// Returns the error for a config entry whose kind is empty, with the same text as Consul's error.
fn no_kind() -> DecodeError {
    de::Error::custom("invalid config entry kind: ")
}

/// Writes the config entry's kind, followed by the entry.
fn write_entry(entry: &ConfigEntry, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    write_kind(entry, out)?;
    encode_into(out, entry)
}

fn write_kind(entry: &ConfigEntry, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    match entry.kind() {
        kind if kind == ConfigEntryKind::default() => {
            Err(ser::Error::custom("a config entry without a kind has no encoding"))
        }
        kind => encode_into(out, &kind),
    }
}

impl Sequence for ConfigEntryRequest {
    fn write(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        write_kind(&self.entry, out)?;
        let Self { op, datacenter, entry, write_request } = self.clone();
        encode_into(out, &RequestFields { op, datacenter, entry, write_request })
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let kind = kind(from)?.ok_or_else(no_kind)?;
        read_as(kind, Next::<Self>::of(from))
    }
}

impl Sequence for ConfigEntryResponse {
    fn write(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        match &self.entry {
            Some(entry) => write_entry(entry, out)?,
            None => encode_into(out, "")?,
        }
        encode_into(out, &self.query_meta)
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let entry = match kind(from)? {
            Some(kind) => Some(read_as(kind, Next::<ConfigEntry>::of(from))?),
            None => None,
        };
        Ok(Self { entry, query_meta: from.decode()? })
    }
}

impl Sequence for IndexedConfigEntries {
    /// Writes the number of entries, their kind, and then the fields.
    ///
    /// The leading kind determines how the entries are decoded, so it is taken from the first entry if there is one. In a list received
    /// from another server, the `kind` field may differ from the entries' kind.
    fn write(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let entries = self.entries.as_deref().unwrap_or_default();
        encode_into(out, &entries.len())?;
        encode_into(out, &entries.first().map_or_else(|| self.kind.clone(), ConfigEntry::kind))?;
        let Self { kind, entries, query_meta } = self.clone();
        encode_into(out, &IndexedFields { kind: GoStr::from(&kind), entries, query_meta })
    }

    /// Decodes the message. The leading count is ignored, because the list of entries has its own length.
    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let _count: i64 = from.decode()?;
        let kind = kind(from)?.unwrap_or_default();
        read_as(kind, Next::<Self>::of(from))
    }
}

impl Sequence for IndexedGenericConfigEntries {
    fn write(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        encode_into(out, &self.entries.len())?;
        self.entries.iter().try_for_each(|entry| write_entry(entry, out))?;
        encode_into(out, &self.query_meta)
    }

    /// Decodes the message. The leading count is untrusted, so it is not used to preallocate the list.
    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let count: i64 = from.decode()?;
        let mut entries = Vec::new();
        for _ in 0..count {
            let kind = kind(from)?.ok_or_else(no_kind)?;
            entries.push(read_as(kind, Next::<ConfigEntry>::of(from))?);
        }
        Ok(Self { entries, query_meta: from.decode()? })
    }
}

/// A serde visitor that decodes the content of a msgpack byte string with [`Sequence::read`]. A msgpack nil yields `T::default()`.
struct RawVisitor<T>(PhantomData<T>);

impl<'de, T: Sequence> Visitor<'de> for RawVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a raw that holds config entries")
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<T, E> {
        proconsul_msgpack::internal::decoding_leniently(|| T::read(&mut Decoder::new(bytes)))
            .map_err(|error| E::custom(error.wire_text()))
    }

    fn visit_none<E>(self) -> Result<T, E> {
        Ok(T::default())
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, from: D) -> Result<T, D::Error> {
        from.deserialize_bytes(self)
    }
}

macro_rules! sequences {
    ($($ty:ty: $layout:ident, $fields:expr;)*) => {$(
        impl Serialize for $ty {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                if to.is_human_readable() {
                    return json::serialize(self, to);
                }
                let mut content = Vec::new();
                self.write(&mut content).map_err(ser::Error::custom)?;
                to.serialize_bytes(&content)
            }
        }

        impl<'de> Deserialize<'de> for $ty {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                if from.is_human_readable() {
                    return json::deserialize(from);
                }
                from.deserialize_newtype_struct(RAW_VALUE, RawVisitor(PhantomData))
            }
        }

        impl Shaped for $ty {
            fn shape() -> Shape {
                Shape::Sequence(Layout::$layout, || $fields.finish())
            }
        }
    )*};
}

sequences! {
    ConfigEntryRequest: WordThenFields,
        StructShape::new("ConfigEntryRequest", "A change of one entry.")
            .field("Op", "Operation to carry out.", ConfigEntryOp::shape)
            .field("Datacenter", "Datacenter that handles the request. Empty: the local datacenter.", GoStr::shape)
            .field("Entry", "The entry; to remove it, its kind and name are enough.", ConfigEntry::shape)
            .embed(WriteRequest::shape);
    ConfigEntryResponse: WordEntryFields,
        StructShape::new("ConfigEntryResponse", "Answer of `ConfigEntry.Get`.")
            .field("Entry", "The entry; nil when there is no such one.", Option::<ConfigEntry>::shape)
            .embed(QueryMeta::shape);
    IndexedConfigEntries: CountWordFields,
        StructShape::new("IndexedConfigEntries", "Answer of `ConfigEntry.List`.")
            .field("Kind", "Their kind.", ConfigEntryKind::shape)
            .field("Entries", "The entries, all of that kind.", List::<ConfigEntry>::shape)
            .embed(QueryMeta::shape);
    IndexedGenericConfigEntries: CountEntriesFields,
        StructShape::new("IndexedGenericConfigEntries", "Answer of `ConfigEntry.ListAll`.")
            .field("Entries", "The entries, of any kind.", Vec::<ConfigEntry>::shape)
            .embed(QueryMeta::shape);
}
