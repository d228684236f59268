//! The body of a response, before it is encoded.
use bytes::Bytes;
use proconsul_msgpack::{Shape, Shaped};
use serde::Serialize;
use serde_json::value::RawValue;

use crate::{
    plan::Plan,
    reply::{Selection, select},
    shared::{CACHE, Form, SHARED_BYTES_MIN},
    text::{in_go_form, styled},
    tokens::Tokens,
    transcode::Transcoder,
};

/// Size of a value from which on it is encoded on the pool. Encoding this much takes about half of a connection's turn.
const LARGE_VALUE_BYTES: usize = 192 * 1024;

/// Layout of the JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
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
pub struct EncodeError(pub(crate) String);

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
        let (shape, reply) = match &self.source {
            Ok(Source::Msgpack(shape, reply)) if reply.len() >= SHARED_BYTES_MIN => (*shape, reply),
            Ok(Source::Json(json)) if json.len() >= LARGE_VALUE_BYTES => return self.encode_on_pool(style).await,
            _ => return self.encode_now(style),
        };
        let Selection { plan, rest, kind } = select(Plan::of(shape), reply, self.field)?;
        if rest.len() < SHARED_BYTES_MIN {
            return self.encode_now(style);
        }
        let value = CACHE.value(reply, rest)?;
        if value.msgpack.len() < SHARED_BYTES_MIN {
            return self.encode_now(style);
        }
        // `or_empty` is no part of the form, because a value of this size is not nil.
        let plan = std::ptr::from_ref(plan).addr();
        let encoding = value.encoding(Form { plan, kind: kind.map(Box::from), never_nil: self.never_nil, style });
        if let Some(json) = encoding.get() {
            return json.clone();
        }
        let encode = || async {
            let is_large = value.msgpack.len() >= LARGE_VALUE_BYTES;
            let json = if is_large { self.encode_on_pool(style).await } else { self.encode_now(style) };
            CACHE.charge(&value, json.as_ref().map_or(0, Bytes::len));
            json
        };
        // Boxed, because every parked request holds the state of this function.
        Box::pin(encoding.get_or_init(encode)).await.clone()
    }

    async fn encode_on_pool(&self, style: Style) -> Result<Bytes, EncodeError> {
        let document = self.clone();
        Box::pin(proconsul_budget::run_on_pool(move || document.encode_now(style))).await
    }

    /// Returns the JSON, encoded on this thread whatever its size.
    ///
    /// # Errors
    /// See [`EncodeError`].
    pub fn encode_now(&self, style: Style) -> Result<Bytes, EncodeError> {
        let compact = match self.source.as_ref().map_err(EncodeError::clone)? {
            Source::Json(json) => in_go_form(json)?,
            Source::Msgpack(shape, reply) => {
                let Selection { plan, rest, kind } = select(Plan::of(*shape), reply, self.field)?;
                let mut transcoder = Transcoder::new(rest.len() + rest.len() / 2, kind, self.never_nil);
                match self.or_empty {
                    true => transcoder.value_or_empty(plan, &mut Tokens(rest))?,
                    false => transcoder.value(plan, &mut Tokens(rest))?,
                }
                transcoder.out
            }
        };
        let mut json = styled(compact, style);
        if json.len() >= SHARED_BYTES_MIN {
            // The cache counts lengths, not capacities.
            json.shrink_to_fit();
        }
        Ok(json.into())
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
