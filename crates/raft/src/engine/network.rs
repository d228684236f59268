//! openraft's requests, sent as hashicorp/raft's.
use std::{io, sync::Arc, time::Duration};

use futures_util::{
    Stream, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use openraft::{
    EmptyNode,
    alias::SnapshotOf,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, RaftNetworkFactory, RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendError, StreamAppendResult,
        VoteRequest, VoteResponse,
    },
};
use tokio::time::timeout;

use super::{Adapter, Id, Payload, Types, Vote, applier::Saved, position};
use crate::node::{Peer, Replica};

/// Time for which news of a commit waits for the next entries, to travel with them.
const COMMIT_DELAY: Duration = Duration::from_millis(2);

/// One of openraft's links to another server.
pub(crate) struct Link {
    peer: Peer,
    replica: Replica,
    /// Request without entries that follows the last one that succeeded.
    idle: Option<AppendEntriesRequest<Types>>,
}

impl RaftNetworkFactory<Types> for Adapter {
    type Network = Link;

    async fn new_client(&mut self, target: Id, _: &EmptyNode) -> Link {
        Link { peer: Peer::new(Arc::clone(&self.0), &target), replica: Replica::default(), idle: None }
    }
}

impl Link {
    /// Waits for the next request. An idle follower gets an empty one now and then: heartbeats tell no commit index, and do not
    /// notice a follower that has lost its log.
    async fn next<S>(&mut self, requests: &mut S) -> Option<AppendEntriesRequest<Types>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Unpin,
    {
        let request = match timeout(self.peer.node.timing.step, requests.next()).await {
            Ok(request) => request?,
            Err(_) if self.idle.is_some() => return self.idle.clone(),
            Err(_) => requests.next().await?,
        };
        if !request.entries.is_empty() {
            return Some(request);
        }
        Some(timeout(COMMIT_DELAY, requests.next()).await.ok().flatten().unwrap_or(request))
    }

    async fn append(
        &mut self,
        request: AppendEntriesRequest<Types>,
    ) -> Result<StreamAppendResult<Types>, RPCError<Types>> {
        let AppendEntriesRequest { vote, prev_log_id, entries, leader_commit } = request;
        // openraft sends this while a peer waits for a snapshot. Nothing can conflict, and it panics if told otherwise.
        let Some(previous) = prev_log_id else { return Ok(Ok(None)) };
        let last = entries.last().map_or(previous, |entry| entry.log_id);
        let entries = entries.into_iter().map(Payload::entry).collect();
        let (term, commit) = (vote.leader_id.term, leader_commit.map_or(0, |id| id.index));
        let appended = self.replica.append(&mut self.peer, term, position(previous), entries, commit).await;
        if appended.map_err(unreachable)? {
            self.idle =
                Some(AppendEntriesRequest { vote, prev_log_id: Some(last), entries: Vec::new(), leader_commit });
            Ok(Ok(Some(last)))
        } else {
            self.idle = None;
            Ok(Err(StreamAppendError::Conflict(previous)))
        }
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = Saved;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        self.append(request).await.map(Into::into)
    }

    /// Sends one request at a time. The entries that come meanwhile make the next, and share the follower's sync.
    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<StreamAppendResult<Types>, RPCError<Types>>>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        let results = stream::unfold((self, requests.fuse()), |(link, mut requests)| async move {
            let request = link.next(&mut requests).await?;
            Some((link.append(request).await, (link, requests)))
        });
        Box::pin(std::future::ready(Ok(results.boxed())))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let last = request.last_log_id.map(position).unwrap_or_default();
        let granted = self.peer.vote(request.vote.leader_id.term, last).await.map_err(unreachable)?;
        Ok(VoteResponse::new(request.vote, None, granted))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<Types, Saved>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        if let Some(meta) = snapshot.snapshot.meta {
            tokio::select! {
                biased;
                closed = cancel => return Err(closed.into()),
                sent = self.peer.send_snapshot(vote.leader_id.term, meta) => sent.map_err(unreachable)?,
            }
        }
        Ok(SnapshotResponse::new(vote))
    }
}

/// Error after which openraft waits before it tries again.
fn unreachable(error: io::Error) -> RPCError<Types> {
    Unreachable::new(&error).into()
}
