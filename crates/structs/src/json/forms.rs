//! Helpers for the conversion between msgpack and JSON.
//!
//! They map field names to the names that Consul's HTTP API uses, and represent values that JSON lacks, such as bytes, non-UTF-8 strings
//! and NaN.

use proconsul_msgpack::{
    StructShape,
    internal::base64::{self, Base64},
};
use serde_json::{Map, Value};

use super::Form;

/// The fields whose name in Consul's HTTP API differs from the Go field name, as (struct, Go name, API name).
///
/// All other fields have the same name in both. Fields that the API hides (`json:"-"`) are not hidden in this JSON, because a request may
/// need them.
const RENAMED_FIELDS: &[(&str, &str, &str)] = &[("AclTemplatedPolicyVariables", "Name", "name")];

/// Returns the JSON name, in `form`, of the struct field whose Go name is `key`.
pub(super) fn shown(form: Form, structure: &StructShape, key: &'static str) -> &'static str {
    let renamed = |(of, name, _): &&(&str, &str, &'static str)| *of == structure.name && *name == key;
    match form {
        Form::Wire => key,
        Form::Cli => RENAMED_FIELDS.iter().find(renamed).map_or(key, |(_, _, shown)| shown),
    }
}

/// The key of the wrapper object `{"$bytes": "base64"}`, which represents bytes that cannot be written as a plain JSON string.
pub(super) const BYTES: &str = "$bytes";
/// The key of the wrapper object `{"$float": "NaN"}`, which represents NaN or an infinity in an untyped value.
pub(super) const FLOAT: &str = "$float";
/// The key of the wrapper object `{"$map": [[key, value]]}`, which represents a map that cannot be written as a plain JSON object.
pub(super) const MAP: &str = "$map";

/// Wraps `content` in a JSON object whose only key is `marker`, such as `$bytes`.
pub(super) fn marked(marker: &str, content: Value) -> Value {
    Value::Object(Map::from_iter([(marker.to_owned(), content)]))
}

/// Unwraps an object such as `{"$bytes": ...}`: returns the value under the key `marker`, if that is the object's only key.
pub(super) fn content_of<'a>(marker: &str, object: &'a Map<String, Value>) -> Option<&'a Value> {
    if object.len() == 1 { object.get(marker) } else { None }
}

/// Converts bytes to a base64 JSON string.
pub(super) fn bytes_to_json(bytes: &[u8]) -> Value {
    Value::String(Base64(bytes).to_string())
}

/// Converts a Go string to a JSON string, or to `{"$bytes": "base64"}` if it is not valid UTF-8.
pub(super) fn text_to_json(text: &[u8]) -> Value {
    match std::str::from_utf8(text) {
        Ok(text) => Value::String(text.to_owned()),
        Err(_) => marked(BYTES, bytes_to_json(text)),
    }
}

/// Returns the bytes of a JSON string or of a `{"$bytes": "base64"}` object. Returns `None` for any other value.
pub(super) fn text_from_json(value: &Value) -> Option<Vec<u8>> {
    match value {
        Value::String(text) => Some(text.as_bytes().to_vec()),
        Value::Object(object) => base64::parse(content_of(BYTES, object)?.as_str()?),
        _ => None,
    }
}

/// The JSON strings that represent NaN and the infinities, for which JSON has no numbers.
const NON_FINITE: &[(&str, f64)] = &[("NaN", f64::NAN), ("Infinity", f64::INFINITY), ("-Infinity", f64::NEG_INFINITY)];

/// Converts a float to a JSON number, or to the string `NaN`, `Infinity` or `-Infinity` if it is not finite.
pub(super) fn float_to_json(number: f64) -> Value {
    match serde_json::Number::from_f64(number) {
        Some(number) => Value::Number(number),
        None if number.is_nan() => Value::from("NaN"),
        None if number > 0.0 => Value::from("Infinity"),
        None => Value::from("-Infinity"),
    }
}

/// Parses a JSON number, or one of the strings `NaN`, `Infinity` and `-Infinity`. Returns `None` for any other value.
pub(super) fn float_from_json(value: &Value) -> Option<f64> {
    match value {
        Value::Number(number) => number.as_f64(),
        Value::String(text) => NON_FINITE.iter().find(|(name, _)| name == text).map(|(_, number)| *number),
        _ => None,
    }
}
