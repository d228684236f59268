//! One request: header facts and body.
use std::cell::RefCell;

use proconsul_msgpack::GoStr;
use proconsul_types::CallInfo;

thread_local! {
    /// The token of the call that a server is passing to its service. A released [`Call`] cannot get another field.
    pub(crate) static TOKEN: RefCell<Option<GoStr>> = const { RefCell::new(None) };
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
    pub fn token(&self) -> Option<GoStr> {
        TOKEN.with_borrow(Clone::clone)
    }
}

impl proconsul_types::Call for Call<'_> {
    fn info(&self) -> &CallInfo {
        &self.info
    }
}
