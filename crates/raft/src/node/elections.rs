//! Elections: when a follower campaigns, and when a leader steps down or transfers leadership.
//!
//! One task, [`Node::run_timer`], makes these decisions; openraft only runs the election that the task triggers. All
//! durations derive from the heartbeat timeout (see [`Timing`](crate::timing::Timing)). The figures here are for a
//! timeout of 1 s.
//!
//! 1. Every request from the leader moves a follower's next campaign to between 1 and 1.25 s later. The random part
//!    keeps the followers from campaigning at the same moment.
//! 2. A campaign begins with a pre-vote, unless that is turned off: the server asks the voters whether they would vote
//!    for it in the next term. A pre-vote changes no term, so a server that is merely cut off cannot depose a healthy
//!    leader when it returns.
//! 3. A voter denies its vote for 750 ms after it last heard from the leader. The leader's lease lasts only 500 ms from
//!    the time when it sent a heartbeat, so the lease has expired before another server can win. [`State::would_vote`]
//!    has all conditions. A transfer is the exception, so a leader gives its lease up before it starts one.
//! 4. With a quorum of pre-votes, the server increments its term and starts the real election. Each failed election
//!    doubles the wait before the next, from 200 ms up to 2 s, plus a random part of the same length.
//! 5. A leader that no quorum has confirmed for 1 s steps down.
//!
//! # Example
//!
//! A leads B and C in term 7, and is cut off from both right after a heartbeat at time 0.
//!
//! | time | event |
//! |---|---|
//! | 0.5 s | A's lease expires |
//! | 0.75 s | B and C are free to vote for another server |
//! | 1 s | A steps down. Its pre-votes fail from now on, so its term stays at 8 |
//! | 1.1 s | B's timer fires first. C grants the pre-vote and then its vote, and B leads term 8 |
//!
//! The times are the same if A's process exits. B and C then see their connections close and A's port refuse new ones,
//! but they would see that too if a firewall reset their packets while A went on serving reads.
use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use openraft::raft::VoteRequest;
use proconsul_types::internal::backoff::pause_after;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{Node, Peer};
use crate::{
    Error, Position,
    engine::{EngineVote, log_id},
    leaderless::Leaderless,
    state::State,
    wire::COUNTER_MAX,
};

/// Placeholder for the candidate when this server enters a term without voting for anybody. No server has this id.
pub(super) const NOBODY: &str = "";

/// Time between two samples of the metrics on a leader without followers.
const LONE_LEADER_PAUSE: Duration = Duration::from_secs(1);

/// Next action of the election timer.
enum TimerAction {
    Nothing {
        until: Instant,
    },
    Campaign,
    /// This server leads the term, and no quorum has confirmed it for a heartbeat timeout.
    StepDown(u64),
    /// This server leads the term and should transfer leadership: it is no longer a voter, or its disk is full.
    HandOver(u64),
}

impl Node {
    /// Runs the election timer until the server stops.
    pub(super) async fn run_timer(self: Arc<Self>) {
        loop {
            self.start_heartbeats();
            match self.update(|state| self.due(state)) {
                TimerAction::Nothing { until } => {
                    // Wait until the deadline, or until the role, the leader or the configuration changes.
                    let _ = timeout_at(until, self.timer.notified()).await;
                    if until.elapsed() > self.timing.heartbeat {
                        // The timer fired late, so this process was suspended or starved. Read the messages that
                        // arrived meanwhile before concluding that the leader or the followers are gone.
                        sleep(self.timing.step).await;
                    }
                }
                TimerAction::Campaign => {
                    // Votes for an earlier election may still arrive. The campaign is cancelled as soon as any server
                    // leads.
                    tokio::select! {
                        biased;
                        _ = self.wait_for(|state| state.tenure.is_some() || state.leader.is_some()) => {}
                        () = self.campaign() => {}
                    }
                }
                TimerAction::StepDown(term) => {
                    tracing::warn!(term, "failed to contact a quorum of the servers: stepping down");
                    self.step_down(term).await;
                }
                TimerAction::HandOver(term) => {
                    let handed = timeout(self.timing.timeout * 2, Arc::clone(&self).transfer(None)).await;
                    if !matches!(handed, Ok(Ok(()))) && !self.state().is_eligible() {
                        self.step_down(term).await;
                    }
                    let _ = timeout(self.timing.lease, self.wait_for(|state| state.tenure.is_none())).await;
                }
            }
        }
    }

    /// Decides whether the election timer campaigns, steps down, transfers leadership or sleeps. It also samples the metrics for the last
    /// index, the applied index and the leader's last contact with a quorum.
    fn due(&self, state: &mut State) -> TimerAction {
        self.metrics.last_index.set(state.tail.last().index as f64);
        self.metrics.applied_index.set(state.applied.index as f64);
        let (now, timing, term) = (state.now, self.timing, state.vote.term);
        if let Some(tenure) = &state.tenure {
            let confirmed = state.confirmed_at().unwrap_or(tenure.since);
            self.metrics.last_contact.record((now - confirmed).as_secs_f64() * 1000.0);
            return if now >= confirmed.max(tenure.since) + timing.timeout {
                TimerAction::StepDown(term)
            } else if !state.is_eligible() || state.disk_error.is_some() && state.configuration().voters().count() > 2 {
                TimerAction::HandOver(term)
            } else if tenure.followers.is_empty() && state.is_alone() {
                // A leader without followers cannot lose its quorum, so it may sleep longer. Adding a server wakes the election timer
                // early.
                TimerAction::Nothing { until: now + timing.heartbeat.max(LONE_LEADER_PAUSE) }
            } else {
                TimerAction::Nothing { until: now + timing.heartbeat }
            };
        }
        if now < state.campaign_at {
            return TimerAction::Nothing { until: state.campaign_at };
        }
        // The leader has been silent for too long. Schedule the next attempt now, in case this campaign fails or is skipped.
        if state.leader.is_some() {
            self.metrics.leaders_lost.increment(1);
        }
        state.forget_leader();
        state.campaign_in(timing.step / 2, timing.step * 2);
        // A server that the application has marked as reluctant to lead leaves the election to the others, unless they have failed to
        // elect a leader for a long time.
        let yields = state.reluctant && !state.is_long_without_leader();
        if yields && !state.is_alone() {
            return TimerAction::Nothing { until: state.campaign_at };
        }
        self.warn_if_leaderless(state);
        if state.is_eligible() && state.disk_error.is_none() {
            TimerAction::Campaign
        } else {
            TimerAction::Nothing { until: state.campaign_at }
        }
    }

    /// Logs why this server has no leader, once in each period without one, and only after an ordinary election would have ended.
    fn warn_if_leaderless(&self, state: &mut State) {
        let mut period = state.leaderless.take().unwrap_or_else(|| Leaderless::new(state.now));
        if !period.is_logged && state.now >= period.since + self.timing.leaderless_warning {
            period.is_logged = true;
            let cause = match &state.disk_error {
                Some(error) => format!("its log cannot be written: {error}"),
                None if state.is_eligible() => period.explain_campaigns(&self.header.id, state.configuration()),
                None if state.tail.last() < state.floor.position() => {
                    "it has rolled a snapshot back, and needs the log from a leader first".to_owned()
                }
                None if state.configuration().servers.is_empty() => {
                    "it belongs to no cluster yet; bootstrap one, or add this server to one".to_owned()
                }
                None => "it is not a voter of its cluster".to_owned(),
            };
            tracing::warn!(cause, "this server has no leader, and cannot be elected");
        }
        state.leaderless = Some(period);
    }

    /// Starts an election, if the pre-vote shows that a quorum would vote for this server.
    async fn campaign(self: &Arc<Self>) {
        let term = self.state().vote.term;
        if self.options.pre_vote && !self.pre_vote(term + 1).await {
            self.count_failed_pre_vote();
            return;
        }
        let _ballot = self.ballot.lock().await;
        // If the term has changed or a leader was heard during the pre-vote, its result no longer applies.
        if matches!(&*self.state(), state if state.vote.term == term && state.leader.is_none()) {
            self.elect(false).await;
        }
    }

    /// Counts one election for each timeout without a leader, as Consul does, so that alerts see a cluster without a quorum. Pre-votes
    /// are more frequent than that, and the first one after a start fails in a healthy cluster too.
    fn count_failed_pre_vote(&self) {
        let (now, contact) = self.update(|state| (state.now, state.contact));
        let mut counted = self.metrics.pre_vote_counted.lock();
        if now >= contact.max(*counted).unwrap_or(self.started) + self.timing.timeout {
            *counted = Some(now);
            self.metrics.elections.increment(1);
        }
    }

    /// Asks all other voters concurrently whether they would vote for this server in `term`. Returns true once a quorum would.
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
                // This voter may have denied the pre-vote only because it heard from the leader a moment later than this server did. End
                // this pre-vote early so that the voter is asked again soon, rather than wait a whole timeout for another, unresponsive
                // voter.
                Ok(Some(Ok(false))) => deadline = deadline.min(Instant::now() + self.timing.timeout / 4),
                Ok(Some(Err(error))) => tracing::debug!(%error, "no response to a pre-vote"),
                Ok(None) | Err(_) => return false,
            }
        }
        true
    }

    /// Starts an election. The caller must hold the `ballot` lock. `invited` is true if the leader is transferring
    /// leadership to this server; the voters then do not wait for its lease to expire.
    pub(super) async fn elect(&self, invited: bool) {
        let term = self.update(|state| {
            state.elections = state.elections.saturating_add(1);
            if invited {
                state.invited = state.vote.term + 1;
            }
            // Back off exponentially: a voter writes its vote to disk before it responds, and with slow disks a fixed
            // wait could be too short for any election to finish.
            let patience = pause_after(state.elections.min(8) + 1, self.timing.step, self.timing.timeout * 2);
            state.campaign_in(patience, patience);
            state.vote.term
        });
        self.metrics.elections.increment(1);
        if let Ok(engine) = self.engine()
            && engine.trigger().elect(false).await.is_ok()
        {
            let _ = timeout(self.timing.timeout, self.wait_for(|state| state.vote.term > term)).await;
        }
    }

    /// Submits a vote request to openraft. The caller must hold the `ballot` lock. Returns true if the vote was granted
    /// to `candidate` and is on disk.
    pub(super) async fn cast_vote(&self, term: u64, candidate: &str, last: Position) -> Result<bool, Error> {
        let engine = self.engine()?;
        let mut current =
            engine.with_raft_state(|state| state.vote_ref().clone()).await.map_err(|_| Error::Shutdown)?;
        loop {
            let mut request = VoteRequest::new(EngineVote::new(term, candidate.into()), Some(log_id(last)));
            // openraft refuses votes while it believes that a leader is alive, unless the request claims a leadership transfer from that
            // leader. Claim one, because the caller has made that check by this crate's own rules.
            request.leadership_transfer_from = Some(current.clone());
            let response = engine.vote(request).await.map_err(|_| Error::Shutdown)?;
            if response.vote_granted || response.vote == current {
                return Ok(response.vote_granted);
            }
            // openraft's vote has changed since it was read, because this server has won its own election. Retry with the new vote.
            current = response.vote;
        }
    }

    /// Moves to a higher term that the server `told_by` has reported.
    ///
    /// openraft cannot enter a term without voting in it, so `told_by` is recorded as the candidate, being the most
    /// likely to campaign. That grants it nothing yet: it still has to request the vote, and its log is compared then.
    ///
    /// A follower that has a leader ignores the term, which can only be in a late response. Entering it would make the follower forget its
    /// promise not to vote against that leader for a while.
    pub(super) async fn adopt_term(&self, term: u64, told_by: &str) {
        let _ballot = self.ballot.lock().await;
        if matches!(&*self.state(), state if state.vote.term < term && state.leader.is_none()) {
            // A vote for a server outside the configuration would let it become this server's leader without any
            // evidence that it belongs to the cluster.
            let candidate = if self.state().trusts(told_by) { told_by } else { NOBODY };
            let _ = self.cast_vote(term, candidate, Position { term, index: COUNTER_MAX }).await;
        }
    }

    /// Steps down by entering the next term. That stops the heartbeats, so followers that can still hear this server
    /// become free to elect another leader.
    async fn step_down(&self, term: u64) {
        self.adopt_term(term + 1, NOBODY).await;
    }
}
