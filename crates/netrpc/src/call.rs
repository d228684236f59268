//! Defines `Call`, a received net/rpc request as a tower service sees it: its method, peer and deadline, and its encoded body.
use std::{
    fmt,
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
};

use bytes::Bytes;
use proconsul_budget::{LARGE_REQUEST_BYTES, spare};
use proconsul_compact::SHARED_BYTES_MIN;
use proconsul_msgpack::GoStr;
use proconsul_types::{CallInfo, Secret};

use crate::{extras::Form, header::Additions, metadata::Metadata};

/// Optional data about a received call, in addition to its [`CallInfo`] and its body. Some fields are in a `Mutex` so that a service can
/// move them out through a shared reference.
pub(crate) struct CallContext<'c> {
    pub(crate) additions: Option<&'c Additions>,
    /// The key-value pairs of the request header's `Metadata`. They were moved here from `additions`, so that a service can take them
    /// without a copy.
    pub(crate) metadata: Mutex<Metadata>,
    /// The guard of the memory that was reserved for receiving this request, if the server was short of memory at the time.
    #[cfg(feature = "tokio")]
    pub(crate) admission: Mutex<Option<crate::server::memory::Admission>>,
    /// The remote address of the call's connection.
    pub(crate) peer: SocketAddr,
}

fn take<T: Default>(part: &Mutex<T>) -> T {
    std::mem::take(&mut part.lock().unwrap_or_else(PoisonError::into_inner))
}

/// One request: the facts of its header, and its body, borrowed from the read buffer.
///
/// The body is exactly one msgpack value. A layer can refuse a call without decoding it.
#[derive(Clone, Copy)]
pub struct Call<'b> {
    /// Method, peer, arrival and deadline.
    pub info: CallInfo,
    /// The argument, one whole msgpack value.
    pub body: &'b [u8],
    /// Optional data about the call, such as the token and metadata from its header. It is `None` for most calls of Consul's methods.
    pub(crate) context: Option<&'b CallContext<'b>>,
    /// The reference-counted receive buffer, if it is large. If `body` points into it, a handler can retain the body without a copy.
    pub(crate) buffer: Option<&'b Bytes>,
}

impl<'b> Call<'b> {
    /// Creates a call that has no token, and that nobody has forwarded.
    #[inline]
    pub fn new(info: CallInfo, body: &'b [u8]) -> Self {
        Self { info, body, context: None, buffer: None }
    }

    /// Creates a call without a token from a reference-counted body, so that [`body_to_keep`](Self::body_to_keep) can return a large body
    /// without copying it.
    #[inline]
    pub fn shared(info: CallInfo, body: &'b Bytes) -> Self {
        Self { buffer: Some(body).filter(|body| body.len() >= SHARED_BYTES_MIN), ..Self::new(info, body) }
    }

    /// Returns the body for a handler that needs it after the call has returned.
    ///
    /// A large body that fills most of the server's receive buffer shares that buffer, because copying 16 MiB would stall the other
    /// connections of the thread. Any other body is copied.
    pub fn body_to_keep(&self) -> Bytes {
        let body = self.body.as_ptr_range();
        // A slice of the receive buffer keeps the whole buffer alive. So avoid the copy only if the body lies in that buffer and fills more
        // than half of it.
        let can_share = |buffer: &&Bytes| {
            let whole = buffer.as_ptr_range();
            whole.start <= body.start && body.end <= whole.end && self.body.len() > buffer.len() / 2
        };
        self.buffer.filter(can_share).map_or_else(|| copy(self.body), |buffer| buffer.slice_ref(self.body))
    }

    #[inline]
    fn additions(&self) -> Option<&'b Additions> {
        self.context?.additions
    }

    /// Returns the `Token` of the request's header, an extension that Go's codec neither writes nor reads.
    #[inline]
    pub fn token(&self) -> Option<GoStr> {
        let Additions { token, kept_token, .. } = self.additions()?;
        token.clone().or_else(|| Some(kept_token.as_ref()?.reveal().into()))
    }

    /// Returns the address of the connection, if the header says that the call is forwarded. [`CallInfo::peer`] is then only what that
    /// peer claims.
    pub fn forwarder(&self) -> Option<SocketAddr> {
        self.additions()?.caller.and(self.context).map(|context| context.peer)
    }

    /// Returns the method's name as the client has sent it.
    #[cfg(feature = "tokio")]
    pub(crate) fn name(&self) -> GoStr {
        self.additions().and_then(|additions| additions.method.clone()).unwrap_or_else(|| self.info.method.name.into())
    }
}

/// The parts of a call that only the dispatch of `proconsul-rpc` reads.
pub trait CallExt {
    /// Returns the request's authentication token, if it has one that is UTF-8. If the connection has cached the token for reuse across
    /// requests, it is neither validated again nor copied.
    fn token_text(&self) -> Option<Arc<Secret>>;

    /// Returns the method's signature as the client has declared it in the request header: the number of arguments, and which directions
    /// stream.
    fn form(&self) -> Form;

    /// Takes the `Metadata` of the header.
    fn take_metadata(&self) -> Metadata;

    /// Takes the memory that was reserved for the request.
    #[cfg(feature = "tokio")]
    fn take_admission(&self) -> Option<crate::server::memory::Admission>;
}

impl CallExt for Call<'_> {
    #[inline]
    fn token_text(&self) -> Option<Arc<Secret>> {
        let Additions { token, kept_token, .. } = self.additions()?;
        kept_token.clone().or_else(|| Some(Arc::new(str::from_utf8(token.as_ref()?.as_bytes()).ok()?.into())))
    }

    #[inline]
    fn form(&self) -> Form {
        self.additions().map(|additions| additions.form).unwrap_or_default()
    }

    #[inline]
    fn take_metadata(&self) -> Metadata {
        self.context.map(|context| take(&context.metadata)).unwrap_or_default()
    }

    #[cfg(feature = "tokio")]
    #[inline]
    fn take_admission(&self) -> Option<crate::server::memory::Admission> {
        take(&self.context?.admission)
    }
}

/// Leaves out the header's token.
impl fmt::Debug for Call<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("info", &self.info).field("body", &self.body).finish_non_exhaustive()
    }
}

#[inline]
fn copy(body: &[u8]) -> Bytes {
    if body.len() < LARGE_REQUEST_BYTES || !proconsul_compact::is_compact(body) {
        return Bytes::copy_from_slice(body);
    }
    let mut buffer = Vec::new();
    spare::reserve(&mut buffer, body.len());
    buffer.extend_from_slice(body);
    proconsul_compact::recycled(buffer)
}

impl proconsul_types::Call for Call<'_> {
    fn info(&self) -> &CallInfo {
        &self.info
    }
}

/// The server makes the caller's trace context the current one while it passes a call to its service, so a call's trace context is simply
/// the current one.
#[cfg(feature = "tokio")]
impl proconsul_trace::internal::Carrier for Call<'_> {
    #[inline]
    fn trace_context(&self) -> Option<proconsul_trace::Context> {
        proconsul_trace::Context::current()
    }
}

#[cfg(feature = "tokio")]
impl proconsul_trace::ErrorType for crate::Fault {
    fn error_type(&self) -> &'static str {
        proconsul_trace::internal::error_type(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use proconsul_types::MethodRow;

    use super::*;

    static ROW: MethodRow = MethodRow::bare("Test.Keep");

    #[test]
    fn only_a_body_that_fills_most_of_the_calls_buffer_is_shared() {
        let (buffer, other) = (Bytes::from(vec![1; LARGE_REQUEST_BYTES]), vec![2; LARGE_REQUEST_BYTES]);
        let peer = ([127, 0, 0, 1], 1).into();
        let info = CallInfo { method: &ROW, method_index: 0, peer, received: Instant::now(), deadline: None };
        let is_shared = |call: Call<'_>| {
            let kept = call.body_to_keep();
            assert_eq!(kept, call.body);
            kept.as_ptr() == call.body.as_ptr()
        };
        let call = Call::shared(info, &buffer);
        assert!(is_shared(Call { body: &buffer[10..], ..call }));
        assert!(!is_shared(Call { body: &buffer[..10], ..call }));
        assert!(!is_shared(Call { body: &other, ..call }));
        assert!(!is_shared(Call::new(info, &buffer)));
        assert!(buffer.is_unique());
    }
}
