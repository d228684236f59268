//! One request: header facts and body.
use std::{cell::RefCell, net::SocketAddr, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_types::{CallInfo, Secret};

use crate::{extras::Form, header::Additions, metadata::Metadata};

thread_local! {
    /// The context of the call that a server is passing to its service.
    static CONTEXT: RefCell<Option<CallContext>> = const { RefCell::new(None) };
}

/// What a call has beside its [`CallInfo`] and its body.
pub(crate) struct CallContext {
    pub(crate) additions: Option<Box<Additions>>,
    /// The reservation with which the request has arrived while its server's memory was tight.
    #[cfg(feature = "tokio")]
    pub(crate) admission: Option<crate::server::memory::Admission>,
    /// The remote address of the call's connection.
    pub(crate) peer: SocketAddr,
}

#[cfg(feature = "tokio")]
impl CallContext {
    /// Makes this the context of the [`Call`] that `pass` gives to a service, and then returns it.
    #[inline]
    pub(crate) fn lend<T>(self, pass: impl FnOnce() -> T) -> (T, Option<Self>) {
        let _outer = proconsul_budget::Scoped::set(&CONTEXT, self);
        (pass(), CONTEXT.take())
    }
}

#[inline]
fn with_context<T>(read: impl FnOnce(&mut CallContext) -> Option<T>) -> Option<T> {
    CONTEXT.with_borrow_mut(|context| context.as_mut().and_then(read))
}

/// One request: the facts of its header, and its body, borrowed from the read buffer.
///
/// The body is exactly one msgpack value. A layer can refuse a call without decoding it.
#[derive(Clone, Copy, Debug)]
pub struct Call<'b> {
    /// Method, peer, arrival and deadline.
    pub info: CallInfo,
    /// The argument, one whole msgpack value.
    pub body: &'b [u8],
}

impl Call<'_> {
    /// Returns the `Token` of the request's header, an extension that Go's codec neither writes nor reads. Ask for it within the
    /// service's `call`: its future no longer has it.
    #[inline]
    pub fn token(&self) -> Option<GoStr> {
        with_context(|context| {
            let Additions { token, kept_token, .. } = context.additions.as_deref()?;
            token.clone().or_else(|| Some(kept_token.as_ref()?.reveal().into()))
        })
    }

    /// As [`token`](Self::token), if the token is UTF-8. A token that the connection keeps is neither validated again nor copied.
    #[doc(hidden)]
    #[inline]
    pub fn token_text(&self) -> Option<Arc<Secret>> {
        with_context(|context| {
            let Additions { token, kept_token, .. } = context.additions.as_deref()?;
            kept_token.clone().or_else(|| Some(Arc::new(str::from_utf8(token.as_ref()?.as_bytes()).ok()?.into())))
        })
    }

    /// Returns the address of the connection, if the header says that the call is forwarded. [`CallInfo::peer`] is then only what that
    /// peer claims. Ask for it within the service's `call`.
    pub fn forwarder(&self) -> Option<SocketAddr> {
        with_context(|context| context.additions.as_ref()?.caller.map(|_| context.peer))
    }

    /// Returns the method's name as the client has sent it. Ask for it within the service's `call`.
    #[cfg(feature = "tokio")]
    pub(crate) fn name(&self) -> GoStr {
        with_context(|context| context.additions.as_ref()?.method.clone())
            .unwrap_or_else(|| self.info.method.name.into())
    }

    /// Returns the method as the header describes it. Ask for it within the service's `call`.
    #[doc(hidden)]
    #[inline]
    pub fn form(&self) -> Form {
        with_context(|context| Some(context.additions.as_ref()?.form)).unwrap_or_default()
    }

    /// Takes the `Metadata` of the header. Ask for it within the service's `call`.
    #[doc(hidden)]
    #[inline]
    pub fn take_metadata(&self) -> Metadata {
        with_context(|context| Some(std::mem::take(&mut context.additions.as_mut()?.metadata))).unwrap_or_default()
    }

    /// Takes the memory that was reserved for the request. Ask for it within the service's `call`.
    #[cfg(feature = "tokio")]
    #[doc(hidden)]
    #[inline]
    pub fn take_admission(&self) -> Option<crate::server::memory::Admission> {
        with_context(|context| context.admission.take())
    }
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
