//! The messages in Thrift's binary protocol, where the begin and end of a struct, and the end of a field or list, take no bytes.
//! Strings share the receive buffer, as in volo's generated code.
use bytes::Bytes;
use pilota::{
    FastStr,
    thrift::{
        ProtocolExceptionKind, TAsyncInputProtocol, TInputProtocol, TLengthProtocol, TLengthProtocolExt,
        TMessageIdentifier, TOutputProtocol, TOutputProtocolExt, TType, ThriftException, new_protocol_exception,
    },
};
use volo_thrift::EntryMessage;

use crate::message;

type Result<T> = std::result::Result<T, ThriftException>;

#[derive(Clone)]
pub enum Body {
    Bytes(Bytes),
    Record(Record),
}

#[derive(Clone, Default, PartialEq)]
pub struct Record {
    name: FastStr,
    entries: Vec<Entry>,
}

#[derive(Clone, Default, PartialEq)]
struct Entry {
    key: FastStr,
    value: FastStr,
    version: i64,
    active: bool,
}

impl From<message::Record> for Record {
    fn from(record: message::Record) -> Self {
        let entry = |message::Entry { key, value, version, active }| Entry {
            key: key.into(),
            value: value.into(),
            version,
            active,
        };
        Self { name: record.name.into(), entries: record.entries.into_iter().map(entry).collect() }
    }
}

impl EntryMessage for Body {
    fn encode<T: TOutputProtocol>(&self, out: &mut T) -> Result<()> {
        match self {
            Self::Bytes(bytes) => out.write_bytes_field(1, bytes.clone())?,
            Self::Record(record) => {
                out.write_faststr_field(2, record.name.clone())?;
                out.write_list_field(3, TType::Struct, &record.entries, |out, entry| entry.encode(out))?;
            }
        }
        out.write_field_stop()
    }

    fn decode<T: TInputProtocol>(input: &mut T, _: &TMessageIdentifier) -> Result<Self> {
        let mut bytes = None;
        let mut record = Record::default();
        loop {
            let field = input.read_field_begin()?;
            match (field.id, field.field_type) {
                (_, TType::Stop) => return Ok(bytes.map_or(Self::Record(record), Self::Bytes)),
                (Some(1), TType::Binary) => bytes = Some(input.read_bytes()?),
                (Some(2), TType::Binary) => record.name = input.read_faststr()?,
                (Some(3), TType::List) => {
                    let count = input.read_list_begin()?.size;
                    record.entries.reserve(count);
                    for _ in 0..count {
                        record.entries.push(Entry::decode(input)?);
                    }
                }
                (_, other) => _ = input.skip(other)?,
            }
        }
    }

    async fn decode_async<T: TAsyncInputProtocol>(_: &mut T, _: &TMessageIdentifier) -> Result<Self> {
        Err(new_protocol_exception(ProtocolExceptionKind::InvalidData, "the message is not framed"))
    }

    fn size<T: TLengthProtocol>(&self, sizes: &mut T) -> usize {
        let fields = match self {
            Self::Bytes(bytes) => sizes.bytes_field_len(Some(1), bytes),
            Self::Record(record) => {
                sizes.faststr_field_len(Some(2), &record.name)
                    + sizes.list_field_len(Some(3), TType::Struct, &record.entries, |sizes, entry| entry.size(sizes))
            }
        };
        fields + sizes.field_stop_len()
    }
}

impl Entry {
    fn encode(&self, out: &mut impl TOutputProtocol) -> Result<()> {
        out.write_faststr_field(1, self.key.clone())?;
        out.write_faststr_field(2, self.value.clone())?;
        out.write_i64_field(3, self.version)?;
        out.write_bool_field(4, self.active)?;
        out.write_field_stop()
    }

    fn decode(input: &mut impl TInputProtocol) -> Result<Self> {
        let mut entry = Self::default();
        loop {
            let field = input.read_field_begin()?;
            match (field.id, field.field_type) {
                (_, TType::Stop) => return Ok(entry),
                (Some(1), TType::Binary) => entry.key = input.read_faststr()?,
                (Some(2), TType::Binary) => entry.value = input.read_faststr()?,
                (Some(3), TType::I64) => entry.version = input.read_i64()?,
                (Some(4), TType::Bool) => entry.active = input.read_bool()?,
                (_, other) => _ = input.skip(other)?,
            }
        }
    }

    fn size(&self, sizes: &mut impl TLengthProtocol) -> usize {
        sizes.faststr_field_len(Some(1), &self.key)
            + sizes.faststr_field_len(Some(2), &self.value)
            + sizes.i64_field_len(Some(3), self.version)
            + sizes.bool_field_len(Some(4), self.active)
            + sizes.field_stop_len()
    }
}
