//! Encodes a reply on the thread pool, if encoding it on the connection's thread takes too long.
use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;
use proconsul_budget::Work;
use proconsul_types::Rejected;
use tokio::task::AbortHandle;

use crate::{Encode, Park, Parked, ReplyTo, encoded};

/// A reply that takes too long to encode on the connection's thread, and is encoded on the thread pool instead. The call stays pending
/// until the encoded reply is delivered to the connection.
pub(super) struct LateEncoding {
    pub(super) work: Work,
    pub(super) value: Box<dyn Encode + Send>,
}

impl Park for LateEncoding {
    fn park(self: Box<Self>, to: ReplyTo) -> Box<dyn Parked> {
        let Self { work, value } = *self;
        let encoding = work.complete(Box::pin(async move { encoded(&*value) }));
        let task = tokio::spawn(proconsul_budget::charged_to_connection(async move {
            let answer = AssertUnwindSafe(encoding).catch_unwind().await;
            to.send(answer.unwrap_or_else(|_| Err(Rejected::Panicked.into())));
        }));
        Box::new(AbortOnDrop(task.abort_handle()))
    }
}

/// Aborts the encoding task, and so frees the reply, if the call is cancelled.
struct AbortOnDrop(AbortHandle);

impl Parked for AbortOnDrop {
    fn done(self: Box<Self>, _ok: bool) {}
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}
