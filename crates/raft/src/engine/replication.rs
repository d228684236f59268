//! Pipelines one of openraft's streams of AppendEntries requests to a follower.
//!
//! openraft builds a request from all new entries at the moment at which the stream is polled. So the stream is polled only when the
//! [`Pipeline`] of requests in flight has room for another request, and the entries that come meanwhile share a request and the follower's
//! sync. The first error or conflict ends the stream, and openraft begins another at the last entry that the follower has acknowledged.
//!
//! openraft does not compact entries that a stream still needs, so a follower that is slower than the writes would fill the leader's disk.
//! So if a follower still needs entries that [`compaction`](super::compaction) has decided to delete, its stream ends with an error.
//! openraft then compacts the log and sends its snapshot.
use std::{io, time::Duration};

use futures_util::{Stream, StreamExt, stream::Fuse};
use openraft::{
    alias::{EntryOf, LogIdOf},
    async_runtime::WatchReceiver,
    raft::{AppendEntriesRequest, AppendError, AppendResult},
};
use tokio::time::{Instant, sleep_until};

use super::{Payload, Types, bursts::Bursts, log_id, network::Link, position};
use crate::{
    Position,
    connection::Activity,
    node::{Append, Pipeline, SendResult},
    tenure::{Follower, HeartbeatRun},
    timing::Timing,
};

/// Time for which a new commit index waits for the next entries, to travel with them. It waits only if [`Bursts`]
/// expects them within this time: sparse writes, and the last write of a burst, reach the followers' state machines at
/// once.
const COMMIT_DELAY: Duration = Duration::from_millis(1);

/// During a flood of writes, the pause between two requests to a follower that the quorum does not need.
///
/// A request costs both servers about the same CPU whether it has one entry or ten. So a follower whose acknowledgement
/// comes when its entries are committed already gets the next ones later, and more at once. The followers that made the
/// commit never pause. If such a follower slows down, the paused follower acknowledges first and takes its place. A
/// distant follower does not pause either, as its batches are [paced](crate::pacing).
const SURPLUS_PAUSE: Duration = Duration::from_millis(2);

/// The maximum average interval between log entries at which writes count as a flood, that is, as sustained heavy load.
const FLOOD_INTERVAL: Duration = Duration::from_millis(1);

/// Writes count as a flood (sustained heavy load) once this many consecutive AppendEntries requests have carried at least one entry per
/// [`FLOOD_INTERVAL`]. Only during a flood does the leader delay requests to a follower that the quorum does not need.
const FLOOD_REQUESTS_MIN: u32 = 8;

/// A request with at least this many bytes of entries is not followed by a pause for batching, which would only slow down a follower that
/// is catching up.
const LARGE_REQUEST_BYTES: usize = 64 << 10;

/// Detects a flood of writes (sustained heavy load) by watching the rate of entries in the AppendEntries requests to one follower.
#[derive(Default)]
struct Flood {
    last_request: Option<Instant>,
    /// The number of consecutive AppendEntries requests that were smaller than [`LARGE_REQUEST_BYTES`], and had at least one entry for each
    /// [`FLOOD_INTERVAL`] since the request before.
    requests: u32,
}

impl Flood {
    fn record(&mut self, entries: &[EntryOf<Types>]) {
        let (now, span) = (Instant::now(), FLOOD_INTERVAL * entries.len() as u32);
        let is_dense = self.last_request.replace(now).is_some_and(|last| now <= last + span);
        let is_small = entries.iter().map(|entry| entry.payload.0.size()).sum::<usize>() < LARGE_REQUEST_BYTES;
        self.requests = if is_dense && is_small { self.requests.saturating_add(1) } else { 0 };
    }

    fn is_on(&self) -> bool {
        self.requests >= FLOOD_REQUESTS_MIN
    }
}

/// An empty request to an idle follower.
#[derive(Clone, Copy)]
struct IdleProbe {
    previous: Position,
    commit: u64,
    at: Instant,
}

impl IdleProbe {
    /// Returns true if this probe (an empty AppendEntries request to an idle follower) can be skipped: the follower has `accepted` an
    /// identical one, and has answered every heartbeat since.
    ///
    /// A follower that restarts or loses entries ends its unbroken series of accepted heartbeats, and so gets the next probe. If no
    /// heartbeat was answered for 1.5 heartbeat intervals, probes are sent to renew the leader lease instead. One probe is sent in each
    /// heartbeat timeout anyway, to test the connection that carries entries, which heartbeats do not use.
    fn is_redundant(self, accepted: Option<Self>, heartbeats: Option<HeartbeatRun>, timing: Timing) -> bool {
        let (Some(accepted), Some(heartbeats)) = (accepted, heartbeats) else { return false };
        (self.previous, self.commit) == (accepted.previous, accepted.commit)
            && heartbeats.first_answered < accepted.at
            && self.at < heartbeats.last_answered + timing.step * 3 / 2
            && self.at < accepted.at + timing.timeout
    }
}

/// Reason for a request, which decides what openraft is told about its response.
enum RequestPurpose {
    /// openraft's request with the entries up to this position.
    Entries(Position),
    /// openraft's request without entries, which only carries the commit index. The position is the request's previous log entry.
    CommitIndex(Position),
    /// An empty AppendEntries request to an idle follower, which openraft has not asked for. Its success is not reported to openraft, which
    /// would mistake that for the response to a request that it is still building.
    Probe(IdleProbe),
}

type EngineRequest = AppendEntriesRequest<Types>;

/// Result of a request, for openraft.
type RequestResult = io::Result<AppendResult<Types>>;

/// The state of one stream of openraft's AppendEntries requests while they are pipelined to a follower.
pub(super) struct Replication<'l, S> {
    link: &'l mut Link,
    requests: Fuse<S>,
    pipeline: Pipeline<RequestPurpose>,
    /// A request that was taken from the stream, and is not sent yet.
    held: Option<EngineRequest>,
    /// Set if the unsent request in `held` carries only a commit index. It is sent at this time, unless the next request replaces it
    /// first.
    commit_due: Option<Instant>,
    /// The last entry that openraft has been told the follower has stored.
    delivered: Option<Position>,
    /// Time at which the last request ended, if it had no entries.
    idle_since: Option<Instant>,
    probe_due: Instant,
    /// The last request, if it was a probe that the follower accepted.
    accepted_probe: Option<IdleProbe>,
    bursts: Bursts,
    flood: Flood,
    /// No request is sent before this time. Under heavy load, a follower that the quorum does not need waits [`SURPLUS_PAUSE`] between
    /// requests, so that its batches are larger.
    paused_until: Option<Instant>,
}

impl<'l, S: Stream<Item = EngineRequest> + Unpin> Replication<'l, S> {
    pub(super) fn new(link: &'l mut Link, requests: S) -> Self {
        Self {
            probe_due: Instant::now() + link.peer.node.timing.step,
            link,
            requests: requests.fuse(),
            pipeline: Pipeline::new(),
            held: None,
            commit_due: None,
            delivered: None,
            idle_since: None,
            accepted_probe: None,
            bursts: Bursts::default(),
            flood: Flood::default(),
            paused_until: None,
        }
    }

    /// Sends requests and reads responses until there is a result for openraft; `None`: the stream has ended, and
    /// nothing is in flight.
    pub(super) async fn next_outcome(&mut self) -> Option<RequestResult> {
        while !self.requests.is_done() || self.held.is_some() || !self.pipeline.is_empty() {
            // A request is pipelined only if its previous entry is the last entry in flight. Otherwise it waits until every request in
            // flight has been answered.
            let is_due = |request: &mut EngineRequest| {
                let previous = request.prev_log_id.map(position);
                self.commit_due.is_none() && self.pipeline.last().is_none_or(|last| Some(last) == previous)
            };
            let outcome = match self.held.take_if(is_due) {
                Some(request) => self.send(request).await,
                None => self.handle_next_event().await,
            };
            if let Some(outcome) = outcome {
                self.link.is_backing_off = outcome.is_err();
                return Some(outcome);
            }
        }
        None
    }

    async fn handle_next_event(&mut self) -> Option<RequestResult> {
        let now = Instant::now();
        let wants_request = !self.requests.is_done() && (self.held.is_none() || self.commit_due.is_some());
        // After an error, openraft delays each request by its backoff until it has seen a success. Taking the next request from its stream
        // now would sleep for the whole backoff, so first wait for the response in flight, which may be that success.
        let awaits_success = self.link.is_backing_off && !self.pipeline.is_empty() && !self.has_lone_probe();
        let ready_at = self.pipeline.ready_at(now).filter(|_| wants_request && !awaits_success);
        let ready_at = ready_at.map(|at| at.max(self.paused_until.unwrap_or(at)));
        let probe_due = (self.pipeline.is_empty() && self.held.is_none()).then_some(self.probe_due);
        tokio::select! {
            biased;
            Ok(()) = self.link.compactions.changed(), if !self.pipeline.is_empty() => return self.make_way(),
            activity = self.pipeline.activity(&self.link.peer) => return self.handle_activity(activity).await,
            request = self.requests.next(), if ready_at.is_some_and(|at| at <= now) => self.hold(request),
            () = reach(ready_at.filter(|at| *at > now)) => {}
            () = reach(self.commit_due) => self.hold(None),
            () = reach(probe_due) => return self.probe().await,
        }
        None
    }

    /// Ends this replication stream with an error if the follower still needs entries that are due to be compacted.
    fn make_way(&mut self) -> Option<RequestResult> {
        let upto = *self.link.compactions.borrow_and_update();
        self.pipeline.start().filter(|acknowledged| acknowledged.index < upto)?;
        let Link { peer, replica, term, .. } = &mut *self.link;
        let error = io::Error::other("it is too slow for the entries that the log keeps, and gets a snapshot");
        Some(Err(replica.abandon(peer, &mut self.pipeline, *term, error)))
    }

    /// Stores the next AppendEntries request from openraft, to be sent soon. `request` is `None` if openraft's stream has ended, or if a
    /// stored request with only a commit index has waited [`COMMIT_DELAY`] for entries in vain.
    fn hold(&mut self, request: Option<EngineRequest>) {
        let (has_waited, has_paused) = (self.commit_due.take().is_some(), self.paused_until.take().is_some());
        let Some(request) = request else { return self.bursts.record_end() };
        if request.entries.is_empty() && self.bursts.expects_entries() && !has_waited && !has_paused {
            self.commit_due = Some(Instant::now() + COMMIT_DELAY);
        }
        self.held = Some(request);
    }

    async fn send(&mut self, request: EngineRequest) -> Option<RequestResult> {
        let AppendEntriesRequest { vote, prev_log_id, entries, leader_commit } = request;
        // openraft sends requests without a previous entry while a peer waits for a snapshot. Such a request cannot conflict, and openraft
        // panics if it is told that it does.
        let Some(previous) = prev_log_id else { return Some(Ok(Ok(None))) };
        // During a snapshot transfer, openraft also sends each new commit index, with the follower's last acknowledged entry as the
        // previous one. This leader has already compacted that entry away, so report success without sending anything. openraft would
        // interpret a log mismatch as the loss of the follower's log, and restart the transfer.
        if entries.is_empty() && previous.index < self.link.peer.node.state().tail.start().index {
            return Some(Ok(Ok(Some(previous))));
        }
        let (idle_since, has_entries) = (self.idle_since.take(), !entries.is_empty());
        if has_entries {
            if idle_since.is_some_and(|since| since.elapsed() > COMMIT_DELAY) {
                self.bursts.record_end();
            }
            self.bursts.record_entries();
            self.flood.record(&entries);
        }
        let append = Append {
            term: vote.leader_id.term,
            previous: position(previous),
            entries: entries.into_iter().map(Payload::entry).collect(),
            commit: leader_commit.map_or(0, |id| id.index),
        };
        let last = append.last();
        let purpose = if has_entries { RequestPurpose::Entries(last) } else { RequestPurpose::CommitIndex(last) };
        match self.link.replica.send(&mut self.link.peer, &mut self.pipeline, append, purpose).await {
            Ok(SendResult::InFlight) => None,
            Ok(SendResult::AlreadyStored) => self.deliver(last),
            Ok(SendResult::LacksPrevious) => Some(Ok(Err(conflict(previous)))),
            Err(error) => Some(Err(error)),
        }
    }

    async fn handle_activity(&mut self, activity: io::Result<Activity>) -> Option<RequestResult> {
        let is_lone_probe = self.has_lone_probe();
        let Link { peer, replica, term, .. } = &mut *self.link;
        let accepted = match activity {
            Ok(Activity::RequestWritten) => return None,
            Ok(Activity::ResponseBegun) => replica.receive(peer, &mut self.pipeline, *term).await,
            Err(error) => Err(replica.abandon(peer, &mut self.pipeline, *term, error)),
        };
        match accepted {
            Ok(RequestPurpose::Entries(last)) => {
                let may_pause = self.flood.is_on() && !self.pipeline.pace().overlaps_batches();
                let is_surplus = may_pause && last <= peer.node.state().committed;
                self.paused_until = is_surplus.then(|| Instant::now() + SURPLUS_PAUSE);
                return self.deliver(last);
            }
            Ok(RequestPurpose::CommitIndex(last)) => {
                self.idle_since = self.pipeline.is_empty().then(Instant::now);
                return self.deliver(last);
            }
            Ok(RequestPurpose::Probe(probe)) => self.accepted_probe = Some(probe),
            // The failed request was only a periodic empty AppendEntries, which openraft does not know of. The next one checks the
            // follower's log again.
            Err(_) if is_lone_probe => {}
            Err(error) => return Some(Err(error)),
        }
        self.schedule_probe();
        None
    }

    /// Reports that the follower's log matches up to `last`, unless openraft knows that.
    fn deliver(&mut self, last: Position) -> Option<RequestResult> {
        (self.accepted_probe, self.probe_due) = (None, Instant::now() + self.link.peer.node.timing.step);
        (self.delivered.replace(last) != Some(last)).then(|| Ok(Ok(Some(log_id(last)))))
    }

    /// Returns true if a probe is the only request in flight. Probes are sent only into an empty pipeline.
    fn has_lone_probe(&self) -> bool {
        matches!(self.pipeline.newest_tag(), Some(RequestPurpose::Probe(_)))
    }

    fn schedule_probe(&mut self) {
        let node = &self.link.peer.node;
        self.probe_due = node.next_tick(Instant::now(), node.timing.step);
    }

    /// Probes the idle follower. If it has lost an entry that it had acknowledged, the outcome is a conflict.
    async fn probe(&mut self) -> Option<RequestResult> {
        let lost = self.send_probe().await;
        self.schedule_probe();
        lost.map(|lost| Ok(Err(conflict(log_id(lost)))))
    }

    /// Sends an idle follower an empty AppendEntries request, as heartbeats carry no commit index. If the follower turns out to have lost
    /// the last entry that it had acknowledged, returns that entry's position.
    async fn send_probe(&mut self) -> Option<Position> {
        let Link { peer, replica, term, acknowledged, .. } = &mut *self.link;
        let (probe, heartbeats) = {
            let mut state = peer.node.state();
            let &mut Follower { matched, heartbeat_run, .. } = state.follower(*term, &peer.id)?;
            *acknowledged = state.tail.position(matched).unwrap_or_default().max(*acknowledged);
            (IdleProbe { previous: *acknowledged, commit: state.committed.index, at: state.now }, heartbeat_run)
        };
        if probe.previous.index == 0 || probe.is_redundant(self.accepted_probe, heartbeats, peer.node.timing) {
            return None;
        }
        self.accepted_probe = None;
        let append = Append { term: *term, previous: probe.previous, entries: Vec::new(), commit: probe.commit };
        let Ok(SendResult::LacksPrevious) =
            replica.send(peer, &mut self.pipeline, append, RequestPurpose::Probe(probe)).await
        else {
            return None;
        };
        peer.node.state().follower(*term, &peer.id)?.matched = 0;
        Some(std::mem::take(acknowledged))
    }
}

/// Tells openraft that the follower lacks an entry. hashicorp/raft's response has no hint of the follower's terms.
fn conflict(log_id: LogIdOf<Types>) -> AppendError<Types> {
    AppendError::Conflict { log_id, hint: None }
}

/// Waits until `time`, or forever if `time` is `None`.
async fn reach(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}
