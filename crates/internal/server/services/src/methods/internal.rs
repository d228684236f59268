//! Internal: methods that agents call for the UI, for operators and for the mesh.
//!
//! Source: `internal_endpoint.go`, `server_overview.go`; golden group `internal`.
mod dump; // nodes and services with their checks
mod event; // events for all agents
mod gateway; // services behind gateways, and gateways in front of services
mod keyring; // gossip encryption keys
mod overview; // health of the whole catalog in numbers
mod virtual_ips; // manually assigned virtual IPs

use std::sync::Arc;

use proconsul_structs::methods::internal::{
    AssignManualServiceVIPs, CatalogOverview, EventFire, GatewayServiceDump, KeyringOperation, NodeDump, NodeInfo,
    ServiceDump, ServiceGateways,
};

use crate::{
    blocking::query,
    call::{Methods, immediate, write},
    methods::gossip::Gossip,
};

pub(crate) fn register(methods: &mut Methods, gossip: Option<&Arc<dyn Gossip>>) {
    let context = &methods.context();
    methods.add::<NodeInfo>(query(context, dump::OneNode));
    methods.add::<NodeDump>(query(context, dump::EveryNode));
    methods.add::<ServiceDump>(query(context, dump::Services));
    methods.add::<GatewayServiceDump>(query(context, gateway::BehindGateway).arguments_first(gateway::check_named));
    methods.add::<ServiceGateways>(query(context, gateway::GatewaysOfService).arguments_first(gateway::check_named));
    methods.add::<AssignManualServiceVIPs>(write(virtual_ips::prepare, virtual_ips::finish));
    methods.add::<CatalogOverview>(immediate(overview::Overviews::default().answer()));
    methods.add::<EventFire>(immediate(event::fire(gossip.cloned())));
    methods.add::<KeyringOperation>(match gossip {
        Some(gossip) => keyring::in_pools(Arc::clone(gossip)),
        None => immediate(keyring::operate),
    });
}
