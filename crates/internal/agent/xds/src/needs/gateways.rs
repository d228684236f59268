//! Gathers the data that the four kinds of gateways need.
mod api; // listeners with their bound routes and certificates
mod ingress; // listeners with their services
mod mesh; // local services, other datacenters, peers and servers
mod terminating; // linked services with their leaves and intentions

use std::{collections::BTreeMap, sync::Arc};

pub(crate) use api::{ApiGateway, ApiListener, ListenerCertificate};
pub(crate) use ingress::{IngressGateway, IngressPort};
pub(crate) use mesh::{Export, MeshGateway};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Shared, catalog::ServiceSpecificRequest, config_entry::ServiceResolver, discovery_chain::DiscoveryChainRequest,
    gateway::IndexedGatewayServices, methods::catalog, service::ServiceKind,
};
pub(crate) use terminating::{LinkedService, TerminatingGateway};

use super::{InstanceQuery, Instances, Kind, Reader, Registration, UpstreamId, Upstreams};

/// Gathers what a gateway needs. `None`: something that the gateway cannot do without is missing, or the registration is no gateway.
pub(crate) fn gather(reader: &mut Reader<'_>, registration: &Registration) -> Option<Kind> {
    let name = &registration.service;
    Some(match registration.kind {
        ServiceKind::MeshGateway => Kind::MeshGateway(Arc::new(mesh::gather(reader, registration)?)),
        ServiceKind::IngressGateway => Kind::IngressGateway(Arc::new(ingress::gather(reader, name)?)),
        ServiceKind::TerminatingGateway => Kind::TerminatingGateway(Arc::new(terminating::gather(reader, name)?)),
        ServiceKind::ApiGateway => Kind::ApiGateway(Arc::new(api::gather(reader, name)?)),
        _ => return None,
    })
}

/// A service of this datacenter to which a mesh gateway or a terminating gateway forwards connections.
#[derive(Clone, Debug, Default)]
pub(crate) struct LocalService {
    /// All instances. There is at least one.
    pub(crate) instances: Instances,
    /// The service's `service-resolver` entry, if there is one.
    pub(crate) resolver: Option<Shared<ServiceResolver>>,
    /// The instances of each subset of the resolver. A subset whose filter fails has none, so that one service's faulty resolver does
    /// not stop the updates of a gateway that all services use.
    pub(crate) subsets: BTreeMap<GoStr, Instances>,
}

impl LocalService {
    /// Reads the instances that the query selects, and their subsets. `None`: there are no instances.
    fn read(reader: &mut Reader<'_>, query: &InstanceQuery, resolver: Option<Shared<ServiceResolver>>) -> Option<Self> {
        let instances = reader.instances(query.clone()).filter(|instances| !instances.is_empty())?;
        let mut subsets = BTreeMap::new();
        for (name, subset) in resolver.iter().flat_map(|resolver| resolver.subsets.iter().flatten()) {
            let members = reader.instances(InstanceQuery { filter: subset.filter.clone(), ..query.clone() });
            subsets.insert(name.clone(), members.unwrap_or_default());
        }
        Some(Self { instances, resolver, subsets })
    }
}

/// Reads the services that an ingress gateway or a terminating gateway is linked to, with wildcards expanded.
fn gateway_services(reader: &mut Reader<'_>, gateway: &GoStr) -> Option<Arc<IndexedGatewayServices>> {
    let request = ServiceSpecificRequest { service_name: gateway.clone(), ..Default::default() };
    reader.get::<catalog::GatewayServices>(gateway, request)
}

/// Adds a service of this datacenter to the upstreams of an ingress gateway or an API gateway.
fn add_upstream(upstreams: &mut Upstreams, reader: &mut Reader<'_>, service: &GoStr) {
    let request = DiscoveryChainRequest { name: service.clone(), ..Default::default() };
    upstreams.add_chain(reader, &UpstreamId::service(service.clone()), request);
}
