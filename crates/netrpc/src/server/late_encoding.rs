//! Encodes a reply on the pool, if it is too long to encode in its connection's turn.
use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;
use proconsul_budget::Work;
use proconsul_types::Rejected;
use tokio::task::AbortHandle;

use crate::{Encode, Park, Parked, ReplyTo, encoded};

/// A reply that waits for the pool. Its call is parked meanwhile.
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

/// Frees the reply when its client goes.
struct AbortOnDrop(AbortHandle);

impl Parked for AbortOnDrop {
    fn done(self: Box<Self>, _ok: bool) {}
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}
