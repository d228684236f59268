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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{cluster::Cluster, listener::Listener, unpack};

    #[test]
    fn maps_inside_an_any_encode_the_same_every_time() {
        let format: serde_json::Map<_, _> = (0..20).map(|n| (format!("key{n}"), json!(n.to_string()))).collect();
        let listener = json!({"name": "l", "accessLog": [{"typedConfig": {
            "@type": "type.googleapis.com/envoy.extensions.access_loggers.stream.v3.StdoutAccessLog",
            "logFormat": {"jsonFormat": format},
        }}]});
        let encode = || parse::<Listener>(&listener.to_string()).unwrap().to_bytes();
        assert_eq!(encode(), encode());
        assert_eq!(to_value(Listener::TYPE_URL, &encode()).unwrap(), listener);
    }

    #[test]
    fn types_without_generated_code_pass_through() {
        let text = r#"{"filter_chains": [{"filters": [{"typed_config": {"stat_prefix": "r",
            "@type": "type.googleapis.com/envoy.extensions.filters.network.redis_proxy.v3.RedisProxy"}}]}],
            "@type": "type.googleapis.com/envoy.config.listener.v3.Listener"}"#;
        let any = parse_any(text).unwrap();
        assert_eq!(unpack::<Listener>(&any).unwrap().filter_chains.len(), 1);
        assert!(matches!(unpack::<Cluster>(&any), Err(MessageError::WrongType { .. })));
    }

    #[test]
    fn invalid_text_is_an_error() {
        for text in ["", "{", r#"{"title": "x"}"#, r#"{"name": 1}"#, "{} {}", r#"{"connectTimeout": "5m"}"#] {
            assert!(parse::<Cluster>(text).is_err(), "{text}");
        }
        for text in [r#"{"name": "x"}"#, r#"{"@type": "type.googleapis.com/no.Such"}"#] {
            assert!(parse_any(text).is_err(), "{text}");
        }
    }
}
