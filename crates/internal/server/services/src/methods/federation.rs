//! FederationState: the mesh gateways of each datacenter, kept by the primary one.
//!
//! Source: `federation_state_endpoint.go`; golden group `federation`.
mod leader_tasks; // reports, prunes and replicates the states
mod read; // shows the states

use std::{sync::Arc, time::SystemTime};

pub(crate) use leader_tasks::leader_tasks;
use proconsul_msgpack::Time;
use proconsul_netrpc::Fault;
use proconsul_state::{Entry, Outcome};
use proconsul_structs::{
    federation::{FederationStateOp, FederationStateRequest},
    methods::federation_state::{Apply, Get, List, ListMeshGateways},
};
use proconsul_types::internal::metric;

use crate::{
    Access, Failure, Rights, Services,
    blocking::query,
    call::{Methods, Route, future, to_primary},
};

pub(crate) fn register(methods: &mut Methods) {
    let context = &methods.context();
    methods.add::<Get>(query(context, read::One));
    methods.add::<List>(query(context, read::All));
    methods.add::<ListMeshGateways>(query(context, read::Gateways));
    methods.add::<Apply>(future(apply).routed(route_apply).timed(&metric::FEDERATION_STATE_APPLY));
}

fn route_apply(services: &Services, request: &mut FederationStateRequest) -> Result<Route, Fault> {
    Ok(to_primary(services, &mut request.datacenter))
}

/// Stores or deletes a state. As in Consul, a deletion answers with false.
async fn apply(services: Arc<Services>, rights: Rights, mut request: FederationStateRequest) -> Result<bool, Failure> {
    rights.demand(Access::OperatorWrite)?;
    let state = request.state.as_mut().filter(|state| !state.datacenter.is_empty());
    let state = state.ok_or_else(|| Fault::answer("invalid request: missing federation state datacenter"))?;
    if let FederationStateOp::Unknown(word) = &request.op {
        return Err(Fault::answer(format!("Invalid federation state operation: {word}")).into());
    }
    if request.op == FederationStateOp::Upsert && state.updated_at.unix() == Time::ZERO.unix() {
        Arc::make_mut(&mut state.0).updated_at = SystemTime::now().into();
    }
    Ok(services.commit(Entry::FederationState(Box::new(request))).await? == Outcome::Bool(true))
}
