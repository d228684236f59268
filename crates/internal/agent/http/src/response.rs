//! A handler's response, before it is encoded and compressed.
use std::{io, pin::Pin};

use bytes::Bytes;
use futures_util::Stream;
use http::{HeaderValue, StatusCode};
use proconsul_msgpack::Shaped;
use serde::Serialize;

use crate::json::Document;

pub(crate) const JSON: HeaderValue = HeaderValue::from_static("application/json");
pub(crate) const PLAIN_TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");

/// Chunks of a body. Each is sent as soon as it is ready. An error aborts the response, so that the client sees that it is incomplete.
pub(crate) type ByteStream = Pin<Box<dyn Stream<Item = io::Result<Bytes>> + Send>>;

/// Status and body of a response. Its headers are set on the request ([`Request::set_header`](crate::request::Request::set_header)),
/// so that an error has them too.
pub(crate) struct Response {
    pub(crate) status: StatusCode,
    pub(crate) content: Content,
}

/// Body of a [`Response`].
pub(crate) enum Content {
    Empty,
    /// JSON that is not encoded yet.
    Json(Document),
    /// The JSON `true` or `false`.
    Boolean(bool),
    /// Bytes with their content type.
    Bytes(HeaderValue, Bytes),
    /// A stream with its content type.
    Stream(HeaderValue, ByteStream),
}

impl Response {
    /// Status 200 without a body.
    pub(crate) fn empty() -> Self {
        Self::ok(Content::Empty)
    }

    /// This status without a body.
    pub(crate) fn status(status: StatusCode) -> Self {
        Self { status, content: Content::Empty }
    }

    /// Status 200 with JSON, in the style that the request asks for.
    pub(crate) fn json(document: Document) -> Self {
        Self::ok(Content::Json(document))
    }

    /// Status 200 with the JSON of [`Document::typed`].
    pub(crate) fn typed<T: Serialize + Shaped + ?Sized>(value: &T) -> Self {
        Self::json(Document::typed(value))
    }

    /// Status 200 with the JSON of [`Document::plain`].
    pub(crate) fn plain<T: Serialize + ?Sized>(value: &T) -> Self {
        Self::json(Document::plain(value))
    }

    /// Status 200 with the JSON `true` or `false`.
    pub(crate) fn boolean(value: bool) -> Self {
        Self::ok(Content::Boolean(value))
    }

    /// Status 200 with `text/plain; charset=utf-8`.
    pub(crate) fn text(text: impl Into<Bytes>) -> Self {
        Self::ok(Content::Bytes(PLAIN_TEXT, text.into()))
    }

    /// Status 200 with these bytes, unchanged.
    pub(crate) fn bytes(content_type: &'static str, body: impl Into<Bytes>) -> Self {
        Self::ok(Content::Bytes(HeaderValue::from_static(content_type), body.into()))
    }

    /// Status 200 with a body of unknown length. The headers are sent at once. The stream is dropped when the client goes or the server
    /// stops. An empty content type is not sent.
    pub(crate) fn stream(content_type: &'static str, chunks: ByteStream) -> Self {
        Self::ok(Content::Stream(HeaderValue::from_static(content_type), chunks))
    }

    /// Replaces the status.
    pub(crate) fn with_status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    fn ok(content: Content) -> Self {
        Self { status: StatusCode::OK, content }
    }
}
