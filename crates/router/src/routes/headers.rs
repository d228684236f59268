//! The changes that a split or a route makes to the headers of its requests and responses, as in Envoy.
#[cfg(feature = "grpc")]
use http::{HeaderMap, HeaderName, HeaderValue};

/// The header changes of a split or a route. They apply to gRPC and plain HTTP.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SplitHeaders {
    /// The changes of each request.
    #[cfg(feature = "grpc")]
    pub request: HeaderChanges,
    /// The changes of the head of each response.
    #[cfg(feature = "grpc")]
    pub response: HeaderChanges,
}

/// The changes in one direction.
#[cfg(feature = "grpc")]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HeaderChanges {
    /// Headers that lose all their values.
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
        // A map is full only at 32,768 headers, which no server accepts.
        for (name, value) in &self.set {
            let _full = headers.try_insert(name, value.clone());
        }
        for (name, value) in &self.added {
            let _full = headers.try_append(name, value.clone());
        }
    }
}
