//! Hooks with which the code that embeds a server limits the server's memory, and observes rejected requests and reset streams.
use std::sync::Arc;

use super::{
    Connection, Server,
    memory::OpenAccount,
    reset::{ResetObserver, StreamReset},
};

/// The methods of a [`Server`] for proconsul's own servers.
pub trait ServerExt {
    /// Limits the request bytes that all connections together may buffer. `open_account` is called once for each connection.
    #[must_use]
    fn with_memory(self, open_account: OpenAccount) -> Self;

    /// Calls `observe` for every stream that a session resets to free memory for its other streams. `observe` runs in the connection's
    /// task, and must not block.
    #[must_use]
    fn on_stream_reset(self, observe: impl Fn(&Connection, &StreamReset) + Send + Sync + 'static) -> Self;

    /// Calls `observe` for every request that is rejected before it reaches the service. The arguments are the method's index, or `None`
    /// for an unknown method, and the error text.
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
