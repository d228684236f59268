//! Timeouts: a follower's campaigns, and a leader's step down.
use std::{io, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use openraft::raft::VoteRequest;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{Node, Peer};
use crate::{
    Error, Position,
    engine::{Vote, log_id},
    state::State,
    wire::{COUNTER_MAX, Header},
};

/// Candidate of a term that this server enters without an election. No server has this id.
pub(super) const NOBODY: &str = "";

/// Next step of the task that keeps time.
enum Due {
    Nothing {
        until: Instant,
    },
    Campaign,
    /// No quorum answers the leader of this term.
    StepDown(u64),
    /// The leader of this term has lost its vote, or its disk is full.
    HandOver(u64),
}

impl Node {
    /// Keeps time until the server stops.
    pub(super) async fn run_timer(self: Arc<Self>) {
        loop {
            self.start_heartbeats();
            match self.update(|state| self.due(state)) {
                Due::Nothing { until } => {
                    let _due = timeout_at(until, self.timer.notified()).await;
                    if until.elapsed() > self.timing.heartbeat {
                        // This process stood still. Messages of that time are read before anybody is given up.
                        sleep(self.timing.step).await;
                    }
                }
                Due::Campaign => {
                    // An earlier election may still be won meanwhile.
                    tokio::select! {
                        biased;
                        _ = self.wait_for(|state| state.tenure.is_some() || state.leader.is_some()) => {}
                        () = self.campaign() => {}
                    }
                }
                Due::StepDown(term) => {
                    tracing::warn!(term, "no quorum of the servers answers: stepping down");
                    self.step_down(term).await;
                }
                Due::HandOver(term) => {
                    let handed = timeout(self.timing.timeout * 2, Arc::clone(&self).transfer(None)).await;
                    if !matches!(handed, Ok(Ok(()))) && !self.state().is_eligible() {
                        self.step_down(term).await;
                    }
                    let _still_leads = timeout(self.timing.lease, self.wait_for(|state| state.tenure.is_none())).await;
                }
            }
        }
    }

    fn due(&self, state: &mut State) -> Due {
        self.metrics.last_index.set(state.tail.last().index as f64);
        self.metrics.applied_index.set(state.applied.index as f64);
        let (now, timing, term) = (state.now, self.timing, state.vote.term);
        if let Some(tenure) = &state.tenure {
            let confirmed = state.confirmed_at().unwrap_or(tenure.since);
            self.metrics.last_contact.record((now - confirmed).as_secs_f64() * 1000.0);
            return if now >= confirmed.max(tenure.since) + timing.timeout {
                Due::StepDown(term)
            } else if !state.is_eligible() || state.disk_error.is_some() && state.configuration().voters().count() > 2 {
                Due::HandOver(term)
            } else {
                Due::Nothing { until: now + timing.heartbeat }
            };
        }
        if now < state.campaign_at {
            return Due::Nothing { until: state.campaign_at };
        }
        state.forget_leader();
        state.campaign_in(timing.step / 2, timing.step * 2);
        let yields = state.reluctant && !state.is_long_without_leader();
        if state.is_eligible() && state.disk_error.is_none() && (!yields || state.is_alone()) {
            Due::Campaign
        } else {
            Due::Nothing { until: state.campaign_at }
        }
    }

    /// Stands for election, if a quorum would vote for this server.
    async fn campaign(self: &Arc<Self>) {
        let term = self.state().vote.term;
        if self.options.pre_vote && !self.pre_vote(term + 1).await {
            return;
        }
        let _ballot = self.ballot.lock().await;
        if self.state().vote.term == term {
            self.elect(false).await;
        }
    }

    async fn pre_vote(self: &Arc<Self>, term: u64) -> bool {
        let (configuration, last) = {
            let state = self.state();
            (Arc::clone(state.configuration()), state.tail.last())
        };
        let mut answers = FuturesUnordered::new();
        for server in configuration.voters().filter(|server| server.id != self.header.id) {
            let mut peer = Peer::new(Arc::clone(self), &server.id);
            answers.push(async move { peer.pre_vote(term, last).await });
        }
        let mut granted = usize::from(configuration.is_voter(&self.header.id));
        let mut deadline = Instant::now() + self.timing.timeout;
        while granted < configuration.quorum() {
            match timeout_at(deadline, answers.next()).await {
                Ok(Some(Ok(true))) => granted += 1,
                // A voter that still waits for the leader is asked again soon, however long a frozen one stays silent.
                Ok(Some(Ok(false))) => deadline = deadline.min(Instant::now() + self.timing.timeout / 4),
                Ok(Some(Err(error))) => tracing::debug!(%error, "no answer to a pre-vote"),
                Ok(None) | Err(_) => return false,
            }
        }
        true
    }

    /// Begins an election; the caller holds the ballot. `invited`: the leader asked for it.
    pub(super) async fn elect(&self, invited: bool) {
        let term = self.update(|state| {
            state.elections = state.elections.saturating_add(1);
            if invited {
                state.invited = state.vote.term + 1;
            }
            // Each election that fails gives the next more time, as votes wait for disks.
            let patience = (self.timing.step * (1 << state.elections.min(8))).min(self.timing.timeout * 2);
            state.campaign_in(patience, patience);
            state.vote.term
        });
        self.metrics.elections.increment(1);
        if let Ok(engine) = self.engine()
            && engine.trigger().elect(false).await.is_ok()
        {
            let _begun = timeout(self.timing.timeout, self.wait_for(|state| state.vote.term > term)).await;
        }
    }

    /// Has the engine vote; the caller holds the ballot. True: the vote is the candidate's, and on disk.
    pub(super) async fn cast_vote(&self, term: u64, candidate: &str, last: Position) -> Result<bool, Error> {
        let mut request = VoteRequest::new(Vote::new(term, candidate.into()), Some(log_id(last)));
        // The caller has looked at the lease that counts.
        request.leadership_transfer = true;
        Ok(self.engine()?.vote(request).await.map_err(|_| Error::Shutdown)?.vote_granted)
    }

    /// Enters a later term. openraft knows no term without a vote, so the server that told of it is noted as the candidate: it is
    /// the likeliest one, and still has to ask, and to show its log.
    pub(super) async fn adopt_term(&self, term: u64, told_by: &str) {
        let _ballot = self.ballot.lock().await;
        if self.state().vote.term < term {
            // A vote would make a stranger this server's leader without any evidence.
            let candidate = if self.state().trusts(told_by) { told_by } else { NOBODY };
            let _stopped = self.cast_vote(term, candidate, Position { term, index: COUNTER_MAX }).await;
        }
    }

    /// Ends the tenure, so that followers that still hear this leader are free to elect another.
    async fn step_down(&self, term: u64) {
        self.adopt_term(term + 1, NOBODY).await;
    }

    /// Looks whether a leader that has closed a connection is gone. A process that has ended holds no lease, so its followers need
    /// not wait for the timeout.
    pub(super) async fn probe_leader(self: Arc<Self>, leader: Header) {
        // A process that ends closes its connections and its listener in any order.
        for wait in [Duration::ZERO, self.timing.step / 5] {
            sleep(wait).await;
            let probed = timeout(self.timing.lease, self.connect.connect(&leader.id, &leader.addr)).await;
            if matches!(probed, Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused) {
                return self.update(|state| {
                    if state.leader.as_ref() == Some(&leader) {
                        state.leader_ended();
                        state.campaign_in(self.timing.step / 4, self.timing.step);
                    }
                });
            }
        }
    }
}
