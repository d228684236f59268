//! Operator: configuration and state of autopilot.
//!
//! Source: `operator_autopilot_endpoint.go`; golden group `operator`.
use std::sync::Arc;

use proconsul_netrpc::Fault;
use proconsul_state::{Entry, Outcome, WatchSet};
use proconsul_structs::operator::{
    AutopilotConfig, AutopilotHealthReply, AutopilotServerHealth, AutopilotServerState, AutopilotSetConfigRequest,
    AutopilotState, NodeStatus, SerfStatus,
};

use crate::{Consensus, ConsensusFuture, Context, leader::autopilot::votes};

fn stored(context: &Context) -> Option<AutopilotConfig> {
    context.store.snapshot().record(&[], &mut WatchSet::off()).1.map(Arc::unwrap_or_clone)
}

pub(super) fn configuration(context: &Context, consensus: &dyn Consensus) -> Result<AutopilotConfig, Fault> {
    let config = stored(context).or_else(|| consensus.implied_config());
    config.ok_or_else(|| Fault::answer("autopilot config not initialized yet"))
}

/// Stores a configuration. As in Consul, the reply is true only for a successful compare-and-set.
pub(super) fn set_configuration(
    context: &Context,
    consensus: &dyn Consensus,
    mut request: AutopilotSetConfigRequest,
) -> Result<ConsensusFuture<Result<bool, Fault>>, Fault> {
    // The store cannot compare with a configuration that it does not have.
    let implied = consensus.implied_config().filter(|_| request.cas && stored(context).is_none());
    let has_matched = implied.is_some_and(|it| it.raft_index.modify_index == request.config.raft_index.modify_index);
    request.cas &= !has_matched;
    let appended = context.log.append(Entry::Autopilot(Box::new(request)));
    Ok(Box::pin(async move {
        let outcome = appended.outcome().await;
        let failed = |fault: Fault| Fault::answer(format!("raft apply failed: {fault}"));
        match outcome.map_err(failed)? {
            Outcome::Error(text) => Err(failed(text.into())),
            Outcome::Bool(is_set) => Ok(is_set),
            _ => Ok(has_matched),
        }
    }))
}

pub(super) fn state(_: &Context, consensus: &dyn Consensus) -> Result<AutopilotState, Fault> {
    Ok(Arc::unwrap_or_clone(consensus.state()))
}

pub(super) fn health(_: &Context, consensus: &dyn Consensus) -> Result<AutopilotHealthReply, Fault> {
    let state = consensus.state();
    let servers = state.servers.as_ref().map(|servers| servers.values().map(|server| server_health(server)).collect());
    Ok(AutopilotHealthReply { healthy: state.healthy, failure_tolerance: state.failure_tolerance, servers })
}

fn server_health(state: &AutopilotServerState) -> AutopilotServerHealth {
    let AutopilotServerState { server, stats, health, .. } = state;
    AutopilotServerHealth {
        id: server.id.clone(),
        name: server.name.clone(),
        address: server.address.clone(),
        serf_status: match server.node_status {
            NodeStatus::Alive => SerfStatus::ALIVE,
            NodeStatus::Failed => SerfStatus::FAILED,
            NodeStatus::Left => SerfStatus::LEFT,
            _ => SerfStatus::NONE,
        },
        version: server.version.clone(),
        leader: server.is_leader,
        last_contact: stats.last_contact,
        last_term: stats.last_term,
        last_index: stats.last_index,
        healthy: health.healthy,
        voter: votes(state),
        stable_since: health.stable_since,
    }
}
