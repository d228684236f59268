//! The AppendEntries requests that are in flight to one follower.
//!
//! Responses carry no identifier. Both Consul and proconsul respond to the requests of a connection in order, so a
//! response belongs to the oldest request in flight. The pipeline therefore owns the connection while any request is in
//! flight, and they are dropped together.
use std::{collections::VecDeque, io};

use tokio::time::{Instant, timeout_at};

use super::{
    log_io::BATCH_BYTES,
    peer::{Appended, Peer},
};
use crate::{
    Entry, Position,
    connection::{Activity, Connection, STALL_MAX},
    engine::BATCH_ENTRIES_MAX,
    pacing::BatchLimits,
    tenure::Stamp,
};

/// The maximum number of requests in flight to one follower. Pacing allows up to 64 requests with entries, and each may be followed by a
/// request with only a commit index.
const REQUESTS_IN_FLIGHT_MAX: usize = 128;

/// Bytes of entries in flight to one follower at which no further request is sent. The last request may exceed them.
const BYTES_IN_FLIGHT_MAX: usize = 8 << 20;

/// The content of one AppendEntries request: entries for a follower, or only a commit index.
pub(crate) struct Append {
    pub(crate) term: u64,
    pub(crate) previous: Position,
    pub(crate) entries: Vec<Entry>,
    pub(crate) commit: u64,
}

impl Append {
    /// Last entry that a follower has if it accepts the request.
    pub(crate) fn last(&self) -> Position {
        self.entries.last().map_or(self.previous, Entry::position)
    }
}

/// A request that awaits its response.
pub(super) struct InFlight<T> {
    /// The caller's tag for this request, which is returned with the response.
    pub(super) tag: T,
    pub(super) previous: Position,
    pub(super) last: Position,
    term: u64,
    stamp: Stamp,
    entries: u64,
    bytes: usize,
}

/// Requests in flight on one connection. After an error, it must be replaced.
pub(crate) struct Pipeline<T> {
    /// The connection, or `None` while no request is in flight. The [`Peer`] holds the idle connection then.
    connection: Option<Connection>,
    in_flight: VecDeque<InFlight<T>>,
    /// The number of requests in flight that carry entries.
    batches: u32,
    bytes: usize,
    /// The pacing limits (minimum interval and window) that applied when the newest batch of entries was sent.
    pace: BatchLimits,
    last_response: Instant,
}

impl<T> Pipeline<T> {
    pub(crate) fn new() -> Self {
        Self {
            connection: None,
            in_flight: VecDeque::new(),
            batches: 0,
            bytes: 0,
            pace: BatchLimits::ONE_AT_A_TIME,
            last_response: Instant::now(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }

    pub(crate) fn pace(&self) -> BatchLimits {
        self.pace
    }

    pub(crate) fn newest_tag(&self) -> Option<&T> {
        self.in_flight.back().map(|request| &request.tag)
    }

    /// Returns the position that precedes the oldest request in flight, or `None` if no request is in flight.
    pub(crate) fn start(&self) -> Option<Position> {
        self.in_flight.front().map(|request| request.previous)
    }

    /// Returns the last entry that the follower has if it accepts all requests in flight, or `None` if no request is in flight.
    pub(crate) fn last(&self) -> Option<Position> {
        self.in_flight.back().map(|request| request.last)
    }

    /// Returns the earliest time at which the next request may be sent, or `None` if a write must finish or a response must arrive first
    /// (see [`activity`](Self::activity)).
    ///
    /// Requests with entries (batches) keep a minimum interval, so that more entries can join each. That interval does not apply after a
    /// batch that was full, nor after requests without entries.
    pub(crate) fn ready_at(&self, now: Instant) -> Option<Instant> {
        if self.is_writing() || self.in_flight.len() >= REQUESTS_IN_FLIGHT_MAX || self.bytes >= BYTES_IN_FLIGHT_MAX {
            return None;
        }
        match self.in_flight.iter().rfind(|request| request.entries > 0) {
            Some(batch) if batch.entries < BATCH_ENTRIES_MAX && batch.bytes < BATCH_BYTES => {
                (self.batches < self.pace.window).then(|| batch.stamp.at + self.pace.interval)
            }
            _ => Some(now),
        }
    }

    /// Adds a request, which is written during [`activity`](Self::activity). Waits only if a connection must be opened.
    pub(super) async fn push(&mut self, peer: &mut Peer, append: Append, tag: T) -> io::Result<()> {
        let connection = match &mut self.connection {
            Some(connection) => connection,
            vacant => vacant.insert(peer.take_connection().await?),
        };
        let (term, previous, last) = (append.term, append.previous, append.last());
        let (entries, bytes) = (append.entries.len() as u64, append.entries.iter().map(Entry::size).sum());
        // openraft builds a request before its backoff. A follower that has restarted meanwhile would take that old commit
        // index as proof that it has caught up, so the index is read again now that the connection is open.
        let commit = append.commit.max(peer.node.state().committed.index);
        let (stamp, request) = peer.append_request(term, previous, append.entries, commit)?;
        connection.start_send(request)?;
        self.in_flight.push_back(InFlight { tag, previous, last, term, stamp, entries, bytes });
        if entries > 0 {
            let pace = peer.node.state().follower(term, &peer.id).map_or(self.pace, |follower| follower.pacer.pace());
            if pace.overlaps_batches() != self.pace.overlaps_batches() {
                tracing::debug!(id = peer.id, pace.window, ?pace.interval, "changed the pace of replication");
            }
            (self.pace, self.batches, self.bytes) = (pace, self.batches + 1, self.bytes + bytes);
        }
        Ok(())
    }

    /// Waits until the newest request is written, or a response begins. Never returns if no request is in flight. May
    /// be cancelled.
    pub(crate) async fn activity(&mut self, peer: &Peer) -> io::Result<Activity> {
        while let (Some(deadline), Some(connection)) = (self.deadline(peer), &mut self.connection) {
            match timeout_at(deadline, connection.activity()).await {
                Err(_) if self.deadline(peer) > Some(deadline) => {}
                activity => return activity?,
            }
        }
        std::future::pending().await
    }

    /// Reads the response whose first bytes have arrived, and returns it with its request.
    pub(super) async fn pop(&mut self, peer: &mut Peer) -> io::Result<(InFlight<T>, Appended)> {
        let (Some(deadline), Some(connection), Some(request)) =
            (self.deadline(peer), &mut self.connection, self.in_flight.pop_front())
        else {
            return Err(io::Error::other("no request is in flight"));
        };
        let response = timeout_at(deadline, connection.response()).await??;
        if self.in_flight.is_empty() && connection.is_writing() {
            connection.finish_send().await?;
        }
        let now = Instant::now();
        let previous_response = std::mem::replace(&mut self.last_response, now);
        if request.entries > 0 {
            (self.batches, self.bytes) = (self.batches - 1, self.bytes - request.bytes);
            if let Some(follower) = peer.node.state().follower(request.term, &peer.id) {
                follower.pacer.record_batch(now - request.stamp.at, now - previous_response);
            }
        }
        if let Some(connection) = self.connection.take_if(|_| self.in_flight.is_empty()) {
            peer.return_connection(connection);
        }
        let InFlight { term, stamp, previous, entries, .. } = request;
        Ok((request, peer.record_response(term, stamp, previous, entries, response).await?))
    }

    fn is_writing(&self) -> bool {
        self.connection.as_ref().is_some_and(Connection::is_writing)
    }

    /// Returns the deadline of the oldest request. The time that it has spent behind other requests does not count.
    fn deadline(&self, peer: &Peer) -> Option<Instant> {
        let oldest = self.in_flight.front()?;
        let due = oldest.stamp.at.max(self.last_response) + peer.patience(oldest.bytes as u64);
        let stalls_at = self.connection.as_ref().and_then(Connection::stalls_at).filter(|_| self.in_flight.len() == 1);
        Some(stalls_at.map_or(due, |stalls_at| due.min(stalls_at.max(self.last_response + STALL_MAX))))
    }
}
