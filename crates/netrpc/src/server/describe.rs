//! Diagnostic snapshots of a connection's streams and pending calls.
//!
//! The connection's task takes a snapshot on request, in its next poll. So calls need no shared bookkeeping for this feature.
use std::{mem, time::Duration};

use parking_lot::Mutex;
use proconsul_types::RequestSeq;
use tokio::sync::oneshot;

/// The maximum number of streams that a connection's diagnostic snapshot lists. Streams with a pending call are listed first.
pub const STREAMS_DESCRIBED_MAX: usize = 4096;

/// The maximum number of callers that may wait for one connection's diagnostic snapshot at a time. Further callers get no snapshot.
pub const ASKING_MAX: usize = 16;

/// A diagnostic snapshot of a connection's counters, streams and pending calls.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    /// Number of whole requests so far, including those refused for an unknown method.
    pub calls: u64,
    /// Number of calls answered with an error so far.
    pub errors: u64,
    /// Bytes of requests that are incomplete, or wait behind a pending call.
    pub held_bytes: usize,
    /// Bytes of responses that are buffered and not yet written to the socket.
    pub unsent_bytes: usize,
    /// Number of open streams.
    pub streams_total: usize,
    /// The streams, at most [`STREAMS_DESCRIBED_MAX`].
    pub streams: Vec<StreamDescription>,
}

/// A stream of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamDescription {
    /// Stream ID on the wire; `None` on a connection without yamux.
    pub id: Option<u32>,
    /// The number of complete requests on this stream so far.
    pub calls: u32,
    /// The number of error responses on this stream so far.
    pub errors: u32,
    /// The pending call.
    pub current: Option<CallDescription>,
    /// A request has begun and is incomplete.
    pub receiving: bool,
    /// The server has postponed the stream's next request, usually until the peer has read earlier responses.
    pub put_off: bool,
}

/// A pending call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallDescription {
    /// The method's name, as in the method table.
    pub method: &'static str,
    /// The request's sequence number.
    pub seq: RequestSeq,
    /// The time since the first byte of the request arrived.
    pub age: Duration,
    /// Whether the connection is polling the handler's future, or is waiting for another task to deliver the response.
    pub state: CallState,
}

/// State of a pending call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallState {
    /// A handler's future runs.
    Running,
    /// The connection polls no future for the call. It waits for another task to send it the response, as when a blocking query's data
    /// changes.
    Parked,
}

impl Description {
    /// Returns the oldest pending call.
    pub fn oldest(&self) -> Option<&CallDescription> {
        self.streams.iter().filter_map(|stream| stream.current.as_ref()).max_by_key(|call| call.age)
    }
}

/// The callers that wait for a connection's diagnostic snapshot. The list is `None` once the connection has closed.
#[derive(Debug)]
pub(super) struct DescriptionWaiters(Mutex<Option<Vec<oneshot::Sender<Description>>>>);

impl Default for DescriptionWaiters {
    fn default() -> Self {
        Self(Mutex::new(Some(Vec::new())))
    }
}

impl DescriptionWaiters {
    /// Registers a caller that waits for the connection's diagnostic snapshot. Returns `None` if the connection has closed, or
    /// [`ASKING_MAX`] callers are already waiting.
    pub(super) fn join(&self) -> Option<oneshot::Receiver<Description>> {
        let (sender, receiver) = oneshot::channel();
        let mut asking = self.0.lock();
        let asking = asking.as_mut()?;
        asking.retain(|other| !other.is_closed());
        (asking.len() < ASKING_MAX).then(|| {
            asking.push(sender);
            receiver
        })
    }

    /// Sends the connection's diagnostic snapshot to all callers that are waiting for it.
    pub(super) fn tell(&self, description: Description) {
        let asking = self.0.lock().as_mut().map(mem::take).unwrap_or_default();
        for sender in asking {
            // The caller may have gone meanwhile.
            let _gone = sender.send(description.clone());
        }
    }

    /// Marks the connection as closed. Current and future requests for a diagnostic snapshot of the connection then get no result.
    pub(super) fn over(&self) {
        *self.0.lock() = None;
    }
}
