//! The client side of the Raft protocol: sends entries, vote requests and `TimeoutNow` to one other server, and checks the responses.
use std::{io, sync::Arc, time::Duration};

use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::{
    Node,
    metrics::{ReplicationMetrics, elapsed_ms},
    strangers::UNRECOGNIZED,
};
use crate::{
    Entry, Error, Position,
    connection::{Connection, invalid},
    tenure::Stamp,
    timing::UNSTATED_LEASE,
    wire::{
        AppendEntriesRequest, AppendEntriesResponse, COUNTER_MAX, Header, Request, VoteRequest, VoteResponse,
        extended::{Addressed, LeasedResponse},
    },
};

/// Lowest transfer rate that timeouts allow for, in bytes a second. It matches hashicorp/raft's transport, which allows
/// 10 s for 256 KiB.
const BYTES_A_SECOND_MIN: u64 = 25 << 10;

/// Returns the time that `bytes` take at [`BYTES_A_SECOND_MIN`].
pub(super) fn slowest_transfer(bytes: u64) -> Duration {
    Duration::from_secs(bytes / BYTES_A_SECOND_MIN)
}

/// Another server, with one connection to it.
pub(crate) struct Peer {
    pub(crate) node: Arc<Node>,
    pub(crate) id: String,
    /// The peer's address in the last configuration that listed the peer.
    pub(super) address: String,
    /// The idle connection to the peer, if there is one. It is in a mutex because openraft requires its network links to be `Sync`.
    connection: Mutex<Option<Connection>>,
    /// The replication metrics for this peer. They are registered at its first response to this server as leader, so that a candidate
    /// creates no time series.
    metrics: Option<ReplicationMetrics>,
}

/// A follower's response to an AppendEntries request.
pub(super) enum Appended {
    /// The follower's log matches the leader's up to the last entry of the request.
    Matched,
    /// The follower lacks the entry that precedes the request's entries, or has compacted it.
    Lacking { last_index: u64 },
    /// The follower does not recognize this leader, and asks for the entry after `last_index` as evidence that both belong to the same
    /// cluster.
    Unrecognized { last_index: u64 },
}

impl Peer {
    pub(crate) fn new(node: Arc<Node>, id: &str) -> Self {
        let mut peer =
            Self { node, id: id.to_owned(), address: String::new(), connection: Mutex::default(), metrics: None };
        peer.look_up();
        peer
    }

    fn look_up(&mut self) {
        if let Some(server) = self.node.state().configuration().server(&self.id) {
            self.address.clone_from(&server.address);
        }
    }

    /// Takes the idle connection, or opens one. Callers return it only after they have read a whole response, so a
    /// cancelled call never leaves half a message on a connection that is reused.
    pub(super) async fn take_connection(&mut self) -> io::Result<Connection> {
        if self.node.stopped.is_set() {
            return Err(Error::Shutdown.into());
        }
        if let Some(connection) = self.connection.get_mut().take() {
            return Ok(connection);
        }
        self.look_up();
        let connected = timeout(self.node.timing.timeout, self.node.connect.connect(&self.id, &self.address));
        Ok(Connection::new(connected.await??))
    }

    /// Stores an idle connection, so that the next request to this peer reuses it.
    pub(super) fn return_connection(&mut self, connection: Connection) {
        *self.connection.get_mut() = Some(connection);
    }

    /// Returns the timeout for a request with `bytes` that the peer must store.
    pub(super) fn patience(&self, bytes: u64) -> Duration {
        self.node.timing.timeout * 2 + slowest_transfer(bytes)
    }

    async fn call<T: DeserializeOwned>(&mut self, request: impl Into<Addressed>, limit: Duration) -> io::Result<T> {
        let mut connection = self.take_connection().await?;
        let exchange = async {
            connection.send(request).await?;
            connection.response().await
        };
        let response = timeout(limit, exchange).await??;
        self.return_connection(connection);
        Ok(response)
    }

    /// Checks a response to a request that was sent in `term`. Fails if another server than this peer sent it, or if `its_term` is higher.
    /// In the second case this server moves to that term, unless it follows a leader.
    pub(super) async fn check(&mut self, term: u64, from: &Header, its_term: u64) -> io::Result<()> {
        // A different server that has taken over the peer's address must not count as the peer in a quorum. An empty id is accepted,
        // because hashicorp/raft omits it in some responses.
        if !from.id.is_empty() && from.id != self.id || its_term > COUNTER_MAX {
            *self.connection.get_mut() = None;
            return Err(invalid(format!("{} answers as server {:?} in term {its_term}", self.address, from.id)));
        }
        if its_term > term {
            self.node.adopt_term(its_term, &self.id).await;
            return Err(Error::NotLeader.into());
        }
        Ok(())
    }

    /// Sends entries as the leader of `term`, and waits for the response.
    pub(super) async fn append(
        &mut self,
        term: u64,
        previous: Position,
        entries: Vec<Entry>,
        commit: u64,
    ) -> io::Result<Appended> {
        let count = entries.len() as u64;
        let limit = self.patience(entries.iter().map(|entry| entry.data.len() as u64).sum());
        let (stamp, request) = self.append_request(term, previous, entries, commit)?;
        let response = self.call(request, limit).await?;
        self.record_response(term, stamp, previous, count, response).await
    }

    /// Sends a follower this leader's real commit index, even if it is beyond the follower's `last` entry. The caller must know that the
    /// follower has no entry after `last`, because a hashicorp/raft follower would commit it.
    pub(super) async fn send_commit_index(&mut self, term: u64, last: Position) -> io::Result<Appended> {
        let (stamp, mut request) = self.append_request(term, last, Vec::new(), 0)?;
        if let Request::AppendEntries(request) = &mut request {
            request.leader_commit_index = self.node.state().committed.index;
        }
        let response = self.call(request, self.patience(0)).await?;
        self.record_response(term, stamp, last, 0, response).await
    }

    /// Builds an AppendEntries request, and a stamp with its sequence number and send time. With the default position and no entries, the
    /// request is a heartbeat.
    pub(super) fn append_request(
        &self,
        term: u64,
        previous: Position,
        entries: Vec<Entry>,
        commit: u64,
    ) -> io::Result<(Stamp, Request)> {
        // The term is checked after the entries were read. If this server still leads it, no other leader can have
        // replaced those entries meanwhile.
        let stamp = {
            let mut state = self.node.state();
            let now = state.now;
            state.tenure_of(term).ok_or(Error::NotLeader)?.stamp(now)
        };
        let covered = previous.index + entries.len() as u64;
        let request = AppendEntriesRequest {
            header: self.node.header.clone(),
            term,
            leader: self.node.header.addr.clone(),
            prev_log_entry: previous.index,
            prev_log_term: previous.term,
            // A hashicorp/raft follower commits its own log up to this index, even entries that differ from the leader's. So the index is
            // capped at the end of this request. An empty request carries 0 instead of a capped index, so a follower can trust any other
            // value in it as the cluster's real commit index.
            leader_commit_index: if entries.is_empty() && commit > covered { 0 } else { commit.min(covered) },
            entries,
        };
        Ok((stamp, Request::AppendEntries(request)))
    }

    /// Records the response to the request that was sent at `stamp` with `count` entries after `previous`.
    pub(super) async fn record_response(
        &mut self,
        term: u64,
        stamp: Stamp,
        previous: Position,
        count: u64,
        LeasedResponse { response, lease_ms }: LeasedResponse,
    ) -> io::Result<Appended> {
        let covered = previous.index + count;
        self.check(term, &response.header, response.term).await?;
        let metrics = self.metrics.get_or_insert_with(|| ReplicationMetrics::new(&self.id));
        let timer = if covered == 0 { &metrics.heartbeat_time } else { &metrics.append_time };
        timer.record(elapsed_ms(stamp.at));
        metrics.entries.increment(count);
        if response.term == UNRECOGNIZED && !response.success {
            return Ok(Appended::Unrecognized { last_index: response.last_log });
        }
        let lease = if lease_ms == 0 { UNSTATED_LEASE } else { Duration::from_millis(lease_ms) };
        let matched = (response.success && covered > 0).then_some(covered);
        self.node.update(|state| state.answered(term, &self.id, stamp, lease, matched));
        match response {
            AppendEntriesResponse { success: true, .. } => Ok(Appended::Matched),
            AppendEntriesResponse { no_retry_backoff: true, last_log, .. } if previous.index > 0 => {
                Ok(Appended::Lacking { last_index: last_log })
            }
            _ => Err(io::Error::other("it could not store the entries")),
        }
    }

    /// Asks for a vote in `term`.
    pub(crate) async fn vote(&mut self, term: u64, last: Position) -> io::Result<bool> {
        let leadership_transfer = self.node.state().invited == term;
        let request = Request::Vote(VoteRequest { leadership_transfer, ..self.candidacy(term, last) });
        let granted = self.ask(term, request).await;
        // Without pre-votes, a voter whose log cannot win still raises its term at each timeout. If its timeout is
        // shorter than this server's, this server would always campaign in an outdated term. So after learning that
        // voter's term, campaign again soon.
        if granted.is_err() && !self.node.options.pre_vote {
            let step = self.node.timing.step;
            self.node.update(|state| {
                if state.vote.term > term && !state.decided && state.vote.candidate == self.id {
                    state.campaign_in(step * 2, step * 2);
                    state.view_changed = true;
                }
            });
        }
        granted
    }

    /// Asks whether a vote in `term` would be granted. A Go server echoes that term in its response, so only a higher
    /// term makes this server change its own.
    pub(super) async fn pre_vote(&mut self, term: u64, last: Position) -> io::Result<bool> {
        self.ask(term, Request::PreVote(self.candidacy(term, last))).await
    }

    fn candidacy(&self, term: u64, last: Position) -> VoteRequest {
        VoteRequest {
            header: self.node.header.clone(),
            term,
            candidate: self.node.header.addr.clone(),
            last_log_index: last.index,
            last_log_term: last.term,
            leadership_transfer: false,
        }
    }

    /// Sends a vote or pre-vote request, and records its result for the warning of a server that finds no leader.
    async fn ask(&mut self, term: u64, request: Request) -> io::Result<bool> {
        let granted = self.request_vote(term, request).await;
        if let Some(period) = &mut self.node.state().leaderless {
            period.record(&self.id, &granted);
        }
        granted
    }

    async fn request_vote(&mut self, term: u64, request: Request) -> io::Result<bool> {
        let request = Addressed { voter_id: self.id.clone(), ..request.into() };
        let response: VoteResponse = self.call(request, self.patience(0)).await?;
        self.check(term, &response.header, response.term).await?;
        Ok(response.granted)
    }

    /// Sends `TimeoutNow`, by which this server, the leader of `term`, asks the peer to start an election at once. Once the peer is
    /// connected, this server stops answering reads without a quorum's confirmation, because the peer may win at any time.
    pub(super) async fn timeout_now(&mut self, term: u64) -> io::Result<()> {
        let connection = self.take_connection().await?;
        self.return_connection(connection);
        self.node
            .update(|state| state.tenure_of(term).map(|tenure| tenure.has_sent_timeout_now = true))
            .ok_or(Error::NotLeader)?;
        let request = Addressed { term, ..Request::TimeoutNow(self.node.header.clone()).into() };
        self.call::<Header>(request, self.patience(0)).await.map(drop)
    }
}
