//! Sends and receives snapshots. They are streamed from disk to disk in chunks.
use std::{
    io::{self, Read, Write},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use tokio::time::{Instant, timeout};

use super::{
    Node, Peer, elapsed_ms,
    follower::StoreOutcome,
    offload,
    peer::slowest_transfer,
    replica::{CommonEntry, search},
    snapshots::read_image,
};
use crate::{
    Configuration, Image, Position,
    connection::{Connection, STALL_MAX, invalid},
    engine::{EngineVote, snapshot_of},
    latch::Latch,
    storage::{SnapshotMeta, SnapshotWriter},
    wire::{AppendEntriesRequest, InstallSnapshotRequest, InstallSnapshotResponse, Request},
};

/// The size of the chunks in which a snapshot is transferred, in bytes. One chunk is in memory at a time.
const PIECE_BYTES: u64 = 1 << 20;

/// The maximum number of snapshot bytes that are assumed to wait in network buffers: twice Linux's largest send buffer.
const BUFFERED_BYTES_MAX: u64 = 8 << 20;

/// A follower is assumed to load a snapshot from its disk this many times faster than the slowest supported network
/// delivers it. That sets the timeout for its response.
const INSTALL_SPEED_UP: u64 = 100;

/// The leader warns that a follower does not catch up once it has sent that follower this many snapshots in a row.
const SNAPSHOTS_IN_A_ROW_WARNED: u32 = 3;

/// Guard of a snapshot transfer. While it lives, compaction keeps the entries that the follower needs after the
/// snapshot.
struct Transfer {
    node: Arc<Node>,
    term: u64,
    id: String,
}

impl Transfer {
    fn begin(peer: &Peer, term: u64, index: u64) -> Self {
        let transfer = Self { node: Arc::clone(&peer.node), term, id: peer.id.clone() };
        transfer.set(Some(index));
        transfer
    }

    fn set(&self, index: Option<u64>) {
        if let Some(follower) = self.node.state().follower(self.term, &self.id) {
            follower.snapshot_in_flight = index;
        }
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.set(None);
    }
}

impl Peer {
    /// Brings the follower's state up to a snapshot's, as the leader of `term`.
    pub(crate) async fn send_snapshot(&mut self, term: u64, meta: SnapshotMeta) -> io::Result<()> {
        // From here on, compaction keeps the entries after this snapshot. That must start before `search` asks the follower for its log,
        // because the log may be compacted again before a follower that was down responds.
        let _transfer = Transfer::begin(self, term, meta.last.index);
        // A Go follower would install even a snapshot that is older than its state, and lose its later entries. So
        // first find out what the follower has.
        let (its_last, is_whole_log) = match search(self, term).await? {
            CommonEntry::At(common) if common.index >= meta.last.index => return Ok(()),
            CommonEntry::At(common) => (common.index, false),
            CommonEntry::Compacted { last_index } => (last_index, true),
        };
        let node = Arc::clone(&self.node);
        if meta.last.index < its_last {
            // A new leader may have applied less than its follower, so wait until it has applied an entry of its own term. The wait is
            // bounded, because committing that entry may need this very follower.
            let _ = timeout(node.timing.timeout * 2, node.wait_for(|state| state.applied.term >= term)).await;
        }
        if meta.last.index < its_last.min(node.state().applied.index) {
            node.save_snapshot().await?;
            return Err(io::Error::other("the server may have a newer state than the snapshot; another was taken"));
        }
        tracing::info!(id = self.id, index = meta.last.index, bytes = meta.size, "sending a snapshot");
        let in_a_row = node.state().follower(term, &self.id).map_or(0, |follower| follower.snapshots_in_a_row) + 1;
        if in_a_row >= SNAPSHOTS_IN_A_ROW_WARNED {
            tracing::warn!(
                id = self.id,
                address = self.address,
                in_a_row,
                "a follower needs one snapshot after another, because the log is compacted before it catches up: raise \
                 raft_trailing_logs and reload, or check whether its link and disk are slower than the writes"
            );
        }
        let (last, sent) = (meta.last, self.stream_snapshot(term, meta).await);
        sent.inspect_err(|error| tracing::warn!(id = self.id, %error, "a snapshot did not arrive"))?;
        // Send the commit index now, because a follower does not load a snapshot into its state machine until it knows it to be committed.
        // A follower that is too slow to get anything but snapshots would otherwise never learn that, and never serve stale reads.
        if is_whole_log && its_last < last.index {
            // A failure does no harm, because later entries carry the commit index too.
            let _ = self.send_commit_index(term, last).await;
        }
        Ok(())
    }

    async fn stream_snapshot(&mut self, term: u64, meta: SnapshotMeta) -> io::Result<()> {
        let (node, size, last) = (Arc::clone(&self.node), meta.size, meta.last.index);
        let request = InstallSnapshotRequest {
            header: node.header.clone(),
            snapshot_version: 1,
            term,
            leader: node.header.addr.clone(),
            last_log_index: meta.last.index,
            last_log_term: meta.last.term,
            configuration: meta.configuration.encode(),
            configuration_index: meta.configuration_at.index,
            size: i64::try_from(size).map_err(invalid)?,
            ..InstallSnapshotRequest::default()
        };
        let snapshots = node.snapshots.clone();
        let mut file = node.read_or_replace(move || snapshots.read(&meta)).await?;
        let mut connection = self.take_connection().await?;
        connection.send(Request::InstallSnapshot(request)).await?;
        let (mut piece, mut sent) = (Vec::new(), 0);
        for length in pieces(size) {
            piece.resize(length, 0);
            (file, piece) = node.read_or_replace(move || file.read_exact(&mut piece).map(|()| (file, piece))).await?;
            let mut rest = &piece[..];
            while !rest.is_empty() {
                let written = self.unless_stalled(term, STALL_MAX, sent, connection.send_raw(rest)).await?;
                (rest, sent) = (&rest[written..], sent + written as u64);
            }
        }
        let limit = (self.patience(0) * 4).min(STALL_MAX) + self.patience(size / INSTALL_SPEED_UP);
        let response: InstallSnapshotResponse = self.unless_stalled(term, limit, sent, connection.response()).await?;
        self.check(term, &response.header, response.term).await?;
        if !response.success {
            return Err(io::Error::other("the server did not install it"));
        }
        node.update(|state| {
            if let Some(follower) = state.follower(term, &self.id) {
                follower.matched = follower.matched.max(last);
                follower.snapshots_in_a_row = follower.snapshots_in_a_row.saturating_add(1);
            }
        });
        Ok(())
    }

    /// Awaits `step`, which is one socket write of a snapshot transfer or the final response. `sent` bytes have been written before it.
    ///
    /// Normally the step times out after `limit`. But the sender cannot see how the bytes in its kernel's buffer move: Linux takes further
    /// bytes only when a third of the buffer is free, and the response comes only when all have arrived. On a thin link that takes minutes.
    /// So the timeout is extended by the time that the buffered bytes take on the slowest supported link, for as long as the follower
    /// answers every heartbeat.
    async fn unless_stalled<T>(
        &self,
        term: u64,
        limit: Duration,
        sent: u64,
        step: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        let (began, mut step, mut wait) = (Instant::now(), pin!(step), limit);
        let end = began + limit.max(STALL_MAX) + slowest_transfer(sent.min(BUFFERED_BYTES_MAX));
        let has_answered_throughout = || {
            let since = self.node.state().follower(term, &self.id).and_then(|follower| follower.reachable_since);
            // The follower must have answered every heartbeat since `began`. Allow it one request timeout more, because a follower that has
            // just come back up may get the snapshot before its first heartbeat.
            since.is_some_and(|since| since <= began + self.patience(0))
        };
        loop {
            match timeout(wait, &mut step).await {
                Err(_) if Instant::now() < end && has_answered_throughout() => wait = self.node.timing.timeout,
                result => return result?,
            }
        }
    }
}

impl Node {
    /// Runs `read` on a snapshot's file. If the file is unreadable, takes a fresh snapshot of the state machine before returning the error,
    /// so that the next transfer has a good file.
    async fn read_or_replace<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let result = offload(&*self.disk, read).await?;
        if let Err(error) = &result {
            tracing::error!(%error, "a snapshot cannot be read; writing a new one");
            self.save_snapshot().await?;
        }
        result
    }

    /// Receives a leader's snapshot. It replaces the log only if it holds entries that this server lacks.
    pub(super) async fn on_snapshot(
        self: &Arc<Self>,
        request: InstallSnapshotRequest,
        connection: &mut Connection,
    ) -> io::Result<InstallSnapshotResponse> {
        if !self.recognizes(request.term, &request.header) && !self.snapshot_has_evidence(&request.configuration) {
            self.warn_of(&request.header);
            return Err(io::Error::other("the sender shows no entry and no voter of this server's cluster"));
        }
        let (began, last) = (Instant::now(), request.last());
        let probe = AppendEntriesRequest {
            header: request.header.clone(),
            term: request.term,
            prev_log_entry: last.index,
            prev_log_term: last.term,
            ..AppendEntriesRequest::default()
        };
        let mut answer = self.on_append(probe.clone()).await?;
        if answer.no_retry_backoff {
            let superseded = Latch::default();
            std::mem::replace(&mut *self.receiving.lock(), superseded.clone()).set();
            let received = superseded.until(self.receive(&request, connection)).await;
            let mut file = received.ok_or_else(|| io::Error::other("another snapshot is being received"))??;
            let machine = Arc::clone(&self.machine);
            // Parse the snapshot before making it durable, so that a restart never finds one that it cannot read.
            let read = move || io::Result::Ok((read_image(&*machine, file.read_back()?)?, file));
            let (image, file) = offload(&*self.disk, read).await??;
            let (node, probe_again) = (Arc::clone(self), probe.clone());
            self.detach(async move { Ok(node.adopt(probe_again, file, image).await) }).await??;
            self.metrics.install_time.record(elapsed_ms(began));
            tracing::info!(index = last.index, bytes = request.size, "received the leader's snapshot");
            answer = self.on_append(probe).await?;
            if self.state().is_behind_leader() {
                tracing::info!("a received snapshot is held back until the leader shows that it is committed");
            }
        } else {
            tracing::info!(index = last.index, "ignoring a snapshot: this server has its entries, or a later leader");
            for length in pieces(request.size.unsigned_abs()) {
                connection.raw(length).await?;
            }
        }
        Ok(InstallSnapshotResponse { header: answer.header, term: answer.term, success: answer.success })
    }

    /// Replaces the log by a received snapshot, if its sender still leads and the log still lacks the snapshot's last entry.
    async fn adopt(&self, probe: AppendEntriesRequest, file: SnapshotWriter, image: Arc<dyn Image>) -> io::Result<()> {
        let (vote, last) = (EngineVote::new_committed(probe.term, probe.header.id.as_str().into()), probe.previous());
        // Entries may have overtaken the snapshot on another connection. openraft panics if it is given a snapshot
        // whose last entry is in its log.
        let _storing = self.storing.lock().await;
        if self.store(probe.clone()).await? != StoreOutcome::Conflict {
            return offload(&*self.disk, move || drop(file)).await;
        }
        // Local entries with a later term than the snapshot's last entry conflict with the leader's log. They must go first: a restart
        // discards a snapshot if the log continues without it in a later term, as after a failed restore of a backup. An AppendEntries
        // request that conflicts with the first such entry truncates them.
        let stale = self.state().tail.first_after_term(last.term);
        if let Some(stale) = stale {
            self.store(AppendEntriesRequest { prev_log_entry: stale.index, ..probe }).await?;
        }
        // The snapshot must be durable before the log is dropped.
        let meta = offload(&*self.disk, move || file.finish()).await??;
        let snapshot = snapshot_of(Some(meta), Some(image));
        self.engine()?.install_full_snapshot(vote, snapshot).await.map_err(io::Error::other)?;
        if self.state().applied.index < last.index {
            // openraft has ignored the snapshot, because a later term began while the snapshot's file was synced. Delete that file.
            let snapshots = self.snapshots.clone();
            offload(&*self.disk, move || snapshots.abandon(|position| position == last)).await??;
        }
        Ok(())
    }

    async fn receive(
        &self,
        request: &InstallSnapshotRequest,
        connection: &mut Connection,
    ) -> io::Result<SnapshotWriter> {
        let (last, snapshots) = (request.last(), self.snapshots.clone());
        let configuration = Configuration::decode(&request.configuration).map_err(invalid)?;
        let configuration_at = Position { index: request.configuration_index, ..last };
        let mut file = offload(&*self.disk, move || snapshots.create(last, configuration, configuration_at)).await??;
        for length in pieces(request.size.unsigned_abs()) {
            let piece = connection.raw(length).await?;
            file = offload(&*self.disk, move || file.write_all(&piece).map(|()| file)).await??;
        }
        Ok(file)
    }
}

/// Returns the lengths of the chunks in which a snapshot of `size` bytes is transferred.
fn pieces(size: u64) -> impl Iterator<Item = usize> {
    (0..size).step_by(PIECE_BYTES as usize).map(move |at| (size - at).min(PIECE_BYTES) as usize)
}
