//! Handles the requests of other servers: AppendEntries, votes and `TimeoutNow`.
use std::{io, sync::Arc};

use openraft::raft::{self as engine, AppendError};
use tokio::time::{Instant, timeout};

use super::{Node, elapsed_ms, elections::NOBODY};
use crate::{
    Configuration, Entry, Error, Position, Stream,
    connection::{Connection, STALL_MAX, invalid},
    engine::{EngineVote, Payload, log_id},
    storage::error::REPLACE,
    wire::{
        AppendEntriesRequest, AppendEntriesResponse, Header, Request, VoteRequest, VoteResponse,
        extended::{Addressed, LeasedResponse},
    },
};

/// Result of storing a leader's entries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StoreOutcome {
    Success,
    /// The log lacks the entry that precedes the leader's entries.
    Conflict,
    /// This server is in a later term than the leader.
    HigherVote,
}

impl Node {
    /// Answers the requests of a connection until it ends.
    pub(crate) async fn serve(self: &Arc<Self>, stream: Box<dyn Stream>) -> io::Result<()> {
        let mut connection = Connection::new(stream);
        let serving = async {
            while let Some(request) = connection.request().await? {
                if let Err(error) = self.answer(request, &mut connection).await {
                    let _ = connection.reply(&error.to_string(), &self.header).await;
                    return Err(error);
                }
            }
            Ok(())
        };
        self.stopped.until(Box::pin(serving)).await.unwrap_or(Ok(()))
    }

    async fn answer(self: &Arc<Self>, request: Addressed, connection: &mut Connection) -> io::Result<()> {
        let Addressed { request, voter_id, term } = request;
        request.validate().map_err(invalid)?;
        if request.header().id == self.header.id {
            return Err(invalid("the sender has this server's id: give each server a unique node id"));
        }
        match request {
            Request::AppendEntries(request) => {
                let response =
                    if self.recognizes(request.term, &request.header) || self.has_evidence(&request.entries).await? {
                        timeout(STALL_MAX, self.on_append(request)).await??
                    } else {
                        self.ask_for_evidence(&request)
                    };
                let lease_ms = u64::try_from(self.state().granted_lease.as_millis()).unwrap_or_default();
                connection.reply("", &LeasedResponse { response, lease_ms }).await
            }
            Request::Vote(request) => {
                connection.reply("", &timeout(STALL_MAX, self.on_vote(request, &voter_id)).await??).await
            }
            Request::PreVote(request) => connection.reply("", &self.on_pre_vote(&request, &voter_id)).await,
            Request::InstallSnapshot(request) => {
                let response = Box::pin(self.on_snapshot(request, connection)).await?;
                connection.reply("", &response).await
            }
            Request::TimeoutNow(from) => {
                timeout(STALL_MAX, self.on_timeout_now(&from, term)).await??;
                connection.reply("", &self.header).await
            }
        }
    }

    /// Accepts the sender as the leader of `term`. Returns false if this server is in a later term.
    ///
    /// A successful response promises the leader not to vote for another server for a while (the leader lease). So this takes the `ballot`
    /// lock, whose holder may be casting such a vote right now.
    async fn follow(&self, term: u64, leader: &Header) -> io::Result<bool> {
        let hear = || self.update(|state| state.heard(term, leader));
        if self.ballot.try_lock().is_ok_and(|_ballot| hear()) {
            return Ok(true);
        }
        self.check_disk().inspect_err(|_| self.update(|state| state.overheard(term, leader)))?;
        let _ballot = self.ballot.lock().await;
        if hear() {
            return Ok(true);
        }
        match &*self.state() {
            state if state.vote.term > term => return Ok(false),
            state if state.vote.term == term && state.decided && state.vote.candidate != leader.id => {
                return Err(invalid(format!("term {term} has another leader: the sender is of another cluster")));
            }
            _ => {}
        }
        self.append(term, &leader.id, None, Vec::new(), None).await?;
        Ok(hear())
    }

    /// Handles an AppendEntries request from a leader that is known to belong to this cluster.
    pub(super) async fn on_append(
        self: &Arc<Self>,
        request: AppendEntriesRequest,
    ) -> io::Result<AppendEntriesResponse> {
        if let Some(abandoned) = self.contradicted(&request).filter(|_| self.state().may_roll_back())
            && self.follow(request.term, &request.header).await?
        {
            self.detach(Arc::clone(self).roll_back(abandoned, request.term)).await?;
        }
        let (success, lacks_previous) = match self.follow(request.term, &request.header).await? {
            true if !request.is_heartbeat() => {
                let _storing = self.storing.lock().await;
                let outcome = self.store(request).await?;
                (outcome == StoreOutcome::Success, outcome == StoreOutcome::Conflict)
            }
            follows => (follows, false),
        };
        let state = self.state();
        Ok(AppendEntriesResponse {
            header: self.header.clone(),
            term: state.vote.term,
            last_log: state.tail.last().index,
            success,
            no_retry_backoff: lacks_previous,
        })
    }

    /// Stores the leader's entries, and returns when they are on disk. The caller holds `storing`.
    pub(super) async fn store(&self, request: AppendEntriesRequest) -> io::Result<StoreOutcome> {
        self.check_disk()?;
        self.check_history(&request)?;
        let (began, previous, is_empty) = (Instant::now(), request.previous(), request.entries.is_empty());
        let commit = self.state().commit_of(&request);
        // Decide whether the request carries the cluster's real commit index, which tells this server that it has caught up. Leaders cap
        // the commit index at the last entry of the request, so if the two are equal, the real one may be higher. And a new leader's commit
        // index is only current once it refers to an entry of that leader's term.
        let is_whole = request.leader_commit_index < request.covered().index + u64::from(is_empty);
        let whole = commit.filter(|commit| is_whole && commit.term == request.term);
        let (is_repetition, covered) = (self.state().is_repetition(&request, commit), request.covered());
        let outcome = if is_repetition {
            StoreOutcome::Success
        } else {
            self.append(request.term, &request.header.id, Some(previous), request.entries, commit).await?
        };
        self.state().acknowledged = (outcome == StoreOutcome::Success).then_some((request.term, covered));
        // Raft's commit rule (section 5.4.2 of the paper) holds for snapshots too: a received snapshot goes into the state machine only
        // once the commit index refers to an entry of the leader's own term.
        if let Some(commit) = commit.filter(|commit| outcome == StoreOutcome::Success && commit.term == request.term) {
            self.release_up_to(commit.index).await;
        }
        if let (StoreOutcome::Success, Some(commit)) = (&outcome, whole)
            && self.state().catch_up_to.is_none()
        {
            self.update(|state| state.catch_up_to = Some(commit.index));
        }
        if !is_empty {
            self.metrics.append_time.record(elapsed_ms(began));
        }
        Ok(outcome)
    }

    /// Returns this server's last committed position if the request shows that the sender's log cannot contain it.
    fn contradicted(&self, request: &AppendEntriesRequest) -> Option<Position> {
        let state = self.state();
        let mut positions = request.entries.iter().map(Entry::position).chain([request.previous()]);
        let is_contradicted = request.term >= state.vote.term && positions.any(|position| state.contradicts(position));
        is_contradicted.then_some(state.committed)
    }

    /// Refuses a leader whose log lacks entries that this server considers committed. openraft would assume that the two logs match up to
    /// this server's commit index, without comparing them.
    fn check_history(&self, request: &AppendEntriesRequest) -> io::Result<()> {
        let Some(committed) = self.contradicted(request) else { return Ok(()) };
        let mut state = self.state();
        if state.may_roll_back() {
            return Err(io::Error::other("a snapshot has overtaken this request; send it again"));
        }
        let text = format!(
            "this server's data in {}, up to {committed}, is of another history than the leader's: of another cluster with the \
             same node ids, or of a recovery that it had no part in. Stop it. {REPLACE}",
            self.options.directory.display(),
        );
        state.catch_up_to = None;
        if state.contradicted_in.replace(request.term) != Some(request.term) {
            tracing::error!("{text}");
        }
        Err(invalid(text))
    }

    async fn append(
        &self,
        term: u64,
        leader: &str,
        previous: Option<Position>,
        entries: Vec<Entry>,
        commit: Option<Position>,
    ) -> Result<StoreOutcome, Error> {
        let request = engine::AppendEntriesRequest {
            vote: EngineVote::new_committed(term, leader.into()),
            prev_log_id: previous.map(log_id),
            entries: entries.into_iter().map(Payload::wrap).collect(),
            leader_commit: commit.map(log_id),
        };
        Ok(match self.engine()?.append_entries(request).await.map_err(|_| Error::Shutdown)? {
            Ok(_) => StoreOutcome::Success,
            Err(AppendError::Conflict { .. }) => StoreOutcome::Conflict,
            Err(AppendError::HigherVote(_)) => StoreOutcome::HigherVote,
        })
    }

    /// Writes a new cluster's configuration as entry 1 of term 1, which has no leader.
    pub(crate) async fn bootstrap(self: Arc<Self>, configuration: Configuration) -> Result<(), Error> {
        configuration.check().map_err(Error::Refused)?;
        if !configuration.is_voter(&self.header.id) {
            return Err(Error::Refused("node is not a voter".to_owned()));
        }
        let _ballot = self.ballot.lock().await;
        if self.has_state() {
            return Err(Error::Refused("bootstrap only works on new clusters".to_owned()));
        }
        let data = configuration.encode();
        let first = Entry { index: 1, term: 1, kind: Entry::CONFIGURATION, data, ..Entry::default() };
        self.append(1, NOBODY, Some(Position::default()), vec![first], None).await?;
        self.update(|state| state.campaign_soon(self.options.pre_vote));
        Ok(())
    }

    /// True once this server has an entry, or has voted for a candidate or followed a leader. A bootstrap that was cut
    /// short does not count.
    pub(crate) fn has_state(&self) -> bool {
        let state = self.state();
        state.tail.last().index > 0 || state.vote.term > 1 || state.vote.candidate != NOBODY
    }

    async fn on_vote(&self, request: VoteRequest, voter_id: &str) -> Result<VoteResponse, Error> {
        let _ballot = self.ballot.lock().await;
        let would = self.state().would_vote(&request, voter_id);
        let granted = would && self.cast_vote(request.term, &request.header.id, request.last()).await?;
        tracing::debug!(candidate = request.header.id, term = request.term, granted, "asked for a vote");
        Ok(VoteResponse { header: self.header.clone(), term: self.state().vote.term, granted })
    }

    fn on_pre_vote(&self, request: &VoteRequest, voter_id: &str) -> VoteResponse {
        let (granted, own_term) = self.update(|state| (state.answer_pre_vote(request, voter_id), state.vote.term));
        let term = if granted { request.term } else { own_term };
        VoteResponse { header: self.header.clone(), term, granted }
    }

    /// Handles a leader's `TimeoutNow` (leadership transfer): starts an election without waiting for the leader lease to expire.
    ///
    /// The leader `from` has given up its lease for `term` only, so a request that arrives after it was elected again is refused. `term` is
    /// 0 if the request states none.
    async fn on_timeout_now(&self, from: &Header, term: u64) -> Result<(), Error> {
        self.check_disk()?;
        let _ballot = self.ballot.lock().await;
        let may = {
            let state = self.state();
            state.decided
                && state.vote.candidate == from.id
                && [0, state.vote.term].contains(&term)
                && state.is_eligible()
        };
        if !may {
            return Err(Error::Refused(
                "this server has no vote, or another leader or term than the sender".to_owned(),
            ));
        }
        self.elect(true).await;
        Ok(())
    }
}
