//! One request: header facts and body.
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

/// What a server knows about a call beside its [`CallInfo`] and its body. A service takes the parts behind a lock without a copy.
pub(crate) struct CallContext<'c> {
    pub(crate) additions: Option<&'c Additions>,
    /// The `Metadata` of the header, which is no longer in `additions`.
    pub(crate) metadata: Mutex<Metadata>,
    /// The reservation with which the request has arrived while its server's memory was tight.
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
    /// Most of Consul's calls have none.
    pub(crate) context: Option<&'b CallContext<'b>>,
    /// A large buffer in which the body may lie.
    pub(crate) buffer: Option<&'b Bytes>,
}

impl<'b> Call<'b> {
    /// Creates a call that has no token, and that nobody has forwarded.
    #[inline]
    pub fn new(info: CallInfo, body: &'b [u8]) -> Self {
        Self { info, body, context: None, buffer: None }
    }

    /// As [`new`](Self::new), for a body that [`body_to_keep`](Self::body_to_keep) may share.
    #[inline]
    pub fn shared(info: CallInfo, body: &'b Bytes) -> Self {
        Self { buffer: Some(body).filter(|body| body.len() >= SHARED_BYTES_MIN), ..Self::new(info, body) }
    }

    /// Returns the body for a handler that needs it after the call has returned. A large body is shared with the server's receive
    /// buffer, because copying 16 MiB would stall the other connections of the thread. A small body is copied.
    pub fn body_to_keep(&self) -> Bytes {
        let body = self.body.as_ptr_range();
        // A shared body keeps the whole buffer alive, so it has to be most of that buffer.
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
    /// As [`token`](Call::token), if the token is UTF-8. A token that the connection keeps is neither validated again nor copied.
    fn token_text(&self) -> Option<Arc<Secret>>;

    /// Returns the method as the header describes it.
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

/// A server enters the caller's context while it passes the call to its service.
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
