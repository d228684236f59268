//! Leader tasks: the leader reports its datacenter's mesh gateways, and prunes or replicates the states of the others.
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::{Duration, SystemTime},
};

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, Peer, Tables, WatchSet, same_instances};
use proconsul_structs::{
    Shared,
    federation::{FederationState, FederationStateOp as Op, FederationStateRequest},
    methods::federation_state::{Apply, List},
    query::DcSpecificRequest,
    service::ServiceKind,
};
use proconsul_types::internal::backoff::RetryBackoff;
use proconsul_types::internal::metric;
use tokio::time::{sleep, timeout};

use crate::{
    Services, Task,
    leader::{
        replication,
        replication::{Pace, Replication},
    },
    methods::catalog::list,
};

/// Time between two searches for states of datacenters that have left.
const PRUNE_PERIOD: Duration = Duration::from_secs(3600);
/// Time after which a report that has not come back is sent again.
const REPORT_PERIOD: Duration = Duration::from_secs(300);
/// Pause after a first failed report. It doubles with each further one, up to [`REPORT_PERIOD`].
const BACKOFF_FIRST: Duration = Duration::from_secs(1);

pub(crate) fn leader_tasks(services: &Arc<Services>) -> [Task; 2] {
    let upkeep: Task = if services.is_primary() {
        ("federation state pruning", Box::pin(prune(Arc::clone(services))))
    } else {
        ("federation state replication", Box::pin(replicate(Arc::clone(services))))
    };
    [("federation state anti-entropy", Box::pin(keep_reported(Arc::clone(services)))), upkeep]
}

/// Reports this datacenter's mesh gateways whenever they differ from its stored state.
async fn keep_reported(services: Arc<Services>) {
    let (mut pace, mut backoff) = (Pace::of_rounds(), RetryBackoff::new(BACKOFF_FIRST, REPORT_PERIOD));
    loop {
        pace.wait().await;
        let (at, mut watches) = (services.context.store.snapshot(), WatchSet::new());
        if let Some(state) = unreported(&at, &services.context.datacenter, &mut watches)
            && let Err(fault) = report(&services, state).await
        {
            drop(at);
            let again_in = backoff.next_pause();
            tracing::warn!(%fault, ?again_in, "the mesh gateways are not reported to the primary datacenter");
            sleep(again_in).await;
            continue;
        }
        backoff.reset();
        let _unchanged = timeout(REPORT_PERIOD, services.changed(at, watches)).await;
    }
}

/// State of this datacenter by its catalog, unless the stored one says the same.
fn unreported(at: &Tables, datacenter: &GoStr, watches: &mut WatchSet) -> Option<FederationState> {
    let (_, gateways) = at.service_dump_of_kind(Peer::LOCAL, &ServiceKind::MeshGateway, watches);
    let (_, stored) = at.record::<FederationState>(&[datacenter], watches);
    let is_stored = stored.is_some_and(|it| same_instances(it.mesh_gateways.as_deref().unwrap_or_default(), &gateways));
    (!is_stored).then(|| FederationState { mesh_gateways: list(gateways), ..named(datacenter) })
}

async fn report(services: &Services, state: FederationState) -> Result<(), Fault> {
    let mut request = change(Op::Upsert, FederationState { updated_at: SystemTime::now().into(), ..state });
    if services.is_primary() {
        return append(services, request).await;
    }
    request.datacenter = services.primary.clone();
    request.write_request.token = services.acl.tokens().replication.clone();
    services.calls.send::<Apply>(&request).await.map(drop)
}

/// Deletes the states of datacenters of which no server is known.
async fn prune(services: Arc<Services>) {
    let context = &services.context;
    loop {
        sleep(PRUNE_PERIOD).await;
        let reached = context.datacenters.iter().flat_map(|all| all.by_distance());
        let known: HashSet<GoStr> = reached.chain([context.datacenter.clone()]).collect();
        for request in deletions(&stored(&services), &known) {
            if let Err(fault) = append(&services, request).await {
                tracing::warn!(%fault, "the federation state of a lost datacenter is not deleted");
            }
        }
    }
}

/// Copies the states of the primary datacenter.
async fn replicate(services: Arc<Services>) {
    let replication = Replication {
        what: "federation states",
        status: &metric::LEADER_REPLICATION_FEDERATION_STATE_STATUS,
        index: &metric::LEADER_REPLICATION_FEDERATION_STATE_INDEX,
    };
    replication.run(|reached| copy_round(&services, reached)).await;
}

async fn copy_round(services: &Services, reached: u64) -> Result<u64, Fault> {
    let query_options = replication::query_options(services, reached);
    let request = DcSpecificRequest { datacenter: services.primary.clone(), query_options, ..Default::default() };
    let remote = services.calls.send::<List>(&request).await?;
    let mut pace = Pace::of_writes();
    for request in differences(&stored(services), &remote.states.unwrap_or_default()) {
        pace.wait().await;
        append(services, FederationStateRequest { datacenter: services.context.datacenter.clone(), ..request }).await?;
    }
    Ok(remote.query_meta.index)
}

/// Changes that make the local states equal to the remote ones. A version is an index with a time, because a restore of the
/// primary datacenter may bring an index back.
fn differences(local: &[Arc<FederationState>], remote: &[Shared<FederationState>]) -> Vec<FederationStateRequest> {
    let versions: HashMap<_, _> =
        local.iter().map(|it| (&it.datacenter, (it.primary_modify_index, it.updated_at))).collect();
    let mut changes = deletions(local, &remote.iter().map(|state| state.datacenter.clone()).collect());
    for state in remote {
        let primary_modify_index = state.raft_index.modify_index;
        if versions.get(&state.datacenter) != Some(&(primary_modify_index, state.updated_at)) {
            changes.push(change(Op::Upsert, FederationState { primary_modify_index, ..FederationState::clone(state) }));
        }
    }
    changes
}

fn deletions(states: &[Arc<FederationState>], kept: &HashSet<GoStr>) -> Vec<FederationStateRequest> {
    let gone = states.iter().filter(|state| !kept.contains(&state.datacenter));
    gone.map(|state| change(Op::Delete, named(&state.datacenter))).collect()
}

fn stored(services: &Services) -> Vec<Arc<FederationState>> {
    services.context.store.snapshot().records(&mut WatchSet::off()).1
}

fn named(datacenter: &GoStr) -> FederationState {
    FederationState { datacenter: datacenter.clone(), ..FederationState::default() }
}

fn change(op: Op, state: FederationState) -> FederationStateRequest {
    FederationStateRequest { op, state: Some(state.into()), ..FederationStateRequest::default() }
}

async fn append(services: &Services, request: FederationStateRequest) -> Result<(), Fault> {
    services.apply(Entry::FederationState(Box::new(request))).await.map(drop)
}

#[cfg(test)]
mod tests {
    use proconsul_msgpack::Time;
    use proconsul_structs::raft::RaftIndex;

    use super::*;

    fn state((name, index, second): (&str, u64, i64)) -> Arc<FederationState> {
        let raft_index = RaftIndex { create_index: 1, modify_index: index };
        let updated_at = Time::from_unix(second, 0);
        Arc::new(FederationState { raft_index, primary_modify_index: index, updated_at, ..named(&name.into()) })
    }

    #[test]
    fn only_states_that_differ_are_copied() {
        let local = [("same", 5, 0), ("changed", 5, 0), ("restored", 5, 0), ("gone", 5, 0)].map(state);
        let remote = [("same", 5, 0), ("changed", 6, 0), ("restored", 5, 1), ("new", 7, 0)].map(state).map(Shared);
        let shown = |it: FederationStateRequest| format!("{} {}", it.op, it.state.unwrap().datacenter);
        let changes: Vec<_> = differences(&local, &remote).into_iter().map(shown).collect();
        assert_eq!(changes, ["delete gone", "upsert changed", "upsert restored", "upsert new"]);
    }
}
