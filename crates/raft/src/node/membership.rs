//! Membership changes, one server at a time, as in section 4.1 of Ongaro's dissertation "Consensus: Bridging Theory and Practice".
//!
//! A server gets a vote only after its log has caught up with the leader's (section 4.2.1). That protects the cluster in two ways:
//!
//! - A voter counts towards the quorum as soon as its entry is appended. If it is unreachable, a small cluster loses its quorum,
//!   and cannot even commit the voter's removal.
//! - A server follows any leader whose configuration lists it as a voter (see [`strangers`](super::strangers)), even if its own log comes
//!   from another cluster. As a non-voter it refuses such a leader, so its log never matches and it is never promoted.
use std::{io, sync::Arc};

use openraft::Precondition;
use tokio::time::{sleep, timeout};

use super::{
    Node, Peer,
    proposals::refusal,
    replica::{CommonEntry, search},
};
use crate::{
    Change, Configuration, Entry, Error, Position, Server,
    engine::{Payload, log_id, membership},
    latch::Latch,
};

/// What a leader knew when it began a membership change. It stays valid while the `administration` lock is held.
struct ChangeContext {
    term: u64,
    configuration: Arc<Configuration>,
    committed: u64,
    /// Set when this server stops leading `term`.
    lost: Latch,
}

impl Node {
    /// Makes a membership change, and waits until it is committed.
    pub(crate) async fn change(self: Arc<Self>, change: Change) -> Result<(), Error> {
        let administration = self.administration.lock().await;
        let context = self.begin_change().await?;
        let server = match &change {
            Change::Add(server) if server.voter && !context.configuration.is_voter(&server.id) => server,
            _ => return self.commit_change(&context, &change).await,
        };
        let non_voter = Server { voter: false, ..server.clone() };
        let adds_non_voter = context.configuration.server(&server.id) != Some(&non_voter);
        self.commit_change(&context, &Change::Add(non_voter)).await?;
        // Release the lock, so that other membership changes and leadership transfers can go ahead while the new server catches up. One of
        // them may remove that very server.
        drop(administration);
        match self.promote(server, &context).await {
            // `NotLeader` would promise that nothing was appended.
            Err(Error::NotLeader) if adds_non_voter => Err(Error::LeadershipLost),
            result => result,
        }
    }

    /// Gives a non-voter its vote once its log has caught up with the commit index in `requested`.
    async fn promote(self: &Arc<Self>, server: &Server, requested: &ChangeContext) -> Result<(), Error> {
        let catching_up = self.wait_until_caught_up(server, requested.term, requested.committed);
        requested.lost.until(catching_up).await.ok_or(Error::NotLeader)??;
        let _administration = self.administration.lock().await;
        let context = self.begin_change().await?;
        check_still_listed(&context.configuration, server)?;
        self.commit_change(&context, &Change::Add(server.clone())).await
    }

    /// Waits until the log of `server` matches this leader's up to `index`, for at most [`Timing::catch_up`](crate::timing::Timing).
    ///
    /// It asks the server over a new connection, and does not rely on the match index from replication. That index stays high after the
    /// server has died, and may stem from a connection to the server's previous address.
    async fn wait_until_caught_up(self: &Arc<Self>, server: &Server, term: u64, index: u64) -> Result<(), Error> {
        let mut peer = Peer::new(Arc::clone(self), &server.id);
        let mut cause = "it did not respond".to_owned();
        let polling = async {
            loop {
                check_still_listed(self.state().configuration(), server)?;
                cause = match search(&mut peer, term).await {
                    Ok(CommonEntry::At(matched)) if matched.index >= index => return Ok(()),
                    Ok(CommonEntry::At(matched)) => format!("its log matches only up to index {}", matched.index),
                    Ok(CommonEntry::Compacted { .. }) => "it has not installed the leader's snapshot".to_owned(),
                    Err(error) => error.to_string(),
                };
                sleep(self.timing.step).await;
            }
        };
        let limit = self.timing.catch_up;
        let caught_up = timeout(limit, polling).await;
        caught_up.unwrap_or_else(|_| {
            let Server { id, address, .. } = server;
            Err(Error::Refused(format!(
                "server {id} at {address} gets no vote, because it did not catch up to index {index} within {limit:?}: {cause}. It \
                 stays in the cluster as a non-voter: add it again once it has caught up, or remove it"
            )))
        })
    }

    /// Checks that this server may change the configuration. The caller holds the `administration` lock.
    async fn begin_change(&self) -> Result<ChangeContext, Error> {
        let term = self.serving_term().await?;
        self.check_disk()?;
        let mut state = self.state();
        let lost = state.tenure_of(term).ok_or(Error::NotLeader)?.lost.clone();
        // A leader that is no longer a voter may only transfer leadership. openraft panics if a removed leader changes the membership.
        if !state.configuration().is_voter(&self.header.id) {
            return Err(Error::NotLeader);
        }
        Ok(ChangeContext {
            term,
            configuration: Arc::clone(state.configuration()),
            committed: state.committed.index,
            lost,
        })
    }

    /// Appends the configuration that results from `change`, unless it is the current one, and waits until it is committed.
    async fn commit_change(self: &Arc<Self>, context: &ChangeContext, change: &Change) -> Result<(), Error> {
        let (term, next) = (context.term, context.configuration.changed(change));
        next.check().map_err(Error::Refused)?;
        if next == *context.configuration {
            return Ok(());
        }
        // Created before the change, while the configuration still has the server's address.
        let removed = if let Change::Remove(id) = change { Some(Peer::new(Arc::clone(self), id)) } else { None };
        let (engine, entry) = (self.engine()?, Entry { data: next.encode(), ..Entry::proposed(Entry::CONFIGURATION) });
        let leader =
            Precondition::CommittedLeaderId { committed_leader_id: log_id(Position { term, index: 0 }).leader_id };
        let appended = context.lost.until(engine.append_membership(membership(&next), Payload(entry), [leader])).await;
        let appended = appended.ok_or(Error::LeadershipLost)?;
        let index =
            appended.map_err(|error| error.into_api_error().map_or(Error::LeadershipLost, refusal))?.log_id.index;
        tracing::info!(?change, index, "changed the cluster's servers");
        if let Some(removed) = removed.filter(|removed| removed.id != self.header.id) {
            let told = timeout(self.timing.timeout, tell_removal(removed, term, index));
            self.spawn(async move { drop(told.await) });
        }
        Ok(())
    }
}

/// Checks that no other change has removed `server` or changed its address while it was catching up.
fn check_still_listed(configuration: &Configuration, server: &Server) -> Result<(), Error> {
    if configuration.server(&server.id).is_some_and(|listed| listed.address == server.address) {
        return Ok(());
    }
    Err(Error::Refused(format!(
        "server {} gets no vote, because another change removed it or changed its address while it was catching up",
        server.id
    )))
}

/// Sends a removed server the log up to its removal at `index`, which a Consul server that leaves waits for.
async fn tell_removal(mut peer: Peer, term: u64, index: u64) -> io::Result<()> {
    let CommonEntry::At(mut previous) = search(&mut peer, term).await? else { return Ok(()) };
    let (node, mut missing) = (Arc::clone(&peer.node), previous.index + 1..index + 1);
    while let Some(batch) = node.next_batch(&mut missing).await? {
        let last = batch.last().map_or(previous, Entry::position);
        peer.append(term, std::mem::replace(&mut previous, last), batch, index).await?;
    }
    Ok(())
}
