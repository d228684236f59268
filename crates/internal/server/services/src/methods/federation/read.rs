//! `FederationState.Get`, `List` and `ListMeshGateways`.
use std::collections::BTreeMap;

use proconsul_netrpc::Fault;
use proconsul_state::WatchSet;
use proconsul_structs::{
    Shared,
    federation::{
        DatacenterIndexedCheckServiceNodes, FederationState, FederationStateQuery, FederationStateResponse,
        IndexedFederationStates,
    },
    methods::federation_state::{Get, List, ListMeshGateways},
    query::DcSpecificRequest,
};

use crate::{
    Access, View,
    acl::visible,
    blocking::{Found, Query},
    methods::catalog::filtered,
};

/// Shows the state of one datacenter.
pub(super) struct One;

impl Query for One {
    type Method = Get;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        request: &FederationStateQuery,
        watches: &mut WatchSet,
    ) -> Result<Found<FederationStateResponse>, Fault> {
        rights.demand(Access::OperatorRead)?;
        let (index, state) = at.record(&[&request.datacenter], watches);
        let reply = FederationStateResponse { state: state.map(Shared), query_meta: filtered(index, false) };
        Ok(Found { something: reply.state.is_some(), also: None, reply })
    }
}

/// Lists the states.
pub(super) struct All;

impl Query for All {
    type Method = List;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        _: &DcSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedFederationStates>, Fault> {
        rights.demand(Access::OperatorRead)?;
        let (index, states) = at.records(watches);
        let states = Some(states.into_iter().map(Shared).collect());
        let reply = IndexedFederationStates { states, query_meta: filtered(index, false) };
        Ok(Found { reply, something: true, also: None })
    }
}

/// Lists the mesh gateways that the caller may see, by datacenter. Datacenters without any are left out.
pub(super) struct Gateways;

impl Query for Gateways {
    type Method = ListMeshGateways;

    fn evaluate(
        &self,
        View { at, rights, .. }: View<'_>,
        _: &DcSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<DatacenterIndexedCheckServiceNodes>, Fault> {
        let (index, states) = at.records::<FederationState>(watches);
        let (mut by_datacenter, mut hidden) = (BTreeMap::new(), false);
        for state in states {
            let mut gateways = state.mesh_gateways.clone();
            hidden |= visible::check_service_nodes(rights, &mut gateways);
            if gateways.as_ref().is_some_and(|all| !all.is_empty()) {
                by_datacenter.insert(state.datacenter.clone(), gateways);
            }
        }
        let query_meta = filtered(index, hidden);
        let reply = DatacenterIndexedCheckServiceNodes { datacenter_nodes: Some(by_datacenter), query_meta };
        Ok(Found { reply, something: true, also: None })
    }
}
