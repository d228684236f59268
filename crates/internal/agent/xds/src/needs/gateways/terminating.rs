//! What a terminating gateway needs.
use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Shared,
    config_entry::{ConfigEntry, ConfigEntryKind},
    connect_ca::IssuedCert,
    gateway::{GatewayService, GatewayServiceKind},
    service_config::{ServiceConfig, ServiceConfigRequest},
};

use super::{LocalService, gateway_services};
use crate::needs::{InstanceQuery, Intentions, Reader, TrustBundles, queries::InboundRules};

/// What a terminating gateway needs.
#[derive(Clone, Debug, Default)]
pub(crate) struct TerminatingGateway {
    /// The linked services for which everything is known.
    ///
    /// A service without a leaf or without intentions must get no cluster. It could get no filter chain, and the listener's fallback
    /// chain forwards to whichever cluster a client names in its SNI, without mTLS or intentions.
    pub(crate) services: Vec<LinkedService>,
}

/// A service outside the mesh, for which the gateway accepts mesh connections.
#[derive(Clone, Debug)]
pub(crate) struct LinkedService {
    /// The service's name, and how the gateway originates TLS to it.
    pub(crate) link: Shared<GatewayService>,
    /// The service's instances in the catalog. `None`: it is a destination, whose addresses are in `config`.
    pub(crate) local: Option<LocalService>,
    /// The service's protocol and destination.
    pub(crate) config: Arc<ServiceConfig>,
    /// The leaf that the gateway presents for the service.
    pub(crate) leaf: Arc<IssuedCert>,
    /// The intentions towards the service.
    pub(crate) intentions: Intentions,
    /// A caller that matches no intention is allowed.
    pub(crate) default_allow: bool,
    /// The trust bundles of the peers to which the service is exported.
    pub(crate) bundles: TrustBundles,
}

pub(super) fn gather(reader: &mut Reader<'_>, name: &GoStr) -> Option<TerminatingGateway> {
    let linked = gateway_services(reader, name)?;
    let services = linked.services.iter().flatten().filter_map(|link| linked_service(reader, link));
    Some(TerminatingGateway { services: services.collect() })
}

fn linked_service(reader: &mut Reader<'_>, link: &Shared<GatewayService>) -> Option<LinkedService> {
    let name = &link.service.name;
    let config = reader.service_config(ServiceConfigRequest { name: name.clone(), ..Default::default() });
    let (leaf, inbound) = (reader.leaf(name, Vec::new()), reader.inbound_rules(name));
    let local = if link.service_kind == GatewayServiceKind::Destination {
        None
    } else {
        let resolver = match reader.entry(ConfigEntryKind::ServiceResolver, name)? {
            Some(ConfigEntry::ServiceResolver(resolver)) => Some(resolver),
            _ => None,
        };
        Some(LocalService::read(reader, &InstanceQuery::service(name), resolver)?)
    };
    let InboundRules { intentions, default_allow, bundles } = inbound?;
    Some(LinkedService { link: link.clone(), local, config: config?, leaf: leaf?, intentions, default_allow, bundles })
}
