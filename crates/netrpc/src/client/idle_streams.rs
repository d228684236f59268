//! The streams of a session that wait for their next call.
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

/// The stream of one call. Dropping it cancels the call, which tells the server at once.
#[derive(Debug)]
pub struct StreamLease<'s> {
    idle: &'s IdleStreams,
    stream: Option<Client<Stream>>,
}

impl IdleStreams {
    /// Begins a call, on an idle stream if there is one.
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
    /// Returns the call's client. If no stream was idle, it gets a new stream of `session`, which sends `token`.
    #[inline]
    pub fn client(&mut self, session: &Control, token: Option<&Arc<Secret>>) -> &mut Client<Stream> {
        self.stream.get_or_insert_with(|| {
            let client = Client::new(session.unopened_stream(true));
            Client { read: large_reply::poll_read, ..client }.with_token(token.cloned())
        })
    }

    /// Ends a call that has its response. Its stream is kept if fewer than `idle_max` are, and is otherwise finished.
    #[inline]
    pub fn release(&mut self, idle_max: usize) {
        let Some(stream) = self.stream.take() else { return };
        let mut idle = self.idle.0.lock();
        if idle.len() < idle_max {
            idle.push(stream);
        }
    }

    /// Ends a call that will get no response.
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
