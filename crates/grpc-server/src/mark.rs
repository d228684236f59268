//! Adds gRPC metadata (a *mark*) that tells a client that the server itself, and not a handler, has produced an error status.
//!
//! A handler may call another server and return that call's status together with its metadata. A mark in that metadata would be wrong for
//! the outer call. So within the server, a mark is stored in the `http::Extensions` of the response, which a `Status` cannot carry. When
//! the response is sent, any marks in its metadata are removed, and the one from the extensions is written.
use http::{HeaderMap, HeaderName, HeaderValue, Response, header::USER_AGENT};

const NOT_RUN: HeaderName = HeaderName::from_static("proconsul-not-run");
const ABORTED: HeaderName = HeaderName::from_static("proconsul-aborted");

/// Marks a response whose gRPC status was produced by the server itself, and not by a handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// The call was refused before it reached a handler.
    NotRun,
    /// A panic, the deadline or a layer has ended the call, and its handler may have run.
    Aborted,
}

impl Mark {
    /// Stores this value in the extensions of `response`, to record that the server itself, and not a handler, has produced its status.
    pub fn on<B>(self, mut response: Response<B>) -> Response<B> {
        response.extensions_mut().insert(self);
        response
    }

    /// Returns true if the request's `user-agent` is a proconsul client.
    ///
    /// Only such a client is sent `proconsul-not-run`, the metadata which says that a call never reached its handler. Any other client may
    /// be a server that forwards this metadata to its own caller, who would wrongly conclude that no handler has run.
    pub(crate) fn is_understood(request: &HeaderMap) -> bool {
        // Only the last product in `user-agent` counts, because a proxy that relays metadata keeps its caller's
        // products and appends its own.
        let last = request.get(USER_AGENT).and_then(|products| products.as_bytes().rsplit(|byte| *byte == b' ').next());
        last.is_some_and(|last| last.starts_with(b"grpc-rust-proconsul/"))
    }

    /// Removes the `proconsul-not-run` and `proconsul-aborted` metadata, which a handler may have relayed, from headers
    /// or trailers. Then adds the metadata for `mark`, if there is one.
    pub(crate) fn write(mark: Option<Self>, metadata: &mut HeaderMap) {
        // Most responses have no `proconsul-` metadata. Scanning the map's few keys is cheaper than the two hash lookups of `remove`.
        if metadata.keys().any(|key| key.as_str().starts_with("proconsul-")) {
            metadata.remove(NOT_RUN);
            metadata.remove(ABORTED);
        }
        let key = match mark {
            Some(Self::NotRun) => NOT_RUN,
            Some(Self::Aborted) => ABORTED,
            None => return,
        };
        metadata.insert(key, HeaderValue::from_static("1"));
    }
}
