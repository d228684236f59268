//! What an extension knows of its proxy: the upstreams, and which resources belong to them.
//!
//! Resources are told apart by their names. Only the public listener and the cluster of the local application are inbound. Everything
//! else is outbound, even the listener of an exposed path.
use std::collections::{BTreeMap, BTreeSet};

use proconsul_entries::extensions::Service;
use proconsul_envoy::listener::Listener;
use proconsul_msgpack::GoStr;
use proconsul_structs::{proxy::EnvoyExtension, service::ServiceKind};

use crate::{
    needs::{Kind, Snapshot, UpstreamChain, UpstreamId, chain_id},
    translate::{
        Context,
        names::{FAILOVER_PREFIX, LOCAL_APP_CLUSTER, PUBLIC_LISTENER, service_sni},
        settings::Protocol,
        values::items,
    },
};

/// Tagged address with the virtual IP that the servers have assigned to a service.
const VIRTUAL_IP: &[u8] = b"consul-virtual";

/// A proxy, as its extensions see it.
pub(super) struct Scope<'a> {
    pub(super) kind: ServiceKind,
    /// The protocol of the proxy's own service.
    pub(super) protocol: Protocol,
    /// `protocol` in the proxy's `Config`, as it is spelled there; empty if it is not set.
    pub(super) protocol_name: &'a str,
    pub(super) envoy_version: Option<[u32; 3]>,
    /// The name of the listener in `envoy_public_listener_json`, which is inbound whatever it is called.
    pub(super) custom_public_listener: Option<String>,
    pub(super) upstreams: Vec<Upstream<'a>>,
}

/// A sidecar's upstream with a discovery chain, or a service that is linked to a terminating gateway.
pub(super) struct Upstream<'a> {
    pub(super) service: &'a GoStr,
    /// The first part of the name of a sidecar's listener for the upstream, and the name of its route configuration.
    pub(super) id: String,
    /// The SNI that the service has in this datacenter.
    pub(super) primary_sni: String,
    /// The SNIs of the chain's targets, or of the service and its subsets. Clusters are named after them.
    pub(super) snis: BTreeSet<String>,
    /// The part of `snis` that belongs to other services, to which the chain redirects, splits or fails over.
    pub(super) foreign_snis: BTreeSet<String>,
    pub(super) virtual_ip: Option<String>,
    /// The kind of proxy from which traffic to the service leaves the mesh or reaches the service.
    pub(super) last_hop: ServiceKind,
    pub(super) extensions: &'a [EnvoyExtension],
}

/// The service whose extensions the proxy has.
pub(super) fn own_service(snapshot: &Snapshot) -> &GoStr {
    match snapshot.kind {
        Kind::Sidecar(_) => &snapshot.proxy.destination_service_name,
        _ => &snapshot.service,
    }
}

/// Returns true if an upstream or a linked service has any extension.
pub(super) fn has_upstream_extensions(snapshot: &Snapshot) -> bool {
    match &snapshot.kind {
        Kind::Sidecar(sidecar) => {
            sidecar.upstreams.chains.values().any(|it| !items(&it.chain.envoy_extensions).is_empty())
        }
        Kind::TerminatingGateway(gateway) => {
            gateway.services.iter().any(|it| !items(&it.config.envoy_extensions).is_empty())
        }
        _ => false,
    }
}

impl<'a> Scope<'a> {
    pub(super) fn new(context: &Context<'a>) -> Self {
        let snapshot = context.snapshot;
        let sni = |service: &GoStr, subset: &str| {
            service_sni(&service.to_str_lossy(), subset, &context.datacenter, &context.trust_domain)
        };
        let upstreams = match &snapshot.kind {
            Kind::Sidecar(sidecar) => {
                sidecar.upstreams.chains.iter().map(|(id, chain)| of_chain(id, chain, sni(&id.name, ""))).collect()
            }
            Kind::TerminatingGateway(gateway) => (gateway.services.iter())
                .map(|linked| {
                    let service = &linked.link.service.name;
                    let subsets = linked.local.iter().flat_map(|local| local.subsets.keys()).map(GoStr::to_string);
                    Upstream {
                        service,
                        id: service.to_string(),
                        primary_sni: sni(service, ""),
                        snis: subsets.chain([String::new()]).map(|subset| sni(service, &subset)).collect(),
                        foreign_snis: BTreeSet::new(),
                        virtual_ip: None,
                        last_hop: ServiceKind::TerminatingGateway,
                        extensions: items(&linked.config.envoy_extensions),
                    }
                })
                .collect(),
            _ => Vec::new(),
        };
        let custom = serde_json::from_str::<serde_json::Value>(&context.settings.public_listener_json).ok();
        let protocol = snapshot.proxy.config.iter().flatten().find(|(key, _)| **key == "protocol");
        Self {
            kind: snapshot.kind.service_kind(),
            protocol: context.settings.protocol,
            protocol_name: protocol.and_then(|(_, value)| value.as_str()).unwrap_or_default(),
            envoy_version: snapshot.envoy_version,
            custom_public_listener: custom.map(|listener| listener["name"].as_str().unwrap_or_default().to_owned()),
            upstreams,
        }
    }

    pub(super) fn is_inbound_listener(&self, listener: &Listener) -> bool {
        listener_id(listener) == PUBLIC_LISTENER || self.custom_public_listener.as_ref() == Some(&listener.name)
    }

    /// Returns the upstream for which a listener was made.
    pub(super) fn upstream_of_listener(&self, listener: &Listener) -> Option<&Upstream<'a>> {
        self.upstreams.iter().find(|upstream| upstream.id == listener_id(listener))
    }

    /// Returns the upstream for which a route configuration was made.
    pub(super) fn upstream_of_route(&self, name: &str) -> Option<&Upstream<'a>> {
        self.upstreams.iter().find(|upstream| upstream.id == name).or_else(|| self.upstream_of_cluster(name))
    }

    /// Returns the upstream whose chain leads to a cluster. If several do, the service that the cluster is named after comes first.
    pub(super) fn upstream_of_cluster(&self, name: &str) -> Option<&Upstream<'a>> {
        let using = || self.upstreams.iter().filter(|upstream| upstream.has_cluster(name));
        using().find(|upstream| upstream.primary_sni == name).or_else(|| using().next())
    }

    /// Returns true if an upstream's extension may replace a cluster. It may not if the cluster leads to another service that the proxy
    /// also reaches by another upstream, or one service could take over the traffic to any service that it redirects to.
    pub(super) fn may_replace(&self, upstream: &Upstream<'_>, cluster: &str) -> bool {
        let is_shared = || self.upstreams.iter().any(|it| it.service != upstream.service && it.snis.contains(cluster));
        upstream.has_cluster(cluster) && !(upstream.foreign_snis.contains(cluster) && is_shared())
    }

    /// Returns the cluster through which the proxy reaches a service; `None`: the service is not an upstream.
    pub(super) fn cluster_of(&self, service: &Service) -> Option<&str> {
        let upstream = self.upstreams.iter().find(|upstream| upstream.is(service))?;
        upstream.snis.get(&upstream.primary_sni).or(upstream.snis.first()).map(String::as_str)
    }
}

impl Upstream<'_> {
    /// Returns true if the arguments of an extension name this service.
    pub(super) fn is(&self, service: &Service) -> bool {
        let is_default = |name: &GoStr| name.is_empty() || *name == "default";
        *self.service == service.name && is_default(&service.namespace) && is_default(&service.partition)
    }

    /// Returns true for the cluster of a target, and for the clusters to which it fails over.
    pub(super) fn has_cluster(&self, name: &str) -> bool {
        let after_position = name.strip_prefix(FAILOVER_PREFIX).and_then(|rest| rest.split_once('~'));
        self.snis.contains(after_position.map_or(name, |(_, target)| target))
    }
}

pub(super) fn is_inbound_cluster(name: &str) -> bool {
    name == LOCAL_APP_CLUSTER
}

/// A listener's name without its address.
pub(super) fn listener_id(listener: &Listener) -> &str {
    listener.name.split_once(':').map_or(&listener.name, |(id, _)| id)
}

fn of_chain<'a>(id: &'a UpstreamId, upstream: &'a UpstreamChain, primary_sni: String) -> Upstream<'a> {
    let chain = &upstream.chain;
    let targets = chain.targets.iter().flat_map(BTreeMap::values).filter(|target| !target.sni.is_empty());
    // One instance stands for each target, and the chain's own service comes first.
    let instances = upstream.endpoints.get(&chain_id(chain)).into_iter().chain(upstream.endpoints.values());
    let samples: Vec<_> = instances.filter_map(|instances| instances.first()?.service.as_ref()).collect();
    let virtual_ip = samples.iter().find_map(|service| service.tagged_addresses.as_ref()?.get(VIRTUAL_IP));
    let last_hop = samples.iter().map(|service| &service.kind).find(|kind| **kind != ServiceKind::Typical);
    Upstream {
        service: &id.name,
        id: id.to_string(),
        primary_sni,
        snis: targets.clone().map(|target| target.sni.to_string()).collect(),
        foreign_snis: targets.filter(|it| it.service != id.name).map(|target| target.sni.to_string()).collect(),
        virtual_ip: virtual_ip.map(|tagged| tagged.address.to_string()),
        last_hop: last_hop.cloned().unwrap_or(ServiceKind::ConnectProxy),
        extensions: items(&chain.envoy_extensions),
    }
}
