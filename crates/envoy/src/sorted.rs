//! Sorts the fields and map entries of an encoded message, so that equal messages have equal bytes.
use prost::{
    Message,
    encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint},
};
use prost_reflect::{Kind, MessageDescriptor};
use prost_types::Any;

use crate::{MessageError, reflect::descriptor};

/// The deepest nesting of messages that is encoded. It is also prost's limit for decoding.
pub const DEPTH_MAX: usize = 100;

/// Rewrites an encoded message with its fields in the order of their numbers, and its map entries in the order of their bytes.
pub fn sorted(message: &MessageDescriptor, mut bytes: &[u8], depth: usize) -> Result<Vec<u8>, MessageError> {
    let depth = depth.checked_sub(1).ok_or(MessageError::Malformed)?;
    if message.full_name() == "google.protobuf.Any" {
        let mut any = Any::decode(bytes)?;
        if let Ok(inner) = descriptor(&any.type_url) {
            any.value = sorted(&inner, &any.value, depth)?;
        }
        return Ok(any.encode_to_vec());
    }
    let mut fields = Vec::new();
    while !bytes.is_empty() {
        let start = bytes;
        let (number, wire_type) = decode_key(&mut bytes)?;
        let payload = take_payload(&mut bytes, wire_type)?;
        let field = message.get_field(number);
        let mut encoded = Vec::new();
        match field.as_ref().map(|field| field.kind()) {
            Some(Kind::Message(inner)) if wire_type == WireType::LengthDelimited => {
                let payload = sorted(&inner, payload, depth)?;
                encode_key(number, wire_type, &mut encoded);
                encode_varint(payload.len() as u64, &mut encoded);
                encoded.extend(payload);
            }
            _ => encoded.extend(&start[..start.len() - bytes.len()]),
        }
        fields.push((number, field.is_some_and(|field| field.is_map()), encoded));
    }
    // The sort is stable, so the elements of a list keep their order.
    fields.sort_by(|a, b| (a.0, a.1.then_some(&a.2)).cmp(&(b.0, b.1.then_some(&b.2))));
    Ok(fields.into_iter().flat_map(|(_, _, encoded)| encoded).collect())
}

/// Advances past the value of a field, and returns the value without its length. A varint is returned as empty.
fn take_payload<'a>(bytes: &mut &'a [u8], wire_type: WireType) -> Result<&'a [u8], MessageError> {
    let length = match wire_type {
        WireType::Varint => decode_varint(bytes).map(|_| 0)?,
        WireType::SixtyFourBit => 8,
        WireType::ThirtyTwoBit => 4,
        WireType::LengthDelimited => usize::try_from(decode_varint(bytes)?).map_err(|_| MessageError::Malformed)?,
        WireType::StartGroup | WireType::EndGroup => return Err(MessageError::Malformed),
    };
    let (payload, rest) = bytes.split_at_checked(length).ok_or(MessageError::Malformed)?;
    *bytes = rest;
    Ok(payload)
}
