//! Reads of the log, and its writer task. The writer does group commit: all queued appends share one sync.
use std::{collections::VecDeque, io, ops::Range};

use parking_lot::Mutex;
use tokio::{
    sync::{Notify, oneshot},
    time::sleep,
};

use super::{Node, UNFINISHED, offload};
use crate::{
    Entry, Error, Position,
    runtime::{JobKind, dispatch},
    storage::{Log, LogReader, Vote},
};

/// The size limit in bytes for the entries of one read of the log, and so of one request to a follower. The last entry may exceed it.
pub(super) const BATCH_BYTES: usize = 1 << 20;

/// Bytes of the newest entries that stay in memory although every server has them and this one has applied them. After an election
/// they spare the new leader a read from disk.
const SETTLED_CACHE_BYTES: usize = 64 << 10;

/// A change to the log or the vote on disk.
pub(crate) enum Operation {
    /// Appends entries. After a restart, the entries up to the index `committed` may be applied before a leader is
    /// known.
    Append {
        entries: Vec<Entry>,
        committed: u64,
    },
    Vote(Vote),
    TruncateAfter(u64),
    Purge(Position),
    Reset(Position),
    /// Changes nothing. It completes when all earlier operations are durable.
    Flush,
}

type Done = Box<dyn FnOnce() + Send>;

/// The queue of the task that writes the log, and a reader of the same log.
pub(super) struct LogIo {
    /// The pending writes with their completion callbacks. The queue is bounded by its senders: openraft awaits votes and truncations, and
    /// entries are refused while too many wait.
    queue: Mutex<VecDeque<(Operation, Vec<Done>)>>,
    queued: Notify,
    reader: LogReader,
}

impl LogIo {
    pub(super) fn new(reader: LogReader) -> Self {
        Self { queue: Mutex::default(), queued: Notify::new(), reader }
    }
}

impl Operation {
    fn is_small_append(&self) -> bool {
        matches!(self, Self::Append { entries, .. } if entries.iter().map(Entry::size).sum::<usize>() <= BATCH_BYTES)
    }

    fn run(&self, log: &mut Log) -> io::Result<()> {
        match self {
            Self::Append { entries, committed } => log.append(entries, *committed),
            Self::Vote(vote) => log.save_vote(vote),
            Self::TruncateAfter(index) => log.truncate_after(*index),
            Self::Purge(upto) => log.purge(*upto),
            Self::Reset(start) => log.reset(*start),
            Self::Flush => Ok(()),
        }
    }
}

impl Node {
    /// Queues a write to the log or the vote for the log's writer task. `done` is called when the write is durable.
    pub(crate) fn enqueue(&self, operation: Operation, done: impl FnOnce() + Send + 'static) {
        let mut queue = self.log.queue.lock();
        match (queue.back_mut(), operation) {
            (
                Some((Operation::Append { entries: group, committed: hint }, waiting)),
                Operation::Append { entries, committed },
            ) => {
                group.extend(entries);
                *hint = committed;
                waiting.push(Box::new(done));
            }
            (_, operation) => queue.push_back((operation, vec![Box::new(done)])),
        }
        self.log.queued.notify_one();
    }

    /// Queues an operation, and waits until it is durable.
    pub(crate) async fn write(&self, operation: Operation) -> io::Result<()> {
        let (done, durable) = oneshot::channel();
        self.enqueue(operation, move || done.send(()).unwrap_or_default());
        Ok(self.stopped.until(durable).await.and_then(Result::ok).ok_or(Error::Shutdown)?)
    }

    /// Carries out operations in their order until the server stops. After a full disk, the operation is retried. Any
    /// other error stops the server, because the kernel may have dropped the pages that it could not write.
    pub(super) async fn run_writer(&self, mut log: Log) -> io::Result<()> {
        while !self.stopped.is_set() {
            let Some((operation, waiting)) = self.log.queue.lock().pop_front() else {
                self.stopped.until(self.log.queued.notified()).await;
                continue;
            };
            let inline = self.inline_jobs.as_ref().filter(|_| operation.is_small_append());
            let began = tokio::time::Instant::now();
            let job = move || (operation.run(&mut log), operation, log);
            let written = dispatch(inline, JobKind::Append, job, |job| self.disk.offload(job)).await;
            let (result, operation, returned) = written.map_err(|_| io::Error::other(UNFINISHED))?;
            log = returned;
            match result {
                Ok(()) => {
                    self.written(&operation, super::metrics::elapsed_ms(began));
                    waiting.into_iter().for_each(|done| done());
                }
                Err(error) => {
                    self.not_written(error)?;
                    self.log.queue.lock().push_front((operation, waiting));
                    self.stopped.until(sleep(self.timing.step)).await;
                }
            }
        }
        Ok(())
    }

    fn written(&self, operation: &Operation, took_ms: f64) {
        if self.state().disk_error.is_some() {
            tracing::info!("the log is written again");
            self.update(|state| (state.disk_error, state.view_changed) = (None, true));
        }
        if let Operation::Append { entries, .. } = operation {
            let (mut state, durable) = (self.state(), entries.last().map_or(0, |entry| entry.index));
            let settled = state.settled_index().min(durable);
            state.tail.evict(settled, SETTLED_CACHE_BYTES);
            state.tail.evict(durable, self.options.cache_bytes);
            self.metrics.group_written(entries.len(), took_ms);
            if state.tenure.is_some() {
                self.metrics.dispatch_time.record(took_ms);
                self.metrics.dispatched_entries.set(entries.len() as f64);
            }
        }
    }

    fn not_written(&self, error: io::Error) -> io::Result<()> {
        self.metrics.write_errors.increment(1);
        let directory = self.options.directory.display();
        if !matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
            let text = format!(
                "the log in {directory} cannot be written: {error}; check the disk, then start the server again"
            );
            return Err(io::Error::new(error.kind(), text));
        }
        self.update(|state| {
            if state.disk_error.replace(format!("the disk is full ({error})")).is_none() {
                tracing::error!(%directory, %error, "the disk is full: this server rejects writes until there is room");
                state.view_changed = true;
            }
            if state.is_read_only() {
                state.catch_up_to.get_or_insert(state.applied.index);
            }
            // With three or more voters, the others can commit without this disk. With fewer, fail the pending
            // proposals, which would otherwise wait for as long as the disk is full.
            if state.configuration().voters().count() < 3
                && let Some(tenure) = &mut state.tenure
            {
                std::mem::take(&mut tenure.lost).set();
            }
        });
        Ok(())
    }

    /// Returns about how many bytes the entries after `index` take on disk.
    pub(crate) fn log_bytes_after(&self, index: u64) -> u64 {
        self.log.reader.bytes_after(index)
    }

    /// Reads one batch from the start of `range`. The result is empty if the log lacks the first entry. A corrupt entry
    /// stops the server.
    pub(crate) async fn read_batch(&self, range: Range<u64>) -> io::Result<Vec<Entry>> {
        let cached = self.state().tail.read(range, BATCH_BYTES);
        match cached {
            Ok(entries) => Ok(entries),
            Err(range) => {
                let reader = self.log.reader.clone();
                offload(&*self.disk, move || reader.read(range, BATCH_BYTES)).await?.map_err(|error| self.fail(error))
            }
        }
    }

    /// Reads one batch from the start of `range`, and advances the range past it. Returns `None` if the range is empty,
    /// and fails if the log lacks the entries.
    pub(crate) async fn next_batch(&self, range: &mut Range<u64>) -> io::Result<Option<Vec<Entry>>> {
        if range.is_empty() {
            return Ok(None);
        }
        let batch = self.read_batch(range.clone()).await?;
        let last = batch.last().ok_or_else(|| io::Error::other(format!("the log lacks entry {}", range.start)))?;
        range.start = last.index + 1;
        Ok(Some(batch))
    }

    /// Reads the entries of `range` that the log has.
    pub(crate) async fn read_all(&self, mut range: Range<u64>) -> io::Result<Vec<Entry>> {
        range.start = range.start.max(self.state().tail.start().index + 1);
        let mut all = Vec::new();
        loop {
            let batch = self.read_batch(range.clone()).await?;
            let Some(last) = batch.last() else { return Ok(all) };
            range.start = last.index + 1;
            all.extend(batch);
        }
    }
}
