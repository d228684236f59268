//! Converts structures between msgpack and JSON, when their type is known only at run time. The JSON is checked against the type's
//! `Shape`, which describes its fields.
//!
//! There are two JSON forms. [`Form::Wire`] has the field names and numeric values of Consul's Go structs, so durations are nanoseconds.
//! [`Form::Cli`] is what Consul's HTTP API and command line show: durations have units, numeric enums appear by name, and every config
//! entry has its `Kind`. Both forms follow this table:
//!
//! | on the wire | in JSON |
//! |---|---|
//! | bytes | base64; `null` is nil, `""` is empty |
//! | a string | a string; one that is not UTF-8 is `{"$bytes": "base64"}` |
//! | a time | RFC 3339; what that cannot say (a zone with seconds, a year of five digits) is `{"$bytes": "base64"}` of its binary form |
//! | nil | `null`; a nil list is not `[]`, a nil map not `{}` |
//! | a map with keys that are not all UTF-8 | a list of `[key, value]`, as are maps by structures |
//! | NaN and the infinities | `"NaN"`, `"Infinity"`, `"-Infinity"`; where there is no type `{"$float": "NaN"}` |
//! | a map without a type that has several values for a key, or looks like one of these markers | `{"$map": [[key, value]]}` |
//!
//! When JSON is converted to msgpack, a missing field gets its zero value, and so does `null` for a type that cannot be nil. If an
//! untyped value is converted to JSON and back, its binary and extension values become msgpack raw strings, as in
//! [`proconsul_msgpack::Value`].

mod any; // untyped values
mod describe; // descriptions of types, for display
mod error; // errors in JSON, with their positions
mod example; // example JSON for a type
mod forms; // field names and scalars in each JSON form
mod node; // a validated value, before it is encoded
mod payload; // JSON of Consul's HTTP API
mod read; // converts JSON to msgpack
mod sequence; // config entries in the messages that carry them
mod write; // converts msgpack to JSON
pub(crate) mod zero; // zero values, for fields that are left out

use proconsul_msgpack::{DecodeError, Decoder, Shape, Shaped, from_slice, internal::decoding_leniently, to_vec};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, DeserializeOwned},
    ser,
};
use serde_json::Value;

pub use describe::{Described, Field, describe};
pub use error::{JsonError, Problem};
pub use example::example;
pub use payload::{from_payload, same_name};

/// The JSON representation to use, which determines how durations, numeric enums and a few field names are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Writes values as Consul's Go structs hold them: durations are nanoseconds, and numeric enums are numbers.
    Wire,
    /// Writes values as Consul's HTTP API and command line show them: durations have units, and numeric enums appear by name.
    Cli,
}

/// Converts the protobuf messages that some msgpack byte strings contain to and from JSON. Without a converter, they appear as base64.
pub trait Protobuf {
    /// Converts `bytes`, a protobuf message of the type named `message`, to JSON. Returns `None` if the type is unknown or the bytes are
    /// invalid.
    fn to_json(&self, message: &str, bytes: &[u8]) -> Option<Value>;

    /// Encodes `json` as a protobuf message of the type named `message`. Returns `None` if the type is unknown.
    ///
    /// # Errors
    /// Returns a description of why the JSON does not match the message type.
    fn to_bytes(&self, message: &str, json: &Value) -> Option<Result<Vec<u8>, String>>;
}

/// The maximum nesting depth of JSON that is converted to msgpack.
pub const JSON_DEPTH_MAX: usize = 128;

/// A converter between JSON and msgpack, with its options.
#[derive(Clone, Copy)]
pub struct Json<'a> {
    /// The JSON representation to read and write.
    pub form: Form,
    /// The converter for embedded protobuf messages. If `None`, they appear in JSON as base64.
    pub protobuf: Option<&'a dyn Protobuf>,
    /// If true, unknown JSON fields are accepted in structs that preserve unknown fields. Otherwise every unknown field is an error.
    pub keep_unknown: bool,
}

impl std::fmt::Debug for Json<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let protobuf = self.protobuf.is_some();
        f.debug_struct("Json").field("form", &self.form).field("protobuf", &protobuf).finish_non_exhaustive()
    }
}

impl Json<'_> {
    /// Creates a converter for `form` that rejects unknown JSON fields and represents embedded protobuf messages as base64.
    pub const fn new(form: Form) -> Self {
        Self { form, protobuf: None, keep_unknown: false }
    }

    /// Validates the JSON `value` against the type that `shape` describes, and encodes it as msgpack.
    ///
    /// # Errors
    /// Returns a [`JsonError`] with the path of the invalid value and, for a misspelled name, the closest valid name.
    pub fn to_wire(&self, shape: Shape, value: &Value) -> Result<Vec<u8>, JsonError> {
        let node = read::Reader::new(self).node(shape, value, None)?;
        Ok(node.to_vec())
    }

    /// Converts `bytes`, which hold one msgpack value of the type that `shape` describes, to JSON. Decoding is as lenient as Consul's.
    ///
    /// # Errors
    /// Fails if the bytes cannot be decoded as that type, or if more bytes follow the value.
    pub fn from_wire(&self, shape: Shape, bytes: &[u8]) -> Result<Value, DecodeError> {
        let mut decoder = Decoder::new(bytes);
        let value = self.from_next(shape, &mut decoder)?;
        match decoder.remaining().len() {
            0 => Ok(value),
            more => Err(DecodeError::Trailing(more)),
        }
    }

    /// Like [`Json::from_wire`], but converts only the next msgpack value of `decoder`, which more values may follow.
    ///
    /// # Errors
    /// Fails if the next value cannot be decoded as the type that `shape` describes.
    pub fn from_next(&self, shape: Shape, decoder: &mut Decoder<'_>) -> Result<Value, DecodeError> {
        decoding_leniently(|| decoder.decode_seed(write::Seed { json: self, shape, word: None }))
    }
}

/// Validates the JSON `value` against the type that `shape` describes, and encodes it as msgpack. See [`Json::to_wire`].
///
/// ```
/// use proconsul_msgpack::Shaped;
/// use proconsul_structs::{json::{self, Form}, kvs::KeyRequest};
/// use serde_json::json;
///
/// let error = json::to_wire(KeyRequest::shape(), Form::Cli, &json!({"Kye": "a"})).unwrap_err();
/// assert_eq!(error.to_string(), "Kye: KeyRequest has no such field; did you mean Key?");
/// let bytes = json::to_wire(KeyRequest::shape(), Form::Cli, &json!({"Key": "a", "MaxQueryTime": "10s"}))?;
/// let back = json::from_wire(KeyRequest::shape(), Form::Cli, &bytes)?;
/// assert_eq!(back["MaxQueryTime"], "10s");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
/// As [`Json::to_wire`].
pub fn to_wire(shape: Shape, form: Form, value: &Value) -> Result<Vec<u8>, JsonError> {
    Json::new(form).to_wire(shape, value)
}

/// Converts `bytes`, which hold one msgpack value of the type that `shape` describes, to JSON. See [`Json::from_wire`].
///
/// # Errors
/// As [`Json::from_wire`].
pub fn from_wire(shape: Shape, form: Form, bytes: &[u8]) -> Result<Value, DecodeError> {
    Json::new(form).from_wire(shape, bytes)
}

/// Serializes `value` to the human-readable serializer `to`, by encoding it as msgpack and converting that to [`Form::Wire`] JSON.
///
/// This is for types with a custom binary encoding, whose fields serde would otherwise not see.
///
/// # Errors
/// Fails if `value` cannot be encoded or converted, or if the serializer fails.
pub(crate) fn serialize<T: Shaped + Serialize, S: Serializer>(value: &T, to: S) -> Result<S::Ok, S::Error> {
    let bytes = to_vec(value).map_err(ser::Error::custom)?;
    from_wire(T::shape(), Form::Wire, &bytes).map_err(ser::Error::custom)?.serialize(to)
}

/// The inverse of [`serialize`]: reads [`Form::Wire`] JSON from a human-readable deserializer, and decodes a `T` from it by way of
/// msgpack.
///
/// # Errors
/// Fails if the deserializer fails, or if the JSON is not a valid `T`.
pub(crate) fn deserialize<'de, T: Shaped + DeserializeOwned, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    let bytes = to_wire(T::shape(), Form::Wire, &Value::deserialize(from)?).map_err(de::Error::custom)?;
    from_slice(&bytes).map_err(de::Error::custom)
}
