//! Decodes the body of a request.
use proconsul_entries::loose;
use proconsul_msgpack::{Shape, Shaped, Value, decoding_request, from_slice, to_vec};
use proconsul_structs::config_entry::ConfigEntry;
use proconsul_types::GoQuoted;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    assign::{assign, untyped},
    go_errors::kind_of,
    parse::{Json, first_value},
    plan::Plan,
    rules::UnknownFields,
};

/// Total length of the paths of all values in a loosely typed body, at most. Its decoder builds the path of every value for its errors,
/// so one long key above many values would otherwise cost the product of both.
const PATH_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The Go decoder that Consul uses for a route. All decoders match keys without regard to case, and ignore what follows the first value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mode {
    /// `decodeBody` and `lib.DecodeJSON`, which nearly every route uses: an unknown field is an error.
    Strict,
    /// Go's default: an unknown field is ignored.
    Lenient,
    /// `mapstructure` with weak types, as for discovery chain overrides: snake_case aliases, numbers and truth values
    /// as text, durations as text, a single value for a list. An unknown field is ignored.
    Weak,
}

/// Reason why a body is refused. `Display` gives Go's text, to which the route adds its prefix, such as `Request decode failed: `.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BodyError {
    /// The body has nothing but white space.
    #[error("EOF")]
    Empty,
    /// The body has a field of this name, and the structure has none.
    #[error("json: unknown field {}", GoQuoted(.0))]
    UnknownField(String),
    /// The body is not JSON, or not of the expected form.
    #[error("{0}")]
    Invalid(String),
}

impl BodyError {
    /// Adds to the error for an unknown `Namespace` that it is a feature of Consul Enterprise, as several routes do.
    #[must_use]
    pub fn naming_enterprise_fields(self) -> Self {
        match &self {
            Self::UnknownField(name) if name == "Namespace" => {
                Self::Invalid(format!("{self} - Namespaces are a Consul Enterprise feature"))
            }
            _ => self,
        }
    }
}

/// Decodes a body into one of Consul's structures, a type that derives `Wire`, or a list or map of these. A duration may be text or
/// nanoseconds.
///
/// # Errors
/// See [`BodyError`].
pub fn decode<T: Shaped + DeserializeOwned>(body: &[u8], mode: Mode) -> Result<T, BodyError> {
    match mode {
        Mode::Weak => {
            let document = loose_object(body)?;
            decoding_request(|| loose::decode(&document, loose::Mode::Document)).map_err(invalid)
        }
        _ => typed(&to_wire(T::shape, None, body, mode)?),
    }
}

/// As [`decode`], into a structure that has values already, as Go does: a field that the body does not set keeps its value from `base`.
/// [`Mode::Weak`] counts as [`Mode::Lenient`] here.
///
/// # Errors
/// See [`BodyError`].
pub fn decode_over<T: Shaped + Serialize + DeserializeOwned>(
    base: &T,
    body: &[u8],
    mode: Mode,
) -> Result<T, BodyError> {
    typed(&to_wire(T::shape, Some(&to_vec(base).map_err(invalid)?), body, mode)?)
}

/// Decodes a config entry of any kind, as loosely as [`Mode::Weak`]. An unknown field is an error.
///
/// # Errors
/// See [`BodyError`].
pub fn decode_config_entry(body: &[u8]) -> Result<ConfigEntry, BodyError> {
    let document = loose_value(&first_value(body)?)?;
    if !matches!(document, Value::Map(_) | Value::Nil) {
        let kind = match document {
            Value::List(_) => "slice",
            Value::Str(_) => "string",
            Value::Bool(_) => "bool",
            _ => "float64",
        };
        return Err(invalid(format!("'' expected a map, got '{kind}'")));
    }
    decoding_request(|| proconsul_entries::from_document(&document)).map_err(invalid)
}

/// Parses a body of any form, with Go's texts for syntax errors. Of two members with one key, the last counts.
///
/// # Errors
/// See [`BodyError`].
pub fn parse(body: &[u8]) -> Result<serde_json::Value, BodyError> {
    fn convert(json: Json<'_>) -> Result<serde_json::Value, BodyError> {
        Ok(match json {
            Json::Null => serde_json::Value::Null,
            Json::Bool(truth) => truth.into(),
            Json::Number(literal) => literal.parse().map_err(|_| too_large(&format!("number {literal}")))?,
            Json::String(text) => text.into(),
            Json::Array(items) => items.into_iter().map(convert).collect::<Result<_, _>>()?,
            Json::Object(members) => members
                .into_iter()
                .map(|(key, json)| Ok((key.into_owned(), convert(json)?)))
                .collect::<Result<_, _>>()?,
        })
    }
    convert(first_value(body)?)
}

/// Converts a body to msgpack. It is not generic, so it is compiled once.
pub(super) fn to_wire(
    shape: fn() -> Shape,
    base: Option<&[u8]>,
    body: &[u8],
    mode: Mode,
) -> Result<Vec<u8>, BodyError> {
    let (plan, json) = (Plan::of(shape), first_value(body)?);
    let mut value = match (base, plan) {
        (Some(base), _) => from_slice(base).map_err(invalid)?,
        (None, Plan::Struct(_)) => Value::Map(Vec::new()),
        (None, _) => Value::Nil,
    };
    let unknown = if mode == Mode::Strict { UnknownFields::Refused } else { UnknownFields::Ignored };
    assign(plan, &json, &mut value, unknown)?;
    to_vec(&value).map_err(invalid)
}

fn typed<T: DeserializeOwned>(wire: &[u8]) -> Result<T, BodyError> {
    decoding_request(|| from_slice(wire)).map_err(invalid)
}

/// Reads a body that Go decodes into a `map[string]interface{}` first.
fn loose_object(body: &[u8]) -> Result<Value, BodyError> {
    match first_value(body)? {
        Json::Null => Ok(Value::Map(Vec::new())),
        object @ Json::Object(_) => loose_value(&object),
        other => {
            let found = kind_of(&other);
            Err(invalid(format!("json: cannot unmarshal {found} into Go value of type map[string]interface {{}}")))
        }
    }
}

fn loose_value(json: &Json<'_>) -> Result<Value, BodyError> {
    if path_bytes(json, 0) > PATH_BYTES_MAX {
        return Err(invalid("the body has too many values below long keys"));
    }
    untyped(json).map_err(|number| too_large(&number))
}

/// Sums the lengths of the paths of a value and of all values in it.
fn path_bytes(json: &Json<'_>, own: usize) -> usize {
    const INDEX_BYTES: usize = 4;
    match json {
        Json::Array(items) => {
            items.iter().fold(own, |sum, item| sum.saturating_add(path_bytes(item, own + INDEX_BYTES)))
        }
        Json::Object(members) => {
            members.iter().fold(own, |sum, (key, value)| sum.saturating_add(path_bytes(value, own + key.len() + 1)))
        }
        _ => own,
    }
}

fn too_large(number: &str) -> BodyError {
    invalid(format!("json: cannot unmarshal {number} into Go value of type float64"))
}

fn invalid(cause: impl ToString) -> BodyError {
    BodyError::Invalid(cause.to_string())
}
