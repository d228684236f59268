//! Lets the embedder of a server bound its memory, and observe what it refuses or resets.
use std::sync::Arc;

use super::{
    Connection, Server,
    memory::OpenAccount,
    reset::{ResetObserver, StreamReset},
};

/// The methods of a [`Server`] for proconsul's own servers.
pub trait ServerExt {
    /// Bounds the request bytes that all connections together hold.
    #[must_use]
    fn with_memory(self, open_account: OpenAccount) -> Self;

    /// Calls `observe` with every stream that a session resets to free memory for its others. `observe` runs within the
    /// connection's turn and must not wait.
    #[must_use]
    fn on_stream_reset(self, observe: impl Fn(&Connection, &StreamReset) + Send + Sync + 'static) -> Self;

    /// Calls `observe` for every request that is refused before the service, with the index of its method and the error's text. An
    /// unknown method has no index.
    #[must_use]
    fn on_refusal(self, observe: impl Fn(Option<u16>, &[u8]) + Send + Sync + 'static) -> Self;
}

impl<S> ServerExt for Server<S> {
    fn with_memory(self, open_account: OpenAccount) -> Self {
        Self { memory: Some(open_account), ..self }
    }

    fn on_stream_reset(mut self, observe: impl Fn(&Connection, &StreamReset) + Send + Sync + 'static) -> Self {
        self.resets = ResetObserver(Some(Arc::new(observe)));
        self
    }

    fn on_refusal(self, observe: impl Fn(Option<u16>, &[u8]) + Send + Sync + 'static) -> Self {
        Self { refusals: Some(Arc::new(observe)), ..self }
    }
}
