//! Takes snapshots of this server's state machine, and replaces the whole cluster's state when a backup is restored.
use std::{
    io::{self, Write},
    sync::Arc,
};

use tokio::time::{Instant, sleep, timeout};

use super::{Node, elapsed_ms, elections::NOBODY, offload};
use crate::{
    Configuration, Error, Image, Position, StateMachine,
    engine::{EngineVote, snapshot_of},
    state::ConfigurationAt,
    storage::{SnapshotMeta, SnapshotReader, SnapshotWriter},
    wire::COUNTER_MAX,
};

impl Node {
    /// Takes a snapshot whenever enough entries have come since the last one. The wait has a random part, so that
    /// servers do not all take their snapshots at once.
    pub(super) async fn run_snapshots(self: Arc<Self>) {
        loop {
            let (_, interval) = *self.snapshot_policy.lock();
            let jitter = self.state().jitter(interval);
            sleep(interval.saturating_add(jitter)).await;
            let new = {
                let state = self.state();
                state.applied.index - state.snapshot_position().index
            };
            let (threshold, _) = *self.snapshot_policy.lock();
            if new >= threshold.max(1)
                && let Err(error) = self.save_snapshot().await
            {
                tracing::error!(%error, "no snapshot was taken; the log grows until one is");
            }
        }
    }

    /// Writes the current state to disk while entries go on being applied, and has the log compacted.
    pub(crate) async fn save_snapshot(&self) -> Result<Position, Error> {
        let (_saving, began) = (self.saving.lock().await, Instant::now());
        let (image, last, servers) = {
            let held = self.applying.lock().await;
            let (image, state) = (held.clone().unwrap_or_else(|| self.machine.image()), self.state());
            if state.visible.index > state.applied.index {
                return Err(Error::Refused("the log is being fetched again; take the snapshot later".to_owned()));
            }
            (image, state.applied, state.applied_servers.clone())
        };
        if last.index == 0 {
            return Err(Error::Refused("nothing new to snapshot".to_owned()));
        }
        let file = self.write_image(image, last, servers).await?;
        let meta = self.keep(file).await?;
        self.metrics.persist_time.record(elapsed_ms(began));
        tracing::info!(index = last.index, bytes = meta.size, "took a snapshot");
        self.update(|state| {
            if last >= state.snapshot_position() {
                state.snapshot = Some(meta);
            }
            // A follower that has reached this snapshot is keeping up. Reset the count of snapshots sent to it in a row here too, because
            // under steady writes a distant follower never has the very last committed entry.
            let followers = state.tenure.iter_mut().flat_map(|tenure| tenure.followers.values_mut());
            followers.filter(|it| it.matched >= last.index).for_each(|follower| follower.snapshots_in_a_row = 0);
        });
        self.engine()?.trigger().snapshot().await.map_err(|_| Error::Shutdown)?;
        Ok(last)
    }

    /// Writes a copy of the state machine (`image`) to a temporary snapshot file. A restart ignores that file unless [`keep`](Self::keep)
    /// has made it durable under its final name.
    pub(super) async fn write_image(
        &self,
        image: Arc<dyn Image>,
        last: Position,
        servers: ConfigurationAt,
    ) -> Result<SnapshotWriter, Error> {
        let snapshots = self.snapshots.clone();
        let write = move || {
            let mut file = snapshots.create(last, Configuration::clone(&servers.configuration), servers.at)?;
            image.write(&mut file).and_then(|()| file.flush()).map(|()| file)
        };
        offload(&*self.disk, write).await.flatten().map_err(not_written)
    }

    /// Makes a written snapshot durable.
    pub(super) async fn keep(&self, file: SnapshotWriter) -> Result<SnapshotMeta, Error> {
        offload(&*self.disk, move || file.finish()).await.flatten().map_err(not_written)
    }

    /// Replaces the cluster's state by `image`. As in hashicorp/raft, the leader stores it as a snapshot with an index above its last log
    /// entry, so that every follower has to be sent that snapshot.
    ///
    /// openraft installs snapshots on followers only. So this server steps down, and wins the next term with the longest log. The first
    /// entry of that term commits the snapshot; if a server without it is elected instead, the servers that have the snapshot discard it.
    pub(crate) async fn restore(self: Arc<Self>, index: u64, image: Arc<dyn Image>) -> Result<(), Error> {
        if index > COUNTER_MAX / 2 {
            return Err(Error::Refused(format!("the snapshot's index {index} is too high for a log to go on from")));
        }
        let _administration = self.administration.lock().await;
        let restored = self.install_and_commit(index, image).await;
        self.update(|state| state.is_restoring = false);
        restored
    }

    async fn install_and_commit(&self, index: u64, image: Arc<dyn Image>) -> Result<(), Error> {
        let pause = self.pause().await?;
        let (term, engine) = (pause.term, self.engine()?);
        let (last, servers) = {
            let state = self.state();
            (Position { term, index: index.max(state.tail.last().index) + 1 }, state.servers().clone())
        };
        // A leader that is no longer a voter could not win the next term.
        if !servers.configuration.is_voter(&self.header.id) {
            return Err(Error::NotLeader);
        }
        let file = self.write_image(Arc::clone(&image), last, servers).await?;
        self.confirm_term(term).await?;
        {
            let _ballot = self.ballot.lock().await;
            self.state().tenure_of(term).ok_or(Error::NotLeader)?;
            let meta = match self.keep(file).await {
                Ok(meta) => meta,
                Err(error) => {
                    // The snapshot with the restored state may have reached the disk despite the error. A restart takes it as valid unless
                    // the log has entries of a later term, and would lose any entry appended in this term. So step down instead of
                    // appending more.
                    tracing::error!(%error, "the snapshot of a restore was not kept; stepping down");
                    let _ = self.cast_vote(term + 1, NOBODY, Position { term, index: COUNTER_MAX }).await;
                    return Err(Error::LeadershipLost);
                }
            };
            self.state().is_restoring = true;
            let snapshot = snapshot_of(Some(meta), Some(image));
            let installed = engine.install_full_snapshot(EngineVote::new_committed(term + 1, NOBODY.into()), snapshot);
            installed.await.map_err(|_| Error::LeadershipLost)?;
            self.elect(true).await;
        }
        let won = self.wait_for(|state| state.tenure.is_some() || state.leader.is_some());
        timeout(self.timing.reluctance, won).await.ok().and_then(Result::ok).ok_or(Error::LeadershipLost)?;
        let settled = self.wait_for(|state| state.tenure.is_none() || state.applied > last).await;
        // Another server may have won the election, and made this one discard the restored snapshot. So check that the log still has it.
        let is_committed = matches!(&*self.state(), state if state.applied > last && state.tail.has(last));
        if settled.is_ok() && is_committed { Ok(()) } else { Err(Error::LeadershipLost) }
    }
}

/// Parses a snapshot's file with the state machine. If the file fails its checksum, that error is returned instead of the state machine's
/// result or parse error.
pub(super) fn read_image(machine: &dyn StateMachine, file: SnapshotReader) -> io::Result<Arc<dyn Image>> {
    file.parse(|from| machine.read(from))
}

fn not_written(error: io::Error) -> Error {
    Error::Refused(format!("failed to write snapshot: {error}"))
}
