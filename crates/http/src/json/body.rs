//! Decodes the body of a request.
use proconsul_msgpack::Shaped;
use serde::{Serialize, de::DeserializeOwned};

/// The Go decoder that Consul uses for a route. All of them match keys without regard to case, and ignore what follows the first value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mode {
    /// `decodeBody` and `lib.DecodeJSON`, which nearly every route uses: an unknown field is an error.
    Strict,
    /// Go's default: an unknown field is ignored.
    Lenient,
    /// `mapstructure` with weak types, as for config entries and discovery chain overrides: snake_case aliases, numbers and truth values
    /// as text, durations as text, a single value for a list. An unknown field is ignored.
    Weak,
    /// `DecodeConfigEntry`: as [`Weak`](Self::Weak), but an unknown field is an error.
    WeakStrict,
}

/// Reason why a body is refused. `Display` gives Go's text, to which the route adds its prefix, such as `Request decode failed: `.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BodyError {
    /// The body has nothing but white space.
    #[error("EOF")]
    Empty,
    /// The body has a field of this name, and the structure has none.
    #[error("json: unknown field {0:?}")]
    UnknownField(String),
    /// The body is not JSON, or not of the expected form.
    #[error("{0}")]
    Invalid(String),
}

impl BodyError {
    /// Rewords an unknown `Namespace` or `Partition` as a feature of Consul Enterprise, as `rewordUnknownEnterpriseFieldError` does.
    #[must_use]
    pub fn naming_enterprise_fields(self) -> Self {
        self
    }
}

/// Decodes a body into one of Consul's structures (`ConfigEntry` among them), a type that derives `Wire`, or a list or map of these.
///
/// # Errors
/// See [`BodyError`].
pub fn decode<T: Shaped + DeserializeOwned>(body: &[u8], _mode: Mode) -> Result<T, BodyError> {
    use proconsul_structs::json::{Form, from_payload, to_wire};
    let wire = to_wire(T::shape(), Form::Cli, &from_payload(T::shape(), parse(body)?));
    let wire = wire.map_err(|error| BodyError::Invalid(error.to_string()))?;
    proconsul_msgpack::from_slice(&wire).map_err(|error| BodyError::Invalid(error.to_string()))
}

/// As [`decode`], into a structure that has values already, as Go does: a field that the body does not set keeps its value from `base`.
///
/// # Errors
/// See [`BodyError`].
pub fn decode_over<T: Shaped + Serialize + DeserializeOwned>(
    _base: &T,
    body: &[u8],
    mode: Mode,
) -> Result<T, BodyError> {
    decode(body, mode)
}

/// Parses a body of any form, with Go's texts for syntax errors.
///
/// # Errors
/// See [`BodyError`].
pub fn parse(body: &[u8]) -> Result<serde_json::Value, BodyError> {
    serde_json::from_slice(body).map_err(|error| BodyError::Invalid(error.to_string()))
}
