//! A pool of idle yamux streams, which later calls reuse.
use std::sync::Arc;

use parking_lot::Mutex;
use proconsul_types::Secret;
use proconsul_yamux::{
    Control, Stream,
    internal::{ControlExt as _, ExchangeExt as _},
};

use super::{Client, large_reply};

/// The idle streams of a session.
#[derive(Debug, Default)]
pub struct IdleStreams(Mutex<Vec<Client<Stream>>>);

/// One call's exclusive use of a stream. Dropping the lease without releasing it cancels the call, and notifies the server immediately.
#[derive(Debug)]
pub struct StreamLease<'s> {
    idle: &'s IdleStreams,
    stream: Option<Client<Stream>>,
}

impl IdleStreams {
    /// Leases a stream for a new call. It reuses an idle stream if one is still usable; otherwise the lease creates a stream on first use.
    #[inline]
    pub fn lease(&self) -> StreamLease<'_> {
        let mut stream = self.0.lock().pop();
        while stream.as_mut().is_some_and(|stream| !stream.get_mut().is_reusable()) {
            stream = self.0.lock().pop();
        }
        StreamLease { idle: self, stream }
    }

    /// Closes all idle streams.
    pub fn clear(&self) {
        self.0.lock().clear();
    }
}

impl StreamLease<'_> {
    /// Returns the net/rpc client for the yamux stream that this call has taken from the pool. If the pool had no idle stream, it creates a
    /// stream on `session`, whose requests carry `token`.
    #[inline]
    pub fn client(&mut self, session: &Control, token: Option<&Arc<Secret>>) -> &mut Client<Stream> {
        self.stream.get_or_insert_with(|| {
            let client = Client::new(session.unopened_stream(true));
            Client { read: large_reply::poll_read, ..client }.with_token(token.cloned())
        })
    }

    /// Ends the lease after the response has been read. The stream returns to the pool if that has fewer than `idle_max` streams, and is
    /// closed normally otherwise.
    #[inline]
    pub fn release(&mut self, idle_max: usize) {
        let Some(stream) = self.stream.take() else { return };
        let mut idle = self.idle.0.lock();
        if idle.len() < idle_max {
            idle.push(stream);
        }
    }

    /// Cancels the call in flight on the yamux stream that was taken from the pool. The stream is not returned to the pool.
    #[inline]
    pub fn cancel(&mut self) {
        if let Some(mut stream) = self.stream.take() {
            stream.get_mut().cancel();
        }
    }
}

impl Drop for StreamLease<'_> {
    fn drop(&mut self) {
        self.cancel();
    }
}
