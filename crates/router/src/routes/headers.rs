//! Adds, replaces and removes the request and response headers that a traffic split or a routing rule configures, as Envoy does.
#[cfg(feature = "grpc")]
use http::{HeaderMap, HeaderName, HeaderValue};

/// The header changes that a traffic split (a weighted set of servers) or a routing rule makes to its gRPC and plain HTTP calls.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SplitHeaders {
    /// The changes to the headers of each request.
    #[cfg(feature = "grpc")]
    pub request: HeaderChanges,
    /// The changes to the headers of each response.
    #[cfg(feature = "grpc")]
    pub response: HeaderChanges,
}

/// The header changes for either requests or responses.
#[cfg(feature = "grpc")]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HeaderChanges {
    /// Headers that are removed, with all their values.
    pub removed: Vec<HeaderName>,
    /// Values that replace their header's existing values.
    pub set: Vec<(HeaderName, HeaderValue)>,
    /// Values that are appended to their header's existing values.
    pub added: Vec<(HeaderName, HeaderValue)>,
}

#[cfg(feature = "grpc")]
impl HeaderChanges {
    /// Makes the changes in Envoy's order: it removes, then overwrites, and then appends.
    pub fn apply(&self, headers: &mut HeaderMap) {
        for name in &self.removed {
            headers.remove(name);
        }
        // The errors below are ignored: they occur only when the map is full at 32,768 headers, and no server accepts that many.
        for (name, value) in &self.set {
            let _ = headers.try_insert(name, value.clone());
        }
        for (name, value) in &self.added {
            let _ = headers.try_append(name, value.clone());
        }
    }
}
