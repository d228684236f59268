//! Leader operations: confirming with a quorum that this server still leads, pausing proposals, and transferring leadership.
use std::sync::Arc;

use tokio::time::timeout;

use super::{Node, Peer, proposals::not_leading};
use crate::{Error, PROPOSED_BYTES_MAX, state::State};

/// Guard that keeps a leader from accepting commands and reads. When it is dropped, the server resumes serving if it still leads the same
/// term.
pub(super) struct Pause<'n> {
    node: &'n Node,
    pub(super) term: u64,
}

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        self.node.update(|state| state.tenure_of(self.term).map(|tenure| tenure.paused = false));
    }
}

impl Node {
    /// Waits until a newly elected leader has applied an entry of its own term and can serve requests, and returns that term.
    pub(crate) async fn serving_term(&self) -> Result<u64, Error> {
        let mut term = None;
        let settled = |state: &mut State| {
            term = state.is_serving().then_some(state.vote.term);
            term.is_some() || state.tenure.as_ref().is_none_or(|tenure| tenure.paused)
        };
        self.wait_for(settled).await?;
        term.ok_or(Error::NotLeader)
    }

    /// Waits until a quorum has answered a request that the leader of `term` sent after this call.
    pub(crate) async fn confirm_term(&self, term: u64) -> Result<(), Error> {
        let read = {
            let mut state = self.state();
            let (configuration, is_alone) = (Arc::clone(state.configuration()), state.is_alone());
            state.tenure_of(term).filter(|_| !is_alone).map(|tenure| tenure.read(&configuration))
        };
        if let Some(read) = read {
            read.wait().await;
        }
        let mut state = self.state();
        state.tenure_of(term).map(drop).ok_or_else(|| not_leading(&state))
    }

    /// Stops serving, and waits until every proposal so far is applied. The caller holds the `administration` lock.
    pub(super) async fn pause(&self) -> Result<Pause<'_>, Error> {
        let pause = Pause { node: self, term: self.serving_term().await? };
        let paused = self.update(|state| {
            let tenure = state.tenure_of(pause.term)?;
            tenure.paused = true;
            Some((Arc::clone(&tenure.budget), tenure.lost.clone()))
        });
        let (budget, lost) = paused.ok_or(Error::NotLeader)?;
        // Each pending proposal holds a share of the leader's byte budget, so all have completed when the whole budget can be acquired.
        let drained =
            timeout(self.timing.timeout * 2, lost.until(budget.acquire_many(PROPOSED_BYTES_MAX as u32))).await;
        drained.map_err(|_| Error::Overloaded)?.map(|_| pause).ok_or(Error::NotLeader)
    }

    /// Transfers leadership to another voter, and waits until that voter has begun its election.
    pub(crate) async fn transfer(self: Arc<Self>, to: Option<String>) -> Result<(), Error> {
        let _administration = self.administration.lock().await;
        self.serving_term().await?;
        self.successor(to.as_deref())?;
        let pause = self.pause().await?;
        // The `successor` call above only checked that some voter can take over leadership. Choose the voter again, now that the log has
        // stopped growing.
        let (term, to) = (pause.term, self.successor(to.as_deref())?);
        tracing::info!(to, "handing leadership over");
        let handed = async {
            let has_all = |state: &mut State| {
                let last = state.tail.last().index;
                state.follower(term, &to).is_none_or(|it| it.matched >= last)
            };
            self.wait_for(has_all).await?;
            self.state().tenure_of(term).ok_or(Error::NotLeader)?;
            let asked = Peer::new(Arc::clone(&self), &to).timeout_now(term).await;
            asked.map_err(|error| Error::Refused(format!("failed to make TimeoutNow RPC to {to}: {error}")))?;
            self.wait_for(|state| state.vote.term > term).await
        };
        let late = |_| Error::Refused("leadership transfer timeout".to_owned());
        timeout(self.timing.timeout, handed).await.map_err(late)??;
        // The successor may need this server's vote, so wait briefly before returning to a caller that may shut this server down.
        let _ = timeout(self.timing.lease, self.wait_for(|state| state.leader.is_some())).await;
        Ok(())
    }

    /// Returns the voter `wanted` or, if none is given, the responsive voter with the longest log.
    fn successor(&self, wanted: Option<&str>) -> Result<String, Error> {
        if wanted == Some(&self.header.id) {
            return Err(Error::Refused("cannot transfer leadership to itself".to_owned()));
        }
        let state = self.state();
        let followers = state.tenure.as_ref().ok_or(Error::NotLeader)?.followers.iter();
        let fitting = followers.filter(|(id, follower)| {
            let answers = follower.answered.is_some_and(|stamp| state.now < stamp.at + self.timing.lease);
            state.configuration().is_voter(id) && wanted.map_or(answers, |wanted| wanted == *id)
        });
        let best = fitting.max_by_key(|(_, follower)| (follower.matched, follower.answered));
        best.map(|(id, _)| id.clone()).ok_or_else(|| {
            Error::Refused(
                wanted.map_or("cannot find peer".to_owned(), |id| format!("cannot find peer: {id} is no voter")),
            )
        })
    }
}
