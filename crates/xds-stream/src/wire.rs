//! Protobuf fields, read in place and written by hand.
//!
//! A stream needs a few fields of large messages: Envoy's `node` lists hundreds of extensions, and a listener is read only for the names
//! of its routes. Reading in place allocates nothing, so a request cannot occupy a multiple of its size.
use bytes::BufMut;
use prost::encoding::{decode_varint, encode_varint, encoded_len_varint};

/// Bytes that are not a valid protobuf message of the expected type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("proto: cannot parse invalid wire-format data")]
#[non_exhaustive]
pub struct InvalidMessage;

/// Value of one field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Value<'a> {
    Varint(u64),
    /// A string, bytes or a message.
    Bytes(&'a [u8]),
    /// A number of 32 or 64 bits, which no caller reads.
    Fixed,
}

/// Iterates over the fields of a message, with their numbers. An error is the last item.
pub(crate) fn fields(mut message: &[u8]) -> impl Iterator<Item = Result<(u64, Value<'_>), InvalidMessage>> {
    std::iter::from_fn(move || {
        let field = (!message.is_empty()).then(|| take_field(&mut message))?;
        if field.is_err() {
            message = &[];
        }
        Some(field)
    })
}

fn take_field<'a>(rest: &mut &'a [u8]) -> Result<(u64, Value<'a>), InvalidMessage> {
    let varint = |rest: &mut &[u8]| decode_varint(rest).map_err(|_| InvalidMessage);
    let take = |rest: &mut &'a [u8], length: u64| {
        usize::try_from(length).ok().and_then(|length| rest.split_off(..length)).ok_or(InvalidMessage)
    };
    let key = varint(rest)?;
    let value = match key & 7 {
        0 => Value::Varint(varint(rest)?),
        1 => take(rest, 8).map(|_| Value::Fixed)?,
        2 => {
            let length = varint(rest)?;
            Value::Bytes(take(rest, length)?)
        }
        5 => take(rest, 4).map(|_| Value::Fixed)?,
        _ => return Err(InvalidMessage),
    };
    if key >> 3 == 0 { Err(InvalidMessage) } else { Ok((key >> 3, value)) }
}

/// Iterates over the values of a repeated string or message field, up to the first invalid field.
pub(crate) fn repeated(message: &[u8], number: u64) -> impl Iterator<Item = &[u8]> {
    fields(message).filter_map(move |field| match field {
        Ok((found, Value::Bytes(bytes))) if found == number => Some(bytes),
        _ => None,
    })
}

/// Returns the string or message at a path of field numbers; `None`: a field of the path is absent.
pub(crate) fn nested<'a>(message: &'a [u8], path: &[u64]) -> Option<&'a [u8]> {
    path.iter().try_fold(message, |message, number| repeated(message, *number).last())
}

/// Returns the string at a path of field numbers; it is empty if it is absent or not UTF-8.
pub(crate) fn string<'a>(message: &'a [u8], path: &[u64]) -> &'a str {
    nested(message, path).and_then(|bytes| str::from_utf8(bytes).ok()).unwrap_or_default()
}

/// Returns a varint field; it is 0 if it is absent.
pub(crate) fn varint(message: &[u8], number: u64) -> u64 {
    let values = fields(message).filter_map(|field| match field {
        Ok((found, Value::Varint(value))) if found == number => Some(value),
        _ => None,
    });
    values.last().unwrap_or(0)
}

/// Returns the encoded size of a field with a number below 16 and a value of `length` bytes.
pub(crate) fn field_len(length: usize) -> usize {
    1 + encoded_len_varint(length as u64) + length
}

/// Writes the key and the length of a string or message field with a number below 16.
pub(crate) fn put_header(out: &mut impl BufMut, number: u8, length: usize) {
    out.put_u8(number << 3 | 2);
    encode_varint(length as u64, out);
}

/// Writes a string or message field with a number below 16.
pub(crate) fn put_field(out: &mut impl BufMut, number: u8, value: &[u8]) {
    put_header(out, number, value.len());
    out.put_slice(value);
}
