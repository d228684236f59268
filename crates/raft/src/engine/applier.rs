//! Implements openraft's state machine interface, which hands committed entries and snapshots to the application's state machine.
use std::{collections::VecDeque, io, sync::Arc};

use futures_util::{Stream, TryStreamExt};
use openraft::{
    RaftSnapshotBuilder,
    alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf},
    storage::{EntryResponder, RaftStateMachine},
};
use parking_lot::Mutex;
use tokio::task::yield_now;

use super::{Adapter, Types, log_id, membership};
use crate::{Configuration, Image, Output, Position, storage::SnapshotMeta};

/// The maximum number of entries that are applied in one batch. The read of the log also limits a batch's bytes. The task yields between
/// two batches, so that heartbeats go out.
const APPLY_ENTRIES_MAX: u64 = 256;

/// A snapshot that is on disk.
pub(crate) struct Saved {
    /// The snapshot's metadata, or `None` for the empty state before the first entry, which needs no file.
    pub(super) meta: Option<SnapshotMeta>,
    /// The snapshot's parsed content, if the snapshot is to be installed in the state machine.
    image: Option<Arc<dyn Image>>,
}

/// Converts a snapshot's metadata, and its parsed content if it is to be installed, into openraft's snapshot type. A `meta` of `None`
/// stands for the empty initial state.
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

    /// Returns the most recent snapshot on disk instead of creating one. Snapshots are written outside openraft, because openraft shuts
    /// down on any error from this method, such as a full disk.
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

    /// Applies the log up to the last entry in `announced`. Those entries are placeholders without content (see
    /// `entries_stream`), so the real ones are read here in batches.
    async fn apply<S>(&mut self, mut announced: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        let first = self.0.state().applied.index + 1;
        let (mut unread, mut waiting) = (first..first, VecDeque::new());
        while let Some((entry, responder)) = announced.try_next().await? {
            unread.end = entry.log_id.index + 1;
            waiting.extend(responder.map(|responder| (entry.log_id.index, responder)));
        }
        while let Some(batch) =
            self.0.next_batch(&mut (unread.start..unread.end.min(unread.start + APPLY_ENTRIES_MAX))).await?
        {
            unread.start += batch.len() as u64;
            let mut responder_of = |index| {
                let is_next = waiting.front().is_some_and(|(awaited, _)| *awaited == index);
                is_next.then(|| waiting.pop_front()).flatten().map(|(_, responder)| responder)
            };
            let responders: Vec<_> = batch.iter().map(|entry| responder_of(entry.index)).collect();
            let awaited = responders.iter().map(Option::is_some).collect();
            let respond = move |outputs: Vec<Output>| {
                for (responder, output) in responders.into_iter().zip(outputs) {
                    if let Some(responder) = responder {
                        responder.send(Mutex::new(output));
                    }
                }
            };
            self.0.apply(batch, awaited, respond).await?;
            if !unread.is_empty() {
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
