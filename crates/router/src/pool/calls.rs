//! Calls in progress on one session, and its idle streams.
use std::sync::Arc;

use parking_lot::Mutex;
use proconsul_netrpc::client::Client;

use super::call_stream::CallStream;
use crate::liveness::{InFlight, Liveness};

/// Calls of a session.
#[derive(Default)]
pub(super) struct Calls {
    idle: Mutex<Vec<Client<CallStream>>>,
    pub(super) liveness: Arc<Liveness>,
}

/// A call in progress. Dropping it cancels the call, which tells the server at once.
pub(super) struct InProgress<'c> {
    calls: &'c Calls,
    in_flight: InFlight,
    pub(super) stream: Option<Client<CallStream>>,
}

impl Calls {
    /// Counts a call, and takes an idle stream for it if there is one.
    pub(super) fn begin(&self) -> InProgress<'_> {
        let in_flight = self.liveness.begin();
        let mut stream = self.idle.lock().pop();
        // A stream that is not silent was closed by the server meanwhile.
        while stream.as_mut().is_some_and(|stream| !stream.get_mut().is_silent()) {
            stream = self.idle.lock().pop();
        }
        InProgress { calls: self, in_flight, stream }
    }

    pub(super) fn close_idle(&self) {
        self.idle.lock().clear();
    }
}

impl InProgress<'_> {
    /// Ends the call, and keeps its stream for the next one, if fewer than `max` are kept.
    pub(super) fn keep(mut self, max: usize) {
        if let Some(stream) = &mut self.stream {
            stream.get_mut().ended();
        }
        let mut idle = self.calls.idle.lock();
        if idle.len() < max
            && let Some(stream) = self.stream.take()
        {
            idle.push(stream);
        }
        drop(idle);
        self.finish();
    }

    /// Ends the call, and finishes its stream.
    pub(super) fn finish(mut self) {
        self.in_flight.answered();
        drop(self.stream.take());
    }
}

impl Drop for InProgress<'_> {
    fn drop(&mut self) {
        if let Some(stream) = &mut self.stream {
            stream.get_mut().cancel();
        }
    }
}
