//! Encodes a reply on the pool, if it is too long to encode in its connection's turn.
use std::panic::AssertUnwindSafe;

use bytes::Bytes;
use futures_util::FutureExt;
use proconsul_budget::Work;
use proconsul_types::Rejected;
use tokio::task::AbortHandle;

use crate::{Encode, Fault, Park, Parked, ReplyTo};

/// A reply that waits for the pool. Its call is parked meanwhile.
pub(super) struct LateEncoding {
    pub(super) work: Work,
    pub(super) value: Box<dyn Encode + Send>,
}

impl Park for LateEncoding {
    fn park(self: Box<Self>, to: ReplyTo) -> Box<dyn Parked> {
        let Self { work, value } = *self;
        let encoding = work.complete(Box::pin(async move {
            let mut out = Vec::new();
            value.encode(&mut out).map_err(|error| Fault::unencodable(&error))?;
            Ok(Bytes::from(out))
        }));
        let task = tokio::spawn(proconsul_budget::charged_to_connection(async move {
            let encoded = AssertUnwindSafe(encoding).catch_unwind().await;
            to.send(encoded.unwrap_or_else(|_| Err(Rejected::Panicked.into())));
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
