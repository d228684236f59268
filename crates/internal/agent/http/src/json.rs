//! JSON as Consul's HTTP API writes and reads it, which is Go's `encoding/json` with the rules of Consul's structures.
//!
//! [`Document`] encodes a response, and [`decode`] decodes a body. The rules are in [`proconsul_go_json`]; this module adds the choice
//! of a decoder, and the loosely typed decoders of `proconsul-entries`.
use proconsul_entries::loose;
pub(crate) use proconsul_go_json::has_items;
#[doc(inline)]
pub use proconsul_go_json::{BodyError, Document, EncodeError, Style, parse, query_meta, raw};
use proconsul_go_json::{UnknownFields, to_wire, untyped_object, untyped_value};
use proconsul_msgpack::{Shaped, Value, from_slice, internal::decoding_request, to_vec};
use proconsul_structs::config_entry::ConfigEntry;
use serde::{Serialize, de::DeserializeOwned};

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

impl Mode {
    fn unknown_fields(self) -> UnknownFields {
        if self == Self::Strict { UnknownFields::Refused } else { UnknownFields::Ignored }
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
            let document = untyped_object(body)?;
            decoding_request(|| loose::decode(&document, loose::Mode::Document)).map_err(invalid)
        }
        _ => typed(&to_wire(T::shape, None, body, mode.unknown_fields())?),
    }
}

/// As [`decode`], into a structure that has values already, as Go does: a field that the body does not set keeps its value from `base`.
/// [`Mode::Weak`] counts as [`Mode::Lenient`] here.
///
/// # Errors
/// See [`BodyError`].
pub(crate) fn decode_over<T: Shaped + Serialize + DeserializeOwned>(
    base: &T,
    body: &[u8],
    mode: Mode,
) -> Result<T, BodyError> {
    typed(&to_wire(T::shape, Some(&to_vec(base).map_err(invalid)?), body, mode.unknown_fields())?)
}

/// Decodes a config entry of any kind, as loosely as [`Mode::Weak`]. An unknown field is an error.
///
/// # Errors
/// See [`BodyError`].
pub fn decode_config_entry(body: &[u8]) -> Result<ConfigEntry, BodyError> {
    let document = untyped_value(body)?;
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

fn typed<T: DeserializeOwned>(wire: &[u8]) -> Result<T, BodyError> {
    decoding_request(|| from_slice(wire)).map_err(invalid)
}

fn invalid(cause: impl ToString) -> BodyError {
    BodyError::Invalid(cause.to_string())
}

#[cfg(test)]
mod tests;
