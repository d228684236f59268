//! Internal: methods that agents call for the UI, for operators and for the mesh.
//!
//! Source: `internal_endpoint.go`, `server_overview.go`; golden group `internal`.
mod dump; // nodes and services with their checks
mod event; // events for all agents
mod gateway; // services behind gateways, and gateways in front of services
mod keyring; // gossip encryption keys
mod overview; // health of the whole catalog in numbers
mod virtual_ips; // manually assigned virtual addresses

pub use virtual_ips::MANUAL_VIRTUAL_IPS_MAX;

use std::{marker::PhantomData, sync::Arc};

use proconsul_netrpc::Registry;
use proconsul_structs::{
    Method,
    methods::internal::{
        AssignManualServiceVIPs, CatalogOverview, EventFire, GatewayServiceDump, KeyringOperation, NodeDump, NodeInfo,
        ServiceDump, ServiceGateways,
    },
};

use crate::{
    Context,
    arguments_first::arguments_first,
    at_once::{at_once, in_any_datacenter},
    blocking::query,
    gossip::Gossip,
    write::Write,
};

pub(crate) fn register(registry: &mut Registry, context: &Arc<Context>, gossip: Option<&Arc<dyn Gossip>>) {
    registry.insert(NodeInfo::INDEX, query(context, dump::OneNode));
    registry.insert(NodeDump::INDEX, query(context, dump::EveryNode));
    registry.insert(ServiceDump::INDEX, query(context, dump::Services));
    registry.insert(
        GatewayServiceDump::INDEX,
        arguments_first(gateway::check_named, query(context, gateway::BehindGateway)),
    );
    registry.insert(
        ServiceGateways::INDEX,
        arguments_first(gateway::check_named, query(context, gateway::GatewaysOfService)),
    );
    registry.insert(
        AssignManualServiceVIPs::INDEX,
        Write {
            context: Arc::clone(context),
            prepare: virtual_ips::prepare,
            finish: virtual_ips::finish,
            method: PhantomData::<fn(AssignManualServiceVIPs)>,
        },
    );
    registry.insert(
        CatalogOverview::INDEX,
        at_once::<CatalogOverview, _>(context, overview::Overviews::default().answer()),
    );
    registry.insert(EventFire::INDEX, at_once::<EventFire, _>(context, event::fire(gossip.cloned())));
    match gossip {
        Some(gossip) => registry.insert(KeyringOperation::INDEX, keyring::in_pools(context, Arc::clone(gossip))),
        None => registry
            .insert(KeyringOperation::INDEX, in_any_datacenter::<KeyringOperation, _>(context, keyring::operate)),
    };
}
