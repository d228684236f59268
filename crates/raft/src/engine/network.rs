//! openraft's requests, sent as hashicorp/raft's.
use std::{io, sync::Arc, time::Duration};

use futures_util::{
    Stream, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use openraft::{
    EmptyNode,
    alias::{EntryOf, SnapshotOf},
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, RaftNetworkFactory, RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendError, StreamAppendResult,
        VoteRequest, VoteResponse,
    },
};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{Adapter, Id, Payload, Types, Vote, applier::Saved, bursts::Bursts, log_id, position};
use crate::{
    Position,
    node::{Peer, Replica},
    tenure::{Follower, HeartbeatRun},
    timing::Timing,
};

/// Time for which a new commit index waits for the next entries, to travel with them. It waits only if [`Bursts`] expects them within
/// this time: sparse writes, and the last write of a burst, reach the followers' state machines at once.
const COMMIT_DELAY: Duration = Duration::from_millis(1);

/// Pause of a follower that the quorum does not need, during a flood of writes.
///
/// A request costs both servers about the same CPU whether it has one entry or ten. So a follower whose acknowledgement comes when its
/// entries are committed already gets the next ones later, and more at once. The followers that made the commit never pause. If such a
/// follower slows down, the paused follower acknowledges first and takes its place.
const SURPLUS_PAUSE: Duration = Duration::from_millis(2);

/// Longest average time between two entries of a flood.
const FLOOD_INTERVAL: Duration = Duration::from_millis(1);

/// Requests in a row at that rate that make a flood. A shorter burst reaches every follower without a pause.
const FLOOD_REQUESTS_MIN: u32 = 8;

/// Bytes of entries from which a request is large enough, so that a pause would only slow down a follower that is catching up.
const LARGE_REQUEST_BYTES: usize = 64 << 10;

/// Detector of a flood of writes, from the requests to one follower.
#[derive(Default)]
struct Flood {
    last_request: Option<Instant>,
    /// Small requests in a row whose entries came at least every [`FLOOD_INTERVAL`].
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
struct Probe {
    previous: Position,
    commit: u64,
    at: Instant,
}

impl Probe {
    /// Returns true if the follower has accepted the same probe, and heartbeats have stood in for probes since then.
    ///
    /// A follower that restarts or loses entries ends its run of heartbeats, and so gets the next probe. If the heartbeat of the last step
    /// has no response, probes keep up the contact and the lease. One probe in each timeout checks the connection for entries.
    fn is_redundant(self, accepted: Option<Self>, heartbeats: Option<HeartbeatRun>, timing: Timing) -> bool {
        let (Some(accepted), Some(heartbeats)) = (accepted, heartbeats) else { return false };
        (self.previous, self.commit) == (accepted.previous, accepted.commit)
            && heartbeats.first_answered < accepted.at
            && self.at < heartbeats.last_sent + timing.step * 3 / 2
            && self.at < accepted.at + timing.timeout
    }
}

/// One of openraft's links to another server.
pub(crate) struct Link {
    peer: Peer,
    replica: Replica,
    /// Term for which the link was made.
    term: u64,
    /// Last entry that the follower has acknowledged, by entries or by a snapshot.
    acknowledged: Position,
    /// Last entry that the current stream of requests has delivered, and reported to openraft.
    delivered: Option<Position>,
    /// Time at which the last request ended, if it had no entries.
    idle_since: Option<Instant>,
    /// The last request, if it was a probe that the follower accepted.
    accepted_probe: Option<Probe>,
    bursts: Bursts,
    flood: Flood,
    /// The next request waits for [`SURPLUS_PAUSE`].
    is_surplus: bool,
}

impl RaftNetworkFactory<Types> for Adapter {
    type Network = Link;

    async fn new_client(&mut self, target: Id, _: &EmptyNode) -> Link {
        let term = self.0.state().vote.term;
        Link {
            peer: Peer::new(Arc::clone(&self.0), &target),
            replica: Replica::default(),
            term,
            acknowledged: Position::default(),
            delivered: None,
            idle_since: None,
            accepted_probe: None,
            bursts: Bursts::default(),
            flood: Flood::default(),
            is_surplus: false,
        }
    }
}

impl Link {
    /// Sends requests until one has a result for openraft. A follower that loses its log meanwhile is a conflict.
    async fn next<S>(&mut self, requests: &mut S) -> Option<Result<StreamAppendResult<Types>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Unpin,
    {
        let has_paused = std::mem::take(&mut self.is_surplus);
        if has_paused {
            sleep(SURPLUS_PAUSE).await;
        }
        loop {
            let mut request = match self.probe_until_request(requests).await {
                Ok(request) => request?,
                Err(lost) => return Some(Ok(Err(StreamAppendError::Conflict(log_id(lost))))),
            };
            if request.entries.is_empty() && self.bursts.expects_entries() && !has_paused {
                match timeout(COMMIT_DELAY, requests.next()).await {
                    Ok(Some(next)) => request = next,
                    Ok(None) | Err(_) => self.bursts.record_end(),
                }
            }
            let last = request.entries.last().map(|entry| position(entry.log_id));
            if last.is_some() {
                if self.idle_since.is_some_and(|since| since.elapsed() > COMMIT_DELAY) {
                    self.bursts.record_end();
                }
                self.bursts.record_entries();
                self.flood.record(&request.entries);
            }
            let result = self.append(request).await;
            // Taken after the round trip: entries that had to wait for it count as having come at once.
            self.idle_since = last.is_none().then(Instant::now);
            match result {
                // The request only carried the commit index, and openraft knows how far this follower's log matches.
                Ok(Ok(Some(matched))) if self.delivered == Some(position(matched)) => continue,
                Ok(Ok(Some(_))) => self.delivered = last,
                _ => self.delivered = None,
            }
            self.is_surplus = self.flood.is_on()
                && self.delivered.is_some_and(|delivered| delivered <= self.peer.node.state().committed);
            return Some(result);
        }
    }

    /// Waits for openraft's next request, and probes the follower at each step meanwhile. The error is an acknowledged entry that it has lost.
    async fn probe_until_request<S: Stream + Unpin>(&mut self, requests: &mut S) -> Result<Option<S::Item>, Position> {
        let step = self.peer.node.timing.step;
        let mut due = Instant::now() + step;
        self.accepted_probe = None;
        loop {
            if let Ok(request) = timeout_at(due, requests.next()).await {
                return Ok(request);
            }
            if let Some(lost) = self.probe().await {
                return Err(lost);
            }
            due = self.peer.node.next_tick(Instant::now(), step);
        }
    }

    /// Sends an idle follower an empty request, as heartbeats tell no commit index. Returns the acknowledged entry if it is lost.
    /// openraft hears of no success: it would take that for the answer to a request that it is still reading.
    async fn probe(&mut self) -> Option<Position> {
        let (probe, heartbeats) = {
            let mut state = self.peer.node.state();
            let &mut Follower { matched, heartbeat_run, .. } = state.follower(self.term, &self.peer.id)?;
            self.acknowledged = self.acknowledged.max(state.tail.position(matched).unwrap_or_default());
            (Probe { previous: self.acknowledged, commit: state.committed.index, at: state.now }, heartbeat_run)
        };
        if probe.previous.index == 0 || probe.is_redundant(self.accepted_probe, heartbeats, self.peer.node.timing) {
            return None;
        }
        self.accepted_probe = None;
        if self.replica.append(&mut self.peer, self.term, probe.previous, Vec::new(), probe.commit).await.ok()? {
            self.accepted_probe = Some(probe);
            return None;
        }
        self.peer.node.state().follower(self.term, &self.peer.id)?.matched = 0;
        Some(std::mem::take(&mut self.acknowledged))
    }

    async fn append(
        &mut self,
        request: AppendEntriesRequest<Types>,
    ) -> Result<StreamAppendResult<Types>, RPCError<Types>> {
        let AppendEntriesRequest { vote, prev_log_id, entries, leader_commit } = request;
        // openraft sends this while a peer waits for a snapshot. Nothing can conflict, and it panics if told otherwise.
        let Some(previous) = prev_log_id else { return Ok(Ok(None)) };
        let last = entries.last().map_or(previous, |entry| entry.log_id);
        let entries = entries.into_iter().map(Payload::entry).collect();
        let (term, commit) = (vote.leader_id.term, leader_commit.map_or(0, |id| id.index));
        let appended = self.replica.append(&mut self.peer, term, position(previous), entries, commit).await;
        Ok(if appended.map_err(unreachable)? { Ok(Some(last)) } else { Err(StreamAppendError::Conflict(previous)) })
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = Saved;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        self.append(request).await.map(Into::into)
    }

    /// Sends one request at a time. The entries that come meanwhile make the next, and share the follower's sync.
    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<StreamAppendResult<Types>, RPCError<Types>>>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        self.delivered = None;
        let results = stream::unfold((self, requests.fuse()), |(link, mut requests)| async move {
            Some((link.next(&mut requests).await?, (link, requests)))
        });
        Box::pin(std::future::ready(Ok(results.boxed())))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let last = request.last_log_id.map(position).unwrap_or_default();
        let granted = self.peer.vote(request.vote.leader_id.term, last).await.map_err(unreachable)?;
        Ok(VoteResponse::new(request.vote, None, granted))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<Types, Saved>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        if let Some(meta) = snapshot.snapshot.meta {
            tokio::select! {
                biased;
                closed = cancel => return Err(closed.into()),
                sent = self.peer.send_snapshot(vote.leader_id.term, meta) => sent.map_err(unreachable)?,
            }
        }
        Ok(SnapshotResponse::new(vote))
    }
}

/// Error after which openraft waits before it tries again.
fn unreachable(error: io::Error) -> RPCError<Types> {
    Unreachable::new(&error).into()
}
