//! Implements openraft's network interface, by translating its requests into hashicorp/raft's wire protocol.
use std::{io, sync::Arc};

use futures_util::{
    Stream, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use openraft::{
    EmptyNode,
    alias::{SnapshotOf, WatchReceiverOf},
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, RaftNetworkFactory, RaftNetworkV2},
    raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse},
};

use super::{Adapter, EngineVote, Id, Types, applier::Saved, position, replication::Replication};
use crate::{
    Position,
    node::{Peer, Replica},
};

/// One of openraft's links to another server.
pub(crate) struct Link {
    pub(super) peer: Peer,
    pub(super) replica: Replica,
    /// The term that this server was in when openraft asked for this `Link` to a peer.
    pub(super) term: u64,
    /// Last entry that the follower has acknowledged, by entries or by a snapshot.
    pub(super) acknowledged: Position,
    /// The last result was an error. Until it gets a success, openraft delays each request by its backoff.
    pub(super) is_backing_off: bool,
    /// The index up to which openraft has decided to compact the log.
    pub(super) compactions: WatchReceiverOf<Types, u64>,
}

impl RaftNetworkFactory<Types> for Adapter {
    type Network = Link;

    async fn new_client(&mut self, target: Id, _: &EmptyNode) -> Link {
        let term = self.0.state().vote.term;
        Link {
            peer: Peer::new(Arc::clone(&self.0), &target),
            replica: Replica::default(),
            term,
            acknowledged: Position::default(),
            is_backing_off: false,
            compactions: self.1.clone(),
        }
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = Saved;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let outcome = Replication::new(self, stream::iter([request])).next_outcome().await;
        outcome.unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into())).map_err(unreachable)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        // Boxed, because `unfold` moves its state for each result.
        let results = stream::unfold(Box::new(Replication::new(self, requests)), |mut replication| async move {
            Some((replication.next_outcome().await?.map_err(unreachable), replication))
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
        vote: EngineVote,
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
