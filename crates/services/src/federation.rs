//! FederationState: the mesh gateways of each datacenter, kept by the primary one.
//!
//! Source: `federation_state_endpoint.go`; golden group `federation`.
mod duties; // reports, prunes and replicates the states
mod read; // shows the states

use std::{sync::Arc, time::SystemTime};

pub(crate) use duties::duties;
use proconsul_msgpack::Time;
use proconsul_netrpc::{Fault, Registry};
use proconsul_state::{Entry, Outcome};
use proconsul_structs::{
    Method,
    federation::{FederationStateOp, FederationStateRequest},
    methods::federation_state::{Apply, Get, List, ListMeshGateways},
};
use proconsul_types::metric;

use crate::{
    Access, Services,
    awaiting::awaiting,
    blocking::query,
    gate::{gated, to_primary},
    timed::Timed,
};

pub(crate) fn register(registry: &mut Registry, services: &Arc<Services>) {
    let context = &services.context;
    registry.insert(Get::INDEX, query(context, read::One));
    registry.insert(List::INDEX, query(context, read::All));
    registry.insert(ListMeshGateways::INDEX, query(context, read::Gateways));
    let apply = Timed::new(&metric::FEDERATION_STATE_APPLY, awaiting::<Apply, _>(services, apply));
    let apply = gated::<Apply>(services, |services, request| Ok(to_primary(services, &mut request.datacenter)), apply);
    registry.insert(Apply::INDEX, apply.also_without_acls());
}

/// Stores or deletes a state. As in Consul, a deletion answers with false.
async fn apply(services: Arc<Services>, mut request: FederationStateRequest) -> Result<bool, Fault> {
    services.context.rights(Some(&request.write_request.token)).await?.demand(Access::OperatorWrite)?;
    let state = request.state.as_mut().filter(|state| !state.datacenter.is_empty());
    let state = state.ok_or_else(|| Fault::answer("invalid request: missing federation state datacenter"))?;
    if let FederationStateOp::Unknown(word) = &request.op {
        return Err(Fault::answer(format!("Invalid federation state operation: {word}")));
    }
    if request.op == FederationStateOp::Upsert && state.updated_at.unix() == Time::ZERO.unix() {
        Arc::make_mut(&mut state.0).updated_at = SystemTime::now().into();
    }
    Ok(services.apply(Entry::FederationState(Box::new(request))).await? == Outcome::Bool(true))
}
