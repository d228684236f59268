//! The streams of a session that wait for their next call.
use std::sync::Arc;

use parking_lot::Mutex;
use proconsul_types::Secret;
use proconsul_yamux::Control;

use super::{Client, call_stream::CallStream};

/// The idle streams of a session.
#[derive(Debug, Default)]
pub struct IdleStreams(Mutex<Vec<Client<CallStream>>>);

/// The stream of one call. Dropping it cancels the call, which tells the server at once.
#[derive(Debug)]
pub struct StreamLease<'s> {
    idle: &'s IdleStreams,
    stream: Option<Client<CallStream>>,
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
    pub fn client(&mut self, session: &Control, token: Option<&Arc<Secret>>) -> &mut Client<CallStream> {
        self.stream.get_or_insert_with(|| {
            let stream = CallStream::unary(session.clone());
            Client::new(stream).reading_with(CallStream::poll_read_all).with_token(token.cloned())
        })
    }

    /// Ends a call that has its response. Its stream is kept if fewer than `idle_max` are, and is otherwise finished.
    #[inline]
    pub fn release(mut self, idle_max: usize) {
        // A stream with half a request stays in the lease, whose drop cancels it.
        let Some(mut stream) = self.stream.take_if(|stream| !stream.broken) else { return };
        stream.get_mut().ended();
        let mut idle = self.idle.0.lock();
        if idle.len() < idle_max {
            idle.push(stream);
        }
    }
}

impl Drop for StreamLease<'_> {
    fn drop(&mut self) {
        if let Some(stream) = &mut self.stream {
            stream.get_mut().cancel();
        }
    }
}
