//! `Internal.GatewayServiceDump` and `Internal.ServiceGateways`: services behind a gateway, and gateways in front of a service.
use proconsul_netrpc::Fault;
use proconsul_state::{HealthBuilder, InstanceSelector, Peer, Snapshot, WatchSet};
use proconsul_structs::{
    Shared,
    catalog::ServiceSpecificRequest,
    gateway::GatewayService,
    health::{CheckServiceNode, IndexedCheckServiceNodes},
    internal::{IndexedServiceDump, ServiceInfo},
    methods::internal::{GatewayServiceDump, ServiceGateways},
};
use proconsul_types::WireText;

use crate::{
    View,
    acl::{spellings, visible},
    blocking::{Found, Query},
    methods::catalog::{filtered, list},
};

/// Lists the instances behind a gateway with their checks. A service without instances gets a row too.
pub(super) struct BehindGateway;

impl Query for BehindGateway {
    type Method = GatewayServiceDump;

    fn evaluate(
        &self,
        view: View<'_>,
        request: &ServiceSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedServiceDump>, Fault> {
        vet(view, request)?;
        let peer = Peer::named(&request.peer_name);
        let (mut index, served) = view.at.gateway_services(&request.service_name, watches);
        let (mut dump, mut builder) = (Vec::new(), HealthBuilder::new(view.at));
        for by in served {
            index = index.max(instances(view.at, &mut builder, peer, by, &mut dump, watches));
        }
        let mut dump = list(dump);
        let hidden = visible::service_infos(view.rights, &mut dump);
        let reply = IndexedServiceDump { dump, query_meta: filtered(index, hidden) };
        Ok(Found { something: true, also: Some(view.at.passed_over_index(peer)), reply })
    }
}

/// Adds the instances that belong to one row, or the row alone if there are none. Returns their index.
fn instances(
    at: &Snapshot,
    builder: &mut HealthBuilder<'_>,
    peer: Peer<'_>,
    by: Shared<GatewayService>,
    dump: &mut Vec<Shared<ServiceInfo>>,
    watches: &mut WatchSet,
) -> u64 {
    let (index, found) = at.health_instances(peer, &by.service.name, InstanceSelector::ALL, watches);
    let alone = found.is_empty().then(CheckServiceNode::default);
    dump.extend(found.into_iter().map(|instance| builder.build(instance)).chain(alone).map(
        |CheckServiceNode { node, service, checks }| {
            Shared::from(ServiceInfo { node, service, checks, gateway_service: Some(by.clone()) })
        },
    ));
    index
}

/// Lists the gateways of one kind in front of a service, with their checks.
pub(super) struct GatewaysOfService;

impl Query for GatewaysOfService {
    type Method = ServiceGateways;

    fn evaluate(
        &self,
        view: View<'_>,
        request: &ServiceSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedCheckServiceNodes>, Fault> {
        vet(view, request)?;
        let (index, found) = view.at.service_gateways(&request.service_name, &request.service_kind, watches);
        let mut nodes = list(found);
        let hidden = visible::check_service_nodes(view.rights, &mut nodes);
        let reply = IndexedCheckServiceNodes { nodes, query_meta: filtered(index, hidden) };
        Ok(Found { something: true, also: Some(view.at.ingress_index()), reply })
    }
}

/// Checks that the request names a gateway or service, and that the caller may read it.
fn vet(View { at, rights, .. }: View<'_>, request: &ServiceSpecificRequest) -> Result<(), Fault> {
    check_named(request)?;
    spellings::demand_gateway(rights, at, &request.service_name)?;
    spellings::demand_stored_service(rights, at, b"", &request.service_name)
}

/// Checks that the request names a gateway or service.
pub(super) fn check_named(request: &ServiceSpecificRequest) -> Result<(), Fault> {
    if request.service_name.is_empty() {
        return Err(WireText::MUST_PROVIDE_GATEWAY_NAME.into());
    }
    Ok(())
}
