//! Methods that name a bad argument before an unknown token, as Consul's do.
use proconsul_msgpack::DecodeError;
use proconsul_netrpc::{Call, Fault, Handler, HandlerFuture, decode};
use serde::de::DeserializeOwned;

use crate::Elsewhere;

/// Handler whose refusals give way to that of `check`. `inner` makes the same check after it has resolved the token, so that a call
/// that succeeds is checked once.
pub(crate) fn arguments_first<Request: DeserializeOwned, Checked, Refusal: Into<Fault>>(
    check: fn(&Request) -> Result<Checked, Refusal>,
    inner: impl Handler,
) -> impl Handler {
    ArgumentsFirst { refusal: move |body: &[u8]| check(&decode(body).ok()?).err().map(Into::into), inner }
}

struct ArgumentsFirst<Check, Inner> {
    refusal: Check,
    inner: Inner,
}

impl<Check: Fn(&[u8]) -> Option<Fault> + Send + Sync, Inner: Handler> Handler for ArgumentsFirst<Check, Inner> {
    fn handle(&self, call: Call<'_>) -> HandlerFuture {
        let mut answer = self.inner.handle(call);
        if let HandlerFuture::Ready(Some(Err(fault))) = &mut answer
            && Elsewhere::of(fault).is_none()
            && let Some(earlier) = (self.refusal)(call.body)
        {
            *fault = earlier;
        }
        answer
    }

    fn probe(&self, partial: &[u8]) -> Result<(), DecodeError> {
        self.inner.probe(partial)
    }
}
