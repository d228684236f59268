//! The handler of `Status.RaftStats` on a server in a cluster. With an extra argument, which Consul ignores, it returns a checksum of the
//! state store instead.
use std::sync::Arc;

use proconsul_msgpack::{DecodeError, Wire, from_slice};
use proconsul_netrpc::{Answer, Call, Fault, Handler, HandlerFuture, Reply, decode, probe};
use proconsul_raft::Role;
use proconsul_services::{Leadership, call::Methods};
use proconsul_structs::{
    GoDuration, Method, methods,
    status::{EmptyReadRequest, RaftStats},
};

use super::Cluster;

/// Question for the checksum of the store at a barrier.
#[derive(Wire, Clone, Debug, Default)]
pub(super) struct ChecksumRequest {
    /// Index of the barrier.
    pub(super) store_checksum_at: u64,
}

struct StatsHandler(Arc<Cluster>);

impl Cluster {
    /// Registers the handler in place of the handler for a server without peers.
    pub(crate) fn register_stats(self: &Arc<Self>, handlers: &mut Methods) {
        handlers.add_untyped(methods::status::RaftStats::INDEX, StatsHandler(Arc::clone(self)));
    }

    fn stats(&self) -> Result<RaftStats, Fault> {
        if let Some(reason) = self.membership.withholds_stats() {
            return Err(Fault::answer(reason));
        }
        // No leader asks a server that has none, so this refusal reaches `doctor cluster` only.
        let view = self.raft().view();
        if view.leader.is_none()
            && let Some(mismatch) = self.identity.mismatch(&view.configuration)
        {
            return Err(Fault::answer(mismatch));
        }
        let last_contact = match self.replicated.log.last_contact() {
            _ if view.role == Role::Leader => "0".into(),
            None => "never".into(),
            Some(since) => GoDuration::from(since).to_string().into(),
        };
        let last = self.raft().progress().last;
        Ok(RaftStats { last_contact, last_term: last.term, last_index: last.index })
    }
}

impl Handler for StatsHandler {
    fn handle(&self, call: Call<'_>) -> HandlerFuture {
        let cluster = Arc::clone(&self.0);
        match from_slice::<ChecksumRequest>(call.body).unwrap_or_default().store_checksum_at {
            0 => {
                let stats = decode::<EmptyReadRequest>(call.body).and_then(|_| cluster.stats());
                HandlerFuture::ready(stats.map(|stats| Answer::Now(Reply::value(stats))))
            }
            index => HandlerFuture::pending(async move {
                Ok(Answer::Now(Reply::value(cluster.replicated.machine.checkpoints.checksum(index).await?)))
            }),
        }
    }

    fn probe(&self, partial: &[u8]) -> Result<(), DecodeError> {
        probe::<EmptyReadRequest>(partial)
    }
}
