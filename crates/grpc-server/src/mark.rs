//! Metadata that tells a client who has made a status.
//!
//! A handler may return the status of a call that it has made itself, with that call's metadata. So within a server a mark is an
//! extension of the response, which no status carries. The metadata is removed and written only as the response leaves.
use http::{HeaderMap, HeaderName, HeaderValue, Response, header::USER_AGENT};

const NOT_RUN: HeaderName = HeaderName::from_static("proconsul-not-run");
const ABORTED: HeaderName = HeaderName::from_static("proconsul-aborted");

/// Says that a status is not the handler's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// The call was refused before any handler.
    NotRun,
    /// A panic, the deadline or a layer has ended the call, and its handler may have run.
    Aborted,
}

impl Mark {
    /// Returns `response` with this mark.
    pub fn on<B>(self, mut response: Response<B>) -> Response<B> {
        response.extensions_mut().insert(self);
        response
    }

    /// Returns true if the client of a request is a channel of proconsul. No other gets [`NotRun`](Self::NotRun): it may be the handler
    /// of a server that passes the metadata on to its own caller.
    pub(crate) fn is_understood(request: &HeaderMap) -> bool {
        // A hop that relays the metadata keeps its caller's products, and appends its own.
        let last = request.get(USER_AGENT).and_then(|products| products.as_bytes().rsplit(|byte| *byte == b' ').next());
        last.is_some_and(|last| last.starts_with(b"grpc-rust-proconsul/"))
    }

    /// Leaves only `mark` in a head or in trailers.
    pub(crate) fn write(mark: Option<Self>, metadata: &mut HeaderMap) {
        // Comparing the few keys costs less than hashing the two names.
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
