//! Applies entries and snapshots to the state machine, which must only ever see committed states, in order.
//!
//! When an operator restores a backup, the leader sends it to followers as an ordinary snapshot, but that snapshot is committed only when
//! an entry after it is. So the content of a received snapshot is held back until the leader has shown that it is committed, and the server
//! counts as behind its leader meanwhile.
use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use proconsul_types::internal::panic_message;
use tokio::time::Instant;

use super::{Node, elapsed_ms};
use crate::{
    Entry, Error, Image, Output, Position,
    runtime::{JobKind, dispatch},
    state::State,
    storage::SnapshotMeta,
};

/// The content of a snapshot that is withheld from the state machine until it is known to be committed, if there is such a snapshot.
pub(super) type WithheldSnapshot = Option<Arc<dyn Image>>;

impl Node {
    /// Applies committed entries, and calls `respond` on the same thread with their outputs. An error or a panic of the state machine
    /// stops the server.
    ///
    /// Entries at the end of the log that the state machine reports as cheap are applied on the thread of the Raft runtime, which has
    /// nothing else to do then. All others go to `StateMachine::schedule`, which may apply them on another thread while the next entries
    /// are synced.
    pub(crate) async fn apply(
        self: &Arc<Self>,
        entries: Vec<Entry>,
        awaited: Vec<bool>,
        respond: impl FnOnce(Vec<Output>) + Send + 'static,
    ) -> io::Result<()> {
        let Some(last) = entries.last() else { return Ok(()) };
        let mut held = Arc::clone(&self.applying).lock_owned().await;
        let ends_log = self.state().tail.last() == last.position();
        let last_index = last.index;
        let inline = self.stop_on_panic(last_index, || {
            Ok(self.inline_jobs.as_ref().filter(|_| ends_log && held.is_none() && self.machine.are_light(&entries)))
        })?;
        let node = Arc::clone(self);
        let job = move || {
            let _runtime = node.runtime.enter();
            let outputs = node.stop_on_panic(last_index, || node.apply_now(&mut held, &entries, &awaited));
            drop(held);
            outputs.map(respond)
        };
        let schedule = |job| self.machine.schedule(job);
        let result = self.stop_on_panic(last_index, || Ok(dispatch(inline, JobKind::Apply, job, schedule)))?;
        let lost = "the state machine did not finish applying entries; start the server again";
        result.await.unwrap_or_else(|_| Err(self.fail(io::Error::other(lost))))
    }

    /// Calls into the state machine for the entries up to `last_index`, and stops the server if that panics. The call may run in a task of
    /// openraft, whose death would go unnoticed: the server would go on leading with a state that no longer changes.
    fn stop_on_panic<T>(&self, last_index: u64, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|panic| {
            Err(self.fail(io::Error::other(format!(
                "the state machine panicked while applying the entries up to index {last_index}: {}; fix it, and start the server again",
                panic_message(&*panic).unwrap_or("no message")
            ))))
        })
    }

    fn apply_now(&self, held: &mut WithheldSnapshot, entries: &[Entry], awaited: &[bool]) -> io::Result<Vec<Output>> {
        let (Some(last), began) = (entries.last(), Instant::now()) else { return Ok(Vec::new()) };
        if self.stopped.is_set() {
            return Err(Error::Shutdown.into());
        }
        self.release(held);
        // A server that has discarded its log together with an uncommitted snapshot gets the log again from the leader. Skip the entries
        // that the state machine has applied already.
        let visible = self.state().visible;
        let (repeated, new) = entries.split_at(entries.partition_point(|entry| entry.index <= visible.index));
        let known = [Entry::COMMAND, Entry::NOOP, Entry::BARRIER, Entry::CONFIGURATION];
        let applied = match new.iter().find(|entry| !known.contains(&entry.kind)) {
            Some(Entry { index, kind, .. }) => Err(format!(
                "the log entry at index {index} is of Raft's type {kind}, which this version cannot apply; run a version that can"
            )),
            None if new.is_empty() => Ok(Vec::new()),
            None => self.machine.apply_awaited(new, &awaited[repeated.len()..]),
        };
        let mut outputs = applied.map_err(|reason| self.fail(io::Error::other(reason)))?;
        // Outputs reach their proposers by position, so one that is missing would give the later proposers another command's output.
        if outputs.len() != new.len() {
            return Err(self.fail(io::Error::other(format!(
                "the state machine returned {} outputs for the {} entries up to index {}; `apply` must return one output for each \
                 entry, also for those that are not commands",
                outputs.len(),
                new.len(),
                last.index
            ))));
        }
        outputs.splice(..0, repeated.iter().map(|_| Box::new(()) as Output));
        self.update(|state| {
            state.visible = new.last().map_or(visible, Entry::position);
            state.set_applied(last.position());
        });
        self.metrics.apply_time.record(elapsed_ms(began));
        Ok(outputs)
    }

    /// Records a snapshot that is on disk as the last applied position. The state machine does not get the snapshot's content until the
    /// snapshot is known to be committed.
    pub(crate) async fn install(&self, meta: SnapshotMeta, image: Arc<dyn Image>) {
        let mut held = self.applying.lock().await;
        let is_new = meta.last.index > self.state().visible.index;
        let former = std::mem::replace(&mut *held, is_new.then_some(image));
        self.update(|state| state.set_installed(meta));
        self.free(former);
    }

    /// Loads the last installed snapshot into the state machine if it is still waiting to be known as committed, and ends at or before the
    /// commit index `index`.
    pub(super) async fn release_up_to(&self, index: u64) {
        // Check whether a snapshot is waiting to be loaded before taking the `applying` lock, so that a follower's appends do not wait for
        // entries that are being applied.
        let is_due =
            || matches!(&*self.state(), state if (state.visible.index + 1..=index).contains(&state.applied.index));
        if is_due() {
            let mut held = self.applying.lock().await;
            if is_due() {
                self.release(&mut held);
            }
        }
    }

    fn release(&self, held: &mut WithheldSnapshot) {
        if let Some(image) = held.take() {
            let last = self.state().applied;
            self.replace(last, image);
        }
    }

    /// Forgets the log and the newest snapshot, because that snapshot has turned out to be uncommitted.
    ///
    /// The state machine may have been loaded from that snapshot at startup. So it is emptied too, unless the server has learnt the
    /// cluster's commit index since it started. Until the server has learnt it, no client reads the state machine.
    pub(super) async fn forget(&self) {
        let mut held = self.applying.lock().await;
        self.update(State::roll_back);
        self.free(held.take());
        if self.state().catch_up_to.is_none() {
            self.replace(Position::default(), Arc::clone(&self.empty));
        }
    }

    fn replace(&self, last: Position, image: Arc<dyn Image>) {
        let old = self.machine.image();
        self.machine.replace(last.index, Arc::clone(&image));
        self.update(|state| state.visible = last);
        self.free(Some(old));
    }

    /// Drops a copy of the state machine's data on another thread, because freeing a large one would delay the heartbeats.
    fn free(&self, image: Option<Arc<dyn Image>>) {
        if image.is_some() {
            self.disk.offload(Box::new(move || drop(image)));
        }
    }
}
