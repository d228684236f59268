//! One request: header facts and body.
use std::{
    cell::{Cell, RefCell},
    net::SocketAddr,
};

use proconsul_msgpack::GoStr;
use proconsul_types::CallInfo;

use crate::Form;

thread_local! {
    /// The token of the call that a server is passing to its service. A released [`Call`] cannot get another field.
    pub(crate) static TOKEN: RefCell<Option<GoStr>> = const { RefCell::new(None) };
    /// The address of that call's connection, if its header names another caller.
    pub(crate) static FORWARDER: Cell<Option<SocketAddr>> = const { Cell::new(None) };
    /// The `Arguments` and `Streams` of that call.
    pub(crate) static FORM: Cell<Option<Form>> = const { Cell::new(None) };
    /// The `Metadata` of that call.
    pub(crate) static METADATA: RefCell<Option<Vec<(String, String)>>> = const { RefCell::new(None) };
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
        TOKEN.with_borrow(Clone::clone)
    }

    /// Returns the address of the connection, if the header says that the call is forwarded. [`CallInfo::peer`] is then only what that
    /// peer claims. Ask for it within the service's `call`.
    pub fn forwarder(&self) -> Option<SocketAddr> {
        FORWARDER.get()
    }

    /// Returns the method as the header describes it. Ask for it within the service's `call`.
    #[doc(hidden)]
    #[inline]
    pub fn form(&self) -> Form {
        FORM.get().unwrap_or_default()
    }

    /// Takes the `Metadata` of the header. Ask for it within the service's `call`.
    #[doc(hidden)]
    #[inline]
    pub fn take_metadata(&self) -> Vec<(String, String)> {
        METADATA.take().unwrap_or_default()
    }
}

impl proconsul_types::Call for Call<'_> {
    fn info(&self) -> &CallInfo {
        &self.info
    }
}

/// A server enters the caller's context while it passes the call to its service.
#[cfg(feature = "tokio")]
impl proconsul_trace::Carrier for Call<'_> {
    #[inline]
    fn trace_context(&self) -> Option<proconsul_trace::Context> {
        proconsul_trace::Context::current()
    }
}

#[cfg(feature = "tokio")]
impl proconsul_trace::ErrorType for crate::Fault {
    fn error_type(&self) -> &'static str {
        proconsul_trace::error_type(&self.text)
    }
}
