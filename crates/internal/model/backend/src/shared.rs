//! A type-erased `Backend`, so that listeners are compiled once for both servers and client agents.
use std::{fmt, pin::Pin, sync::Arc};

use bytes::Bytes;
use proconsul_structs::Method;
use proconsul_types::MethodRow;

use crate::{Backend, CacheReport, CallError, Callable, Origin};

/// Reply of an [`EncodedBackend`], in msgpack.
pub type EncodedReply<'a> = Pin<Box<dyn Future<Output = Result<Bytes, CallError>> + Send + 'a>>;

/// A call whose request is encoded.
#[derive(Clone)]
#[non_exhaustive]
pub struct EncodedCall {
    /// Row of the method.
    pub method: &'static MethodRow,
    /// Position of the row in the method table.
    pub method_index: u16,
    /// Client on whose behalf the call is made.
    pub origin: Origin,
    /// The request in msgpack. It contains the token.
    pub body: Bytes,
    /// Slot for the cache status, if the caller wants to know it. The wishes for the cache are in the request's query options.
    pub cache_report: Option<CacheReport>,
}

impl EncodedCall {
    /// Encodes a request of the method `M`.
    ///
    /// # Errors
    /// The request has a value that msgpack cannot carry.
    pub fn new<M: Callable>(origin: Origin, request: &M::Request) -> Result<Self, CallError> {
        let body = proconsul_msgpack::to_vec(request).map_err(|error| CallError::Failed(error.to_string().into()))?;
        Ok(Self::from_bytes::<M>(origin, body.into()))
    }

    /// Wraps a request of the method `M` that is encoded already.
    pub fn from_bytes<M: Method>(origin: Origin, body: Bytes) -> Self {
        Self::from_row(M::ROW, M::INDEX, origin, body)
    }

    /// Wraps an encoded request of the method that has this row at this position of the method table.
    pub fn from_row(method: &'static MethodRow, method_index: u16, origin: Origin, body: Bytes) -> Self {
        Self { method, method_index, origin, body, cache_report: None }
    }
}

impl fmt::Debug for EncodedCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EncodedCall").field("method", &self.method.name).finish_non_exhaustive()
    }
}

/// The form of [`Backend`] that can be a trait object.
pub trait EncodedBackend: Send + Sync {
    /// Runs a method as [`Backend::call`] does. Identical blocking queries that one change wakes may get the same buffer, so a caller
    /// can convert it once for all these queries.
    fn call_encoded(&self, call: EncodedCall) -> EncodedReply<'_>;
}

/// Handle of any backend. Clones are cheap.
#[derive(Clone)]
pub struct SharedBackend(Arc<dyn EncodedBackend>);

impl SharedBackend {
    /// Erases the type of a backend.
    pub fn new(backend: impl EncodedBackend + 'static) -> Self {
        Self(Arc::new(backend))
    }
}

impl EncodedBackend for SharedBackend {
    fn call_encoded(&self, call: EncodedCall) -> EncodedReply<'_> {
        self.0.call_encoded(call)
    }
}

impl Backend for SharedBackend {
    async fn call<M: Callable>(&self, origin: Origin, request: M::Request) -> Result<M::Reply, CallError> {
        let call = EncodedCall::new::<M>(origin, &request)?;
        // A blocking query holds only its bytes while it waits.
        drop(request);
        let reply = self.call_encoded(call).await?;
        proconsul_msgpack::from_bytes(&reply).map_err(|error| CallError::Failed(error.to_string().into()))
    }
}

impl fmt::Debug for SharedBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedBackend").finish_non_exhaustive()
    }
}
