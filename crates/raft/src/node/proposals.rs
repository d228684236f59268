//! Queues the entries that callers propose to the leader, and hands them to openraft in order.
use std::sync::{Arc, OnceLock};

use openraft::{errors::ClientWriteError, raft::ClientWriteResult};
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};

use super::{Node, elapsed_ms};
use crate::{
    Entry, Error, Output, PROPOSALS_MAX, PROPOSED_BYTES_MAX, Position,
    engine::{Payload, Responder, Types, position},
    latch::Latch,
    state::State,
    tenure::Tenure,
};

/// Size limit of one entry in bytes. An entry of this size still fits a message together with a full batch of other
/// entries.
pub const ENTRY_BYTES_MAX: usize = 32 << 20;

/// A proposed entry that is queued to be handed to openraft.
pub(super) struct Proposal {
    /// Term that this server led when it took the proposal.
    term: u64,
    entry: Entry,
    responder: Responder<ClientWriteResult<Types>>,
    /// `Some` if the proposal arrived before the newly elected leader had applied an entry of its own term. The proposal must wait for
    /// that.
    early: Option<EarlyProposal>,
}

/// Holds a proposal back until the newly elected leader has applied an entry of its own term, and rejects it if leadership is lost first.
///
/// The proposing caller and the task that appends proposals each have a clone.
#[derive(Clone)]
struct EarlyProposal {
    established: Latch,
    lost: Latch,
    /// Whether the proposal is appended. It is decided once, so that the proposing caller and the appending task see the same answer:
    /// `established` can still be set after `lost`, which a full disk sets without ending the leadership.
    is_released: Arc<OnceLock<bool>>,
}

impl EarlyProposal {
    fn new(tenure: &Tenure) -> Self {
        Self { established: tenure.established.clone(), lost: tenure.lost.clone(), is_released: Arc::default() }
    }

    /// Waits until the new leader has applied an entry of its own term, or gives up its proposals. Returns true if the proposal may be
    /// appended.
    async fn is_released(&self) -> bool {
        self.lost.until(self.established.wait()).await;
        *self.is_released.get_or_init(|| self.established.is_set())
    }
}

/// What the caller of `propose` keeps while it waits: when its entry was queued, and the signals that tell it that the entry has failed.
struct Receipt {
    queued_at: Instant,
    lost: Latch,
    early: Option<EarlyProposal>,
}

impl Node {
    /// Queues an entry at once. The future resolves to its outcome.
    pub(crate) fn propose(&self, entry: Entry) -> impl Future<Output = Result<(Position, Output), Error>> + use<> {
        let (to, outcome) = oneshot::channel();
        let (queued, commit_time) = (self.queue(entry, to), self.metrics.commit_time.clone());
        async move {
            let Receipt { queued_at, lost, early } = queued?;
            if let Some(early) = early
                && !early.is_released().await
            {
                // The entry never reached the log, so the proposer may safely try another server.
                return Err(Error::NotLeader);
            }
            let outcome = tokio::select! {
                biased;
                outcome = outcome => outcome.map_err(|_| Error::LeadershipLost)?,
                () = lost.wait() => return Err(Error::LeadershipLost),
            };
            let applied = outcome.map_err(refusal)?;
            commit_time.record(elapsed_ms(queued_at));
            Ok((position(applied.log_id), applied.data.into_inner()))
        }
    }

    fn queue(&self, entry: Entry, to: oneshot::Sender<ClientWriteResult<Types>>) -> Result<Receipt, Error> {
        if entry.size() > ENTRY_BYTES_MAX {
            return Err(Error::Refused(format!("a log entry has more than {ENTRY_BYTES_MAX} bytes")));
        }
        let state = self.state();
        if state.is_read_only() {
            self.check_backlog(&state)?;
        }
        let is_early = state.applied.term < state.vote.term;
        let tenure = state.tenure.as_ref().filter(|_| is_early || self.serves()).ok_or_else(|| not_leading(&state))?;
        self.check_backlog(&state)?;
        // Each proposal costs a minimum share of the byte budget, so that the budget also limits their number.
        let cost = entry.size().max(PROPOSED_BYTES_MAX / PROPOSALS_MAX) as u32;
        let share = Arc::clone(&tenure.budget).try_acquire_many_owned(cost).map_err(|_| Error::Overloaded)?;
        self.metrics.proposals.increment(u64::from(entry.kind == Entry::COMMAND));
        let (term, early) = (state.vote.term, is_early.then(|| EarlyProposal::new(tenure)));
        let receipt = Receipt { queued_at: state.now, lost: tenure.lost.clone(), early: early.clone() };
        drop(state);
        let proposal = Proposal { term, entry, responder: Responder { to, _share: share }, early };
        self.proposals.try_send(proposal).map(|()| receipt).map_err(|_| Error::Overloaded)
    }

    /// Checks that the disk keeps up with the log.
    pub(super) fn check_disk(&self) -> Result<(), Error> {
        self.check_backlog(&self.state())
    }

    fn check_backlog(&self, state: &State) -> Result<(), Error> {
        match &state.disk_error {
            Some(error) => Err(Error::Disk(error.clone())),
            None if state.tail.cache_bytes().saturating_sub(self.options.cache_bytes) > PROPOSED_BYTES_MAX => {
                Err(Error::Overloaded)
            }
            None => Ok(()),
        }
    }
}

/// Hands proposals to openraft in their order. openraft checks role and term atomically with the append, so that a deposed leader appends
/// nothing under a later term.
pub(super) async fn run(node: Arc<Node>, mut proposals: mpsc::Receiver<Proposal>) {
    while let Some(first) = proposals.recv().await {
        let term = first.term;
        let _ = node.wait_for(|state| !gathers_proposals(state, term)).await;
        let (engine, waiting) = (node.engine(), proposals.len());
        let others = std::iter::from_fn(|| proposals.try_recv().ok()).take(waiting);
        for Proposal { term, entry, responder, early } in std::iter::once(first).chain(others) {
            if let Some(early) = early
                && !early.is_released().await
            {
                continue;
            }
            // If openraft is not running, the proposal's result channel is dropped, so its proposer gets an error.
            if let Ok(engine) = &engine {
                let _ = engine.write(Payload(entry)).with_leader(term).responder(responder).await;
            }
        }
    }
}

/// Returns true while proposals wait for the commit of earlier entries, to be appended as one group.
///
/// This is group commit. If each voter is sent one batch at a time, appending the proposals earlier would not get them
/// to any voter sooner. The leader would only sync them in several pieces, and wake up for each.
fn gathers_proposals(state: &State, term: u64) -> bool {
    let Some(tenure) = state.tenure.as_ref().filter(|_| state.vote.term == term) else { return false };
    let mut distant = tenure.followers.iter().filter(|(_, follower)| follower.pacer.pace().overlaps_batches());
    state.committed.index < state.tail.last().index && !distant.any(|(id, _)| state.configuration().is_voter(id))
}

/// Error of a server that does not lead.
pub(super) fn not_leading(state: &State) -> Error {
    if state.stopped { Error::Shutdown } else { Error::NotLeader }
}

pub(super) fn refusal(error: ClientWriteError<Types>) -> Error {
    match error {
        ClientWriteError::ForwardToLeader(_) => Error::NotLeader,
        // Another server may have the entry, and commit it.
        ClientWriteError::LogEntryDiscarded(_) => Error::LeadershipLost,
        other => Error::Refused(other.to_string()),
    }
}
