//! Protobuf JSON, in which users write escape hatches and `proconsul explain proxy` prints resources.
//!
//! Fields may have their JSON names or their protobuf names. An unknown field or `@type` is an error.
use prost_reflect::DynamicMessage;
use prost_types::{Any, ListValue, Struct, value::Kind};
use serde_json::Value;

use crate::{MessageError, TopLevel, reflect};

/// Parses a message without `@type`.
///
/// # Errors
/// [`MessageError::Json`].
pub fn parse<M: TopLevel>(text: &str) -> Result<M, MessageError> {
    M::from_bytes(&parse_to_bytes(M::TYPE_URL, text)?)
}

/// Parses a message whose `@type` names it. [`crate::unpack`] then checks the type and decodes the message.
///
/// # Errors
/// [`MessageError::Json`], also if `@type` is missing or unknown.
pub fn parse_any(text: &str) -> Result<Any, MessageError> {
    Ok(prost::Message::decode(parse_to_bytes("google.protobuf.Any", text)?.as_slice())?)
}

/// Parses the message that `type_url` names and encodes it. Equal messages give equal bytes.
///
/// # Errors
/// [`MessageError::UnknownType`] or [`MessageError::Json`].
pub fn parse_to_bytes(type_url: &str, text: &str) -> Result<Vec<u8>, MessageError> {
    let mut deserializer = serde_json::Deserializer::from_str(text);
    let message = DynamicMessage::deserialize(reflect::descriptor(type_url)?, &mut deserializer)?;
    deserializer.end()?;
    reflect::encode(&message)
}

/// Converts an encoded message to JSON, with `@type` only in the `Any` fields inside it. Private keys are not removed.
///
/// # Errors
/// An unknown type, also inside the message, or invalid bytes.
pub fn to_value(type_url: &str, bytes: &[u8]) -> Result<Value, MessageError> {
    Ok(serde_json::to_value(reflect::decode(type_url, bytes)?)?)
}

/// Converts a JSON object to a `google.protobuf.Struct`. Numbers become doubles.
pub fn to_struct(object: &serde_json::Map<String, Value>) -> Struct {
    Struct { fields: object.iter().map(|(key, value)| (key.clone(), to_struct_value(value))).collect() }
}

fn to_struct_value(value: &Value) -> prost_types::Value {
    let kind = match value {
        Value::Null => Kind::NullValue(0),
        Value::Bool(flag) => Kind::BoolValue(*flag),
        Value::Number(number) => Kind::NumberValue(number.as_f64().unwrap_or_default()),
        Value::String(text) => Kind::StringValue(text.clone()),
        Value::Array(items) => Kind::ListValue(ListValue { values: items.iter().map(to_struct_value).collect() }),
        Value::Object(object) => Kind::StructValue(to_struct(object)),
    };
    prost_types::Value { kind: Some(kind) }
}
