//! Unknown fields of peerings and trust bundles. Their generated types drop these, so they are kept beside the records.
//!
//! A protobuf message followed by more fields is the message with those fields, also for inner messages. So the kept bytes are
//! appended to the record's encoding.

use bytes::Bytes;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, encode_key, encode_varint, skip_field};

use crate::Record;
use crate::tables::Tables;

/// Depth down to which inner messages are searched. The stored messages have three levels.
const DEPTH_MAX: usize = 4;

impl Tables {
    /// Keeps the unknown fields of a record's encoding. A write without any leaves the kept ones, because a leader that does not
    /// know them writes the record without them.
    pub(crate) fn keep_protobuf_fields<R: Record + Message + Default>(&mut self, record: &R, encoded: &[u8]) {
        let unknown = unknown_in::<R>(encoded, &[]);
        if !unknown.is_empty() {
            self.records.newer.protobuf_fields.insert(&key_of(record), unknown.into());
        }
    }

    /// Drops the unknown fields of a record that was removed.
    pub(in crate::tables) fn drop_protobuf_fields<R: Record>(&mut self, record: &R) {
        self.records.newer.protobuf_fields.remove(&key_of(record));
    }

    /// Encodes a record with its unknown fields.
    pub(crate) fn with_protobuf_fields<R: Record + Message>(&self, record: &R) -> Bytes {
        let mut encoded = record.encode_to_vec();
        encoded.extend(self.records.newer.protobuf_fields.get(&key_of(record)).into_iter().flatten());
        encoded.into()
    }
}

/// Returns the encoding of the message in field 1 of a request.
pub(in crate::tables) fn first_field(request: &[u8]) -> &[u8] {
    fields(request).find(|field| field.number == 1).and_then(|field| field.content).unwrap_or_default()
}

fn key_of<R: Record>(record: &R) -> Vec<u8> {
    [R::INDEX.unwrap_or_default().as_bytes(), &[0], &record.key().unwrap_or_default()].concat()
}

struct Field<'a> {
    number: u32,
    /// Key and value.
    encoded: &'a [u8],
    /// The value, if it has a length.
    content: Option<&'a [u8]>,
    /// True for zero and for empty content, which encoders leave out.
    is_default: bool,
}

/// Splits a message into its fields. Ends at the first that is malformed.
fn fields(mut rest: &[u8]) -> impl Iterator<Item = Field<'_>> {
    std::iter::from_fn(move || {
        let start = rest;
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        let after_key = rest;
        skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
        let mut value = after_key.get(..after_key.len() - rest.len())?;
        let is_default = value.iter().all(|byte| *byte == 0);
        let has_length = wire_type == WireType::LengthDelimited && prost::decode_length_delimiter(&mut value).is_ok();
        let encoded = start.get(..start.len() - rest.len())?;
        Some(Field { number, encoded, content: has_length.then_some(value), is_default })
    })
}

/// Returns the fields of the message at `path` within an `M` that `M` does not know: those that change nothing when they are
/// decoded.
fn unknown_in<M: Message + Default + PartialEq>(message: &[u8], path: &[u32]) -> Vec<u8> {
    let decoded = |fields: &[u8]| {
        let whole = path.iter().rev().fold(fields.to_vec(), |inner, number| wrapped(*number, &inner));
        M::decode(&whole[..]).ok().map(|message| (message.encoded_len() < whole.len(), message))
    };
    let (Some((true, _)), Some((_, empty))) = (decoded(message), decoded(&[])) else { return Vec::new() };
    let mut unknown = Vec::new();
    for field in fields(message).filter(|field| !field.is_default) {
        match (decoded(field.encoded), field.content) {
            (Some((_, alone)), _) if alone == empty => unknown.extend(field.encoded),
            (Some((true, _)), Some(content)) if path.len() < DEPTH_MAX => {
                let inner = unknown_in::<M>(content, &[path, &[field.number]].concat());
                unknown.extend(if inner.is_empty() { inner } else { wrapped(field.number, &inner) });
            }
            _ => {}
        }
    }
    unknown
}

fn wrapped(number: u32, content: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut out);
    encode_varint(content.len() as u64, &mut out);
    out.extend(content);
    out
}
