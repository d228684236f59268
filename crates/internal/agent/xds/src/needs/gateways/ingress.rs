//! What an ingress gateway needs.
use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Shared,
    config_entry::{self, ConfigEntry, ConfigEntryKind, IngressListener},
    connect_ca::IssuedCert,
    gateway::GatewayService,
};

use super::{add_upstream, gateway_services};
use crate::needs::{Environment, Reader, Upstreams};

/// What an ingress gateway needs. The default is a gateway without an `ingress-gateway` entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct IngressGateway {
    /// The gateway's entry.
    pub(crate) entry: Arc<config_entry::IngressGateway>,
    /// The listeners that have services, in the entry's order.
    pub(crate) ports: Vec<IngressPort>,
    /// The gateway's leaf. It has DNS names if a listener presents it.
    pub(crate) leaf: Arc<IssuedCert>,
    /// The discovery chains of the services.
    pub(crate) upstreams: Upstreams,
}

/// A listener of an ingress gateway.
#[derive(Clone, Debug, Default)]
pub(crate) struct IngressPort {
    pub(crate) listener: IngressListener,
    /// The listener's services that the token may read, with a wildcard expanded. There is at least one.
    pub(crate) services: Vec<Shared<GatewayService>>,
}

pub(super) fn gather(reader: &mut Reader<'_>, name: &GoStr) -> Option<IngressGateway> {
    let (entry, linked) = (reader.entry(ConfigEntryKind::IngressGateway, name), gateway_services(reader, name));
    let (entry, linked) = (entry?, linked?);
    let Some(ConfigEntry::IngressGateway(Shared(entry))) = entry else { return Some(IngressGateway::default()) };

    let mut upstreams = Upstreams::default();
    let mut ports = Vec::new();
    for listener in entry.listeners.iter().flatten() {
        let is_on_port =
            |link: &&Shared<GatewayService>| link.port == listener.port && link.protocol == listener.protocol;
        let services: Vec<_> = linked.services.iter().flatten().filter(is_on_port).cloned().collect();
        for link in &services {
            add_upstream(&mut upstreams, reader, &link.service.name);
        }
        if !services.is_empty() {
            ports.push(IngressPort { listener: listener.clone(), services });
        }
    }
    let leaf = reader.leaf(name, dns_names(&entry, &ports, reader.environment()))?;
    Some(IngressGateway { entry, ports, leaf, upstreams })
}

/// Returns the DNS names of the gateway's leaf. One leaf serves all listeners, so it has the hosts of all services as soon as any
/// listener enables TLS.
fn dns_names(entry: &config_entry::IngressGateway, ports: &[IngressPort], environment: &Environment) -> Vec<String> {
    let mut listener_tls = entry.listeners.iter().flatten().filter_map(|listener| listener.tls.as_ref());
    if ports.is_empty() || !(entry.tls.enabled || listener_tls.any(|tls| tls.enabled)) {
        return Vec::new();
    }
    let mut names = Vec::new();
    for domain in [&environment.dns_domain, &environment.dns_alt_domain] {
        if !domain.is_empty() {
            names.extend([format!("*.ingress.{domain}"), format!("*.ingress.{}.{domain}", environment.datacenter)]);
        }
    }
    let hosts = ports.iter().flat_map(|port| &port.services).flat_map(|link| link.hosts.iter().flatten());
    // A host may have a port, which is no part of a DNS name.
    let hosts = hosts.filter_map(|host| host.to_str()?.split(':').next()).filter(|host| !host.is_empty());
    names.extend(hosts.map(str::to_owned));
    names
}
