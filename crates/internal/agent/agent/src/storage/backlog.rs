//! Changes that wait for the disk.
//!
//! Changes that share a file are merged, so the backlog has each file once, with its latest content. The other changes succeed or fail
//! independently: on a full disk a deregistration is saved, although a maintenance mode before it is not.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proconsul_os::{NotSaved, RETRY_INTERVAL, Saver, Saving};

use super::batch::Batch;

/// Number of changes waiting for the disk at which new services and checks are rejected. Other changes concern what is registered
/// already, so they are limited by the number of registrations, and never rejected.
pub(crate) const UNSAVED_CHANGES_MAX: usize = 4096;

pub(super) struct Backlog {
    queue: Arc<Mutex<Vec<UnsavedChange>>>,
    saver: Saver,
}

struct UnsavedChange {
    batch: Batch,
    is_saved: Arc<AtomicBool>,
    /// Time and error of the last attempt. Without it, every heartbeat would retry the whole backlog.
    failure: Option<(Instant, String)>,
}

/// Reports whether a change has been saved. The default is for a change without files. Dropping it cancels nothing.
#[derive(Default)]
pub(crate) struct Receipt(Option<(Saving, Arc<AtomicBool>)>);

impl Receipt {
    /// Waits for the first attempt to save the change.
    pub(crate) async fn wait(self, limit: Duration) -> Result<(), NotSaved> {
        let Some((saving, is_saved)) = self.0 else { return Ok(()) };
        let whole_backlog = saving.wait(limit).await;
        if is_saved.load(Ordering::SeqCst) { Ok(()) } else { whole_backlog }
    }
}

impl Backlog {
    pub(super) fn new() -> Self {
        Self { queue: Arc::default(), saver: Saver::new("services and checks") }
    }

    pub(super) fn submit(&self, batch: Batch) -> Receipt {
        let is_saved = Arc::default();
        merge(&mut self.queue.lock(), UnsavedChange { batch, is_saved: Arc::clone(&is_saved), failure: None });
        Receipt(Some((self.save(RETRY_INTERVAL), is_saved)))
    }

    pub(super) fn flush(&self) -> Receipt {
        Receipt((!self.saver.is_saved()).then(|| (self.save(Duration::ZERO), Arc::default())))
    }

    pub(super) fn is_full(&self) -> bool {
        self.queue.lock().len() >= UNSAVED_CHANGES_MAX
    }

    fn save(&self, retry_after: Duration) -> Saving {
        let queue = Arc::clone(&self.queue);
        self.saver.save(move || write(&queue, retry_after))
    }
}

fn merge(queue: &mut Vec<UnsavedChange>, mut change: UnsavedChange) {
    let overlapping: Vec<_> = queue.extract_if(.., |older| older.batch.shares_file_with(&change.batch)).collect();
    overlapping.into_iter().for_each(|older| change.batch.absorb(older.batch));
    queue.push(change);
}

/// Commits the changes that are new or due for a retry. The lock is not held while the disk is used.
fn write(queue: &Mutex<Vec<UnsavedChange>>, retry_after: Duration) -> io::Result<()> {
    let mut changes = std::mem::take(&mut *queue.lock());
    changes.retain_mut(|change| {
        if change.failure.as_ref().is_none_or(|(at, _)| at.elapsed() >= retry_after) {
            change.failure = change.batch.commit().err().map(|error| (Instant::now(), error.to_string()));
            change.is_saved.store(change.failure.is_none(), Ordering::SeqCst);
        }
        change.failure.is_some()
    });
    let failure = changes.last().and_then(|change| change.failure.clone());
    let mut queue = queue.lock();
    for newer in std::mem::replace(&mut *queue, changes) {
        merge(&mut queue, newer);
    }
    failure.map_or(Ok(()), |(_, error)| Err(io::Error::other(error)))
}
