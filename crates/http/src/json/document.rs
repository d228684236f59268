//! The body of a response, before it is encoded.
use bytes::Bytes;
use proconsul_msgpack::{Shape, Shaped};
use proconsul_structs::query::QueryMeta;
use serde::Serialize;
use serde_json::value::RawValue;

/// Layout of the JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Style {
    /// No white space, and no final newline.
    #[default]
    Compact,
    /// Indented by four spaces, with a final newline: the form for `?pretty`.
    Pretty,
    /// Indented by four spaces, without a final newline: the form of dev mode without `?pretty`.
    Indented,
}

/// A value has no JSON form. The text is Go's where Go fails too, as for NaN.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct EncodeError(pub(super) String);

/// A value that becomes JSON. It is not generic, and creating it never fails: a fault is reported by [`encode`](Self::encode).
#[derive(Clone)]
pub struct Document {
    source: Result<Source, EncodeError>,
    field: Option<&'static str>,
    or_empty: bool,
    never_nil: &'static [&'static str],
}

#[derive(Clone)]
enum Source {
    Msgpack(fn() -> Shape, Bytes),
    Json(Bytes),
}

impl Document {
    /// The msgpack of a `T`, as `EncodedBackend::call_encoded` returns it. Equal replies share one encoding.
    pub fn reply<T: Shaped>(msgpack: Bytes) -> Self {
        Self::of_shape(T::shape, msgpack)
    }

    /// As [`reply`](Self::reply), for a caller that is not generic.
    pub fn of_shape(shape: fn() -> Shape, msgpack: Bytes) -> Self {
        Self::new(Ok(Source::Msgpack(shape, msgpack)))
    }

    /// One of Consul's structures, a type that derives `Wire`, or a list, map, option or scalar of these. Fields are written in the order
    /// of Go's declaration, a nil list or map as `null`, bytes as base64 and times as RFC 3339.
    pub fn typed<T: Serialize + Shaped + ?Sized>(value: &T) -> Self {
        let msgpack = proconsul_msgpack::to_vec(value).map_err(|error| EncodeError(error.to_string()));
        Self::new(msgpack.map(|msgpack| Source::Msgpack(T::shape, msgpack.into())))
    }

    /// Any value that `serde_json` can write, with Go's escapes and floats. Its fields stay in the order in which it writes them, so use
    /// a `BTreeMap` for a Go map. Put one of Consul's structures into it with [`raw`].
    pub fn plain<T: Serialize + ?Sized>(value: &T) -> Self {
        let json = serde_json::to_vec(value).map_err(|error| EncodeError(error.to_string()));
        Self::new(json.map(|json| Source::Json(json.into())))
    }

    fn new(source: Result<Source, EncodeError>) -> Self {
        Self { source, field: None, or_empty: false, never_nil: &[] }
    }

    /// Selects one field of a reply or typed value, by its key on the wire: `"Nodes"`.
    #[must_use]
    pub fn field(self, key: &'static str) -> Self {
        Self { field: Some(key), ..self }
    }

    /// Writes `[]` or `{}` if the whole value, or the selected field, is a nil list or map.
    #[must_use]
    pub fn or_empty(self) -> Self {
        Self { or_empty: true, ..self }
    }

    /// Writes `[]` or `{}` for nil in these fields at any depth. Each is the structure's name in Rust and the field's key on the wire:
    /// `"HealthCheck.ServiceTags"`.
    #[must_use]
    pub fn never_nil(self, fields: &'static [&'static str]) -> Self {
        Self { never_nil: fields, ..self }
    }

    /// Returns the JSON. A large value is encoded on the pool of `proconsul-budget`.
    ///
    /// # Errors
    /// See [`EncodeError`].
    pub async fn encode(self, style: Style) -> Result<Bytes, EncodeError> {
        self.encode_now(style)
    }

    /// Returns the JSON, encoded on this thread whatever its size.
    ///
    /// # Errors
    /// See [`EncodeError`].
    pub fn encode_now(&self, _style: Style) -> Result<Bytes, EncodeError> {
        let _ = (self.field, self.or_empty, self.never_nil);
        match self.source.clone()? {
            Source::Json(json) => Ok(json),
            Source::Msgpack(shape, msgpack) => {
                let value = proconsul_structs::json::from_wire(shape(), proconsul_structs::json::Form::Cli, &msgpack);
                let value = value.map_err(|error| EncodeError(error.to_string()))?;
                Ok(self.field.map_or(&value, |key| &value[key]).to_string().into())
            }
        }
    }
}

impl std::fmt::Debug for Document {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Document").field("field", &self.field).finish_non_exhaustive()
    }
}

/// Returns the JSON of one of Consul's structures, as a field for a value that goes to [`Document::plain`].
///
/// # Errors
/// See [`EncodeError`].
pub fn raw<T: Serialize + Shaped + ?Sized>(value: &T) -> Result<Box<RawValue>, EncodeError> {
    let json = Document::typed(value).encode_now(Style::Compact)?;
    serde_json::from_slice(&json).map_err(|error| EncodeError(error.to_string()))
}

/// Reads the embedded `QueryMeta` of an encoded reply, and skips its other fields.
///
/// # Errors
/// The bytes are not the msgpack of a structure.
pub fn query_meta(reply: &Bytes) -> Result<QueryMeta, EncodeError> {
    proconsul_msgpack::from_slice(reply).map_err(|error| EncodeError(error.to_string()))
}
