//! Implements openraft's log storage interface, through which openraft reads and writes the log and the vote.
use std::{
    fmt::Debug,
    io,
    ops::{Bound, Range, RangeBounds},
    sync::Arc,
};

use futures_util::{Stream, StreamExt, stream};
use openraft::{
    LogState, RaftLogReader,
    alias::{EntryOf, LogIdOf},
    storage::{IOFlushed, RaftLogStorage},
};

use super::{Adapter, EngineVote, Payload, Types, log_id, position};
use crate::{Entry, PROPOSALS_MAX, Position, node::Operation, storage};

/// The maximum number of unapplied entries for which a caller can be waiting: a leader's proposals, and one membership change.
const AWAITED_MAX: u64 = PROPOSALS_MAX as u64 + 1;

impl RaftLogReader<Types> for Adapter {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<EntryOf<Types>>>
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        Ok(self.0.read_all(half_open(&range)).await?.into_iter().map(Payload::wrap).collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<EntryOf<Types>>> {
        Ok(self.0.read_batch(start..end).await?.into_iter().map(Payload::wrap).collect())
    }

    /// Announces committed entries to the state machine, without their content.
    ///
    /// openraft collects this whole stream before it applies anything, and one commit can cover the whole log, as after an import from
    /// Consul. So `apply` reads the entries itself, batch by batch. From this stream it takes only the end of the range, and the responders
    /// that openraft attaches by index. Only the last [`AWAITED_MAX`] entries can have one, so earlier entries are left out.
    async fn entries_stream<R>(&mut self, range: R) -> impl Stream<Item = io::Result<EntryOf<Types>>> + Send
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (node, Range { start, end }) = (Arc::clone(&self.0), half_open(&range));
        stream::iter(start.max(end.saturating_sub(AWAITED_MAX))..end).map(move |index| {
            let position = node.state().tail.position(index);
            let Position { term, index } =
                position.ok_or_else(|| io::Error::other(format!("the log lacks entry {index}")))?;
            Ok(Payload::wrap(Entry { term, index, ..Entry::default() }))
        })
    }

    async fn read_vote(&mut self) -> io::Result<Option<EngineVote>> {
        let vote = self.0.state().vote.clone();
        Ok(Some(EngineVote::new(vote.term, vote.candidate.into())))
    }
}

impl RaftLogStorage<Types> for Adapter {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let tail = &self.0.state().tail;
        Ok(LogState { last_purged_log_id: Some(log_id(tail.start())), last_log_id: Some(log_id(tail.last())) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    /// Saves term and candidate. That the candidate has won is not saved: no leader resumes its term after a restart.
    async fn save_vote(&mut self, vote: &EngineVote) -> io::Result<()> {
        let saved = storage::Vote { term: vote.leader_id.term, candidate: vote.leader_id.voted_for.to_string() };
        let is_new = self.0.update(|state| state.set_vote(saved.clone(), vote.committed));
        // openraft takes a saved vote as proof that all earlier entries are on disk.
        self.0.write(if is_new { Operation::Vote(saved) } else { Operation::Flush }).await
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<Types>>) -> io::Result<()> {
        self.0.update(|state| state.committed = state.committed.max(committed.map(position).unwrap_or_default()));
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>> + Send,
    {
        let entries: Vec<_> = entries.into_iter().map(Payload::entry).collect();
        let committed = self.0.update(|state| {
            entries.iter().for_each(|entry| state.push(entry.clone()));
            state.committed.index
        });
        self.0.enqueue(Operation::Append { entries, committed }, move || callback.io_completed(Ok(())));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        let last = last.map(position).unwrap_or_default();
        tracing::info!(after = last.index, "dropping entries that the leader does not have; none was committed");
        self.0.update(|state| state.truncate_after(last));
        self.0.write(Operation::TruncateAfter(last.index)).await
    }

    async fn purge(&mut self, upto: LogIdOf<Types>) -> io::Result<()> {
        let upto = position(upto);
        // When a follower installs its leader's snapshot, openraft purges the log up to that snapshot, although committed entries may still
        // wait to be read and applied. So wait until they are applied.
        self.0.wait_for(|state| state.applied.index >= upto.index).await?;
        let operation = self.0.update(|state| {
            let operation = if state.tail.has(upto) { Operation::Purge(upto) } else { Operation::Reset(upto) };
            state.tail.purge(upto);
            operation
        });
        self.0.enqueue(operation, || ());
        Ok(())
    }
}

fn half_open(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(&start) => start,
        Bound::Excluded(&before) => before + 1,
        Bound::Unbounded => 0,
    };
    match range.end_bound() {
        Bound::Included(&last) => start..last + 1,
        Bound::Excluded(&end) => start..end,
        Bound::Unbounded => start..u64::MAX,
    }
}
