//! The adapter that runs openraft on hashicorp/raft's log model and wire format.
//!
//! openraft matches logs, counts votes, commits, and tracks replication. Its timers are disabled. The module
//! [`node`](crate::node) implements heartbeats, leases, pre-votes and leadership transfer, because they must be
//! compatible with Go servers.
mod applier; // committed entries and snapshots for the state machine
mod bursts; // predicts whether a write is followed by another
mod compaction; // which entries the log keeps after a snapshot
mod log_store; // the log and the vote
mod network; // requests to other servers
mod replication; // a stream of entries, pipelined to a follower
mod runtime; // tokio, with wake-ups in a fixed order
mod types; // openraft's types for this log

use std::{io, sync::Arc};

use openraft::{Config, SnapshotPolicy, StepDownPolicy, alias::WatchReceiverOf, type_config::TypeConfigExt};

pub(crate) use self::{
    applier::snapshot_of,
    types::{EngineVote, Id, Payload, Responder, Types, log_id, membership, position},
};
use crate::{PROPOSALS_MAX, node::Node};

/// The consensus engine.
pub(crate) type Engine = openraft::Raft<Types, Adapter>;

/// The maximum number of log entries in one AppendEntries request.
pub(crate) const BATCH_ENTRIES_MAX: u64 = 1024;

/// A year in milliseconds. It stands for "never" in openraft's timeouts.
const NEVER_MS: u64 = 365 * 24 * 3600 * 1000;

/// Storage, state machine and network of a server, as openraft asks for them.
#[derive(Clone)]
pub(crate) struct Adapter(
    Arc<Node>,
    /// The log index up to which openraft has asked for entries to be purged.
    WatchReceiverOf<Types, u64>,
);

/// Starts openraft for a server that has already applied its committed entries. Returns the openraft handle, and the future that compacts
/// the server's log.
pub(crate) async fn start(node: &Arc<Node>) -> io::Result<(Engine, impl Future<Output = ()> + use<>)> {
    let config = Config {
        enable_tick: false,
        enable_elect: false,
        heartbeat_interval: NEVER_MS / 4,
        election_timeout_min: NEVER_MS / 2,
        election_timeout_max: NEVER_MS,
        // A restarted leader must not campaign before the leases that it has granted have run out, nor without a pre-vote.
        enable_leader_restore: Some(false),
        removed_leader_step_down: StepDownPolicy::Never,
        // A follower that has lost entries gets them again, instead of making its leader panic.
        allow_log_reversion: Some(true),
        snapshot_policy: SnapshotPolicy::Never,
        // Only the module `compaction` drops entries.
        max_in_snapshot_log_to_keep: u64::MAX,
        // Each commit takes one slot in openraft's channel to its state machine task. If that channel filled up behind a slow state
        // machine, openraft's main loop would block.
        state_machine_channel_size: Some(PROPOSALS_MAX as u64 * 2),
        max_payload_entries: BATCH_ENTRIES_MAX,
        backoff: Some(format!("{}ms", node.timing.step.as_millis().max(1))),
        ..Config::default()
    };
    let config = Arc::new(config.validate().map_err(io::Error::other)?);
    let (compacted, compactions) = Types::watch_channel(0);
    let adapter = Adapter(Arc::clone(node), compactions);
    let id = Id::from(node.options.id.as_str());
    let engine = Box::pin(Engine::new(id, config, adapter.clone(), adapter.clone(), adapter));
    let engine = engine.await.map_err(io::Error::other)?;
    Ok((engine.clone(), compaction::run(Arc::clone(node), engine, compacted)))
}
