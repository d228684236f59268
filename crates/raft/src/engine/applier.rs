//! Committed entries and snapshots for the state machine.
use std::{io, sync::Arc};

use futures_util::{Stream, StreamExt};
use openraft::{
    RaftSnapshotBuilder,
    alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf},
    storage::{EntryResponder, RaftStateMachine},
};
use parking_lot::Mutex;
use tokio::task::yield_now;

use super::{Adapter, Payload, Types, log_id, membership};
use crate::{Configuration, Image, Output, Position, storage::SnapshotMeta};

/// Most entries that are applied at once. Heartbeats go out between two batches.
const APPLY_ENTRIES_MAX: usize = 256;

/// A snapshot that is on disk.
pub(crate) struct Saved {
    /// `None`: the empty state before the first entry, which needs no file.
    pub(super) meta: Option<SnapshotMeta>,
    /// Its content, if it is to be installed.
    image: Option<Arc<dyn Image>>,
}

/// Describes a snapshot to openraft.
pub(crate) fn snapshot_of(meta: Option<SnapshotMeta>, image: Option<Arc<dyn Image>>) -> SnapshotOf<Types, Saved> {
    let last = meta.as_ref().map(|meta| meta.last).unwrap_or_default();
    let last_membership = meta.as_ref().map(|meta| stored(last, &meta.configuration)).unwrap_or_default();
    let described = SnapshotMetaOf::<Types> { last_log_id: Some(log_id(last)), last_membership };
    SnapshotOf::<Types, Saved> { meta: described, snapshot: Saved { meta, image } }
}

/// The configuration in effect at `at`. Go's snapshots do not record the term of the configuration's entry.
fn stored(at: Position, configuration: &Configuration) -> StoredMembershipOf<Types> {
    StoredMembershipOf::<Types>::new((at.index > 0).then(|| log_id(at)), membership(configuration))
}

impl RaftSnapshotBuilder<Types> for Adapter {
    type SnapshotData = Saved;

    /// Names the snapshot that was written last. It is not written here, where a full disk would stop the engine.
    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, Saved>> {
        Ok(snapshot_of(self.0.state().snapshot.clone(), None))
    }
}

impl RaftStateMachine<Types> for Adapter {
    type SnapshotData = Saved;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        let state = self.0.state();
        Ok((Some(log_id(state.applied)), stored(state.applied, &state.applied_servers.configuration)))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        let mut entries = entries.fuse();
        while !entries.is_done() {
            let (mut batch, mut responders) = (Vec::new(), Vec::new());
            while batch.len() < APPLY_ENTRIES_MAX
                && let Some((entry, responder)) = entries.next().await.transpose()?
            {
                batch.push(Payload::entry(entry));
                responders.push(responder);
            }
            let (is_full, awaited) =
                (batch.len() == APPLY_ENTRIES_MAX, responders.iter().map(Option::is_some).collect());
            let respond = move |outputs: Vec<Output>| {
                for (responder, output) in responders.into_iter().zip(outputs) {
                    if let Some(responder) = responder {
                        responder.send(Mutex::new(output));
                    }
                }
            };
            self.0.apply(batch, awaited, respond).await?;
            if is_full {
                yield_now().await;
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, _: &SnapshotMetaOf<Types>, saved: Saved) -> io::Result<()> {
        let (meta, image) = saved.meta.zip(saved.image).ok_or_else(|| io::Error::other("a snapshot was not read"))?;
        self.0.install(meta, image).await;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, Saved>>> {
        self.build_snapshot().await.map(Some)
    }
}
