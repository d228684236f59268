//! Abandons the snapshot of a restore or a `peers.json` recovery that the cluster did not commit.
//!
//! Such a snapshot is like an uncommitted entry: a server that has it may win the next election and commit it, or a majority without it
//! may go on. In the second case it must be truncated, but it has replaced the log. So the server starts over with an empty log, and gets
//! the leader's. A server with an empty log could elect a leader that lacks entries which it once acknowledged; to prevent that, the
//! server goes on voting as if it still had the snapshot (its *vote floor*).
use std::{io, sync::Arc};

use super::{Node, Operation, offload};
use crate::{
    Error, Position,
    storage::promises::{self, Floor},
};

impl Node {
    /// Discards this server's log and its snapshot that ends at `abandoned`, because the log of the leader of `term` shows that the
    /// snapshot was never committed. Does nothing if this server's term or commit position has changed meanwhile.
    pub(super) async fn roll_back(self: Arc<Self>, abandoned: Position, term: u64) -> Result<(), Error> {
        let _locks = (self.storing.lock().await, self.saving.lock().await, self.ballot.lock().await);
        let floor = match &*self.state() {
            state if state.vote.term == term && state.committed == abandoned && state.may_roll_back() => {
                let voters = state.configuration().voters().map(|voter| voter.id.clone());
                Floor::new(state.floor.position().max(abandoned), voters.collect())
            }
            _ => return Ok(()),
        };
        let (disk, directory) = (Arc::clone(&self.disk), self.options.directory.clone());
        let saved =
            offload(&*self.disk, move || Ok(promises::save_floor(&*disk, &directory, &floor).map(|()| floor)?)).await;
        let floor = saved.flatten().map_err(|error| Error::Disk(error.to_string()))?;
        self.state().floor = floor;
        tracing::warn!(
            index = abandoned.index,
            "the cluster did not take the restore or recovery that this server has; fetching the leader's data"
        );
        self.metrics.rollbacks.increment(1);
        self.start_over().await.map_err(|error| Error::Disk(self.fail(error).to_string()))
    }

    /// Restarts openraft on an empty log, because openraft cannot undo the installation of a snapshot. After a crash at any step, the next
    /// start finds the snapshot again or none, and both are safe.
    async fn start_over(self: &Arc<Self>) -> io::Result<()> {
        self.end_engine().await;
        self.forget().await;
        self.write(Operation::Reset(Position::default())).await?;
        let snapshots = self.snapshots.clone();
        offload(&*self.disk, move || snapshots.abandon(|_| true)).await??;
        self.start_engine().await
    }
}
