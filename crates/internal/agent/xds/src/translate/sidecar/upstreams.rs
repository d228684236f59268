//! A sidecar's upstreams. Each one has clusters, and either a separate listener or a filter chain in the outbound listener.
use std::collections::BTreeSet;

use proconsul_envoy::{
    cluster::{Cluster, cluster::DiscoveryType},
    listener::{Filter, FilterChain},
};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    health::CheckServiceNode,
    proxy::{MeshGatewayMode, Upstream},
    service::{PeeringServiceMeta, ServiceKind},
};

use super::transparent::matching_addresses;
use crate::{
    needs::{PeeredUpstream, Sidecar, UpstreamChain, UpstreamId, Upstreams, chain_id, is_explicit},
    translate::{
        Context, Messages, TranslateError,
        chains::{Chain, imported_assignment},
        clusters::{apply_upstream_settings, dns_cluster, dns_endpoints, without_panic_mode},
        endpoints::{Network, instances_assignment},
        hatches,
        listeners::{exact_balance, filter_chain},
        names::{imported_service_cluster, query_sni, service_spiffe_id},
        proxying::{Proxying, Routing},
        routes::any_host,
        settings::{DEFAULT_CONNECT_TIMEOUT_MS, Protocol, UpstreamSettings},
        values::{items, milliseconds, strings},
    },
};

/// Tagged address with the virtual IP that the servers have assigned to a service.
const MESH_VIRTUAL_IP: &str = "consul-virtual";
/// Tagged address with the cluster IP that Kubernetes has assigned to a service.
const PLATFORM_VIRTUAL_IP: &str = "virtual";

/// Adds the resources of all upstreams. Returns the filter chains of the upstreams without a listener of their own.
pub(super) fn add(
    context: &Context<'_>,
    needs: &Sidecar,
    out: &mut Messages,
) -> Result<Vec<FilterChain>, TranslateError> {
    let upstreams = &needs.upstreams;
    let assigned = upstreams.chains.values().flat_map(assigned_ips).collect();
    let mut redirected = Vec::new();
    let mut add_one = |id: &UpstreamId, add: &dyn Fn(&mut Builder<'_>, &Dialled<'_>) -> Result<(), TranslateError>| {
        let chains = out.add_part(id, &context.warnings, |out| {
            let mut builder = Builder { context, upstreams, assigned: &assigned, out, redirected: Vec::new() };
            let dialled = builder.dialled(id);
            let hatches = dialled.settings.cluster_json.len() + dialled.settings.listener_json.len();
            context.reserve("the upstreams", context.listener_bytes() + hatches)?;
            add(&mut builder, &dialled)?;
            Ok(Some(builder.redirected))
        });
        chains.map(|chains| redirected.extend(chains.unwrap_or_else(|| closed(upstreams, id, &assigned))))
    };
    for (id, chain) in upstreams.chains.iter().filter(|(id, _)| upstreams.is_dialled(id)) {
        add_one(id, &|builder, dialled| builder.add_service(dialled, chain))?;
    }
    for (id, peered) in upstreams.trusted_peered().filter(|(id, _)| upstreams.is_dialled(id)) {
        add_one(id, &|builder, dialled| builder.add_imported(dialled, peered))?;
    }
    for id in upstreams.config.keys().filter(|id| id.is_prepared_query) {
        let instances = needs.prepared_queries.get(id).map(|instances| instances.as_slice());
        add_one(id, &|builder, dialled| builder.add_query(dialled, instances))?;
    }
    Ok(redirected)
}

/// The filter chain that closes connections to an upstream that is left out. They would otherwise pass through without mTLS.
fn closed(upstreams: &Upstreams, id: &UpstreamId, assigned: &BTreeSet<&GoStr>) -> Vec<FilterChain> {
    let mut addresses = upstreams.chains.get(id).map(|upstream| service_ips(upstream, assigned)).unwrap_or_default();
    addresses.extend(upstreams.peered.get(id).into_iter().flat_map(|peered| virtual_ips(&id.name, &peered.instances)));
    let matching = matching_addresses(&mut addresses.into_iter());
    let is_redirected = !upstreams.config_of(id).is_some_and(is_explicit);
    if is_redirected && matching.is_some() { vec![filter_chain(matching, Vec::new(), None)] } else { Vec::new() }
}

/// All virtual IPs of a chain's service. Its own instances name them, wherever the chain leads.
fn service_ips<'a>(upstream: &'a UpstreamChain, assigned: &BTreeSet<&GoStr>) -> Vec<&'a GoStr> {
    let instances =
        upstream.endpoints.get(&chain_id(&upstream.chain)).map(|found| found.as_slice()).unwrap_or_default();
    let mut claimed = virtual_ips(&upstream.chain.service_name, instances);
    claimed.retain(|address| !assigned.contains(address));
    assigned_ips(upstream).chain(claimed).collect()
}

/// The virtual IPs that the servers have assigned to a chain's service.
fn assigned_ips(upstream: &UpstreamChain) -> impl Iterator<Item = &GoStr> {
    items(&upstream.chain.auto_virtual_ips).iter().chain(items(&upstream.chain.manual_virtual_ips))
}

struct Builder<'a> {
    context: &'a Context<'a>,
    upstreams: &'a Upstreams,
    /// The assigned virtual IPs of all upstreams. An instance cannot claim one for another service.
    assigned: &'a BTreeSet<&'a GoStr>,
    out: &'a mut Messages,
    redirected: Vec<FilterChain>,
}

/// One upstream with its settings.
struct Dialled<'a> {
    id: &'a UpstreamId,
    /// Name of its listener and its route configuration.
    name: String,
    /// Its entry in the registration, if that gives it a listener.
    explicit: Option<&'a Upstream>,
    settings: UpstreamSettings,
    gateway_mode: MeshGatewayMode,
}

impl<'a> Builder<'a> {
    fn dialled(&self, id: &'a UpstreamId) -> Dialled<'a> {
        let config = self.upstreams.config_of(id);
        Dialled {
            id,
            name: id.to_string(),
            explicit: config.filter(|upstream| is_explicit(upstream) || id.is_prepared_query),
            settings: config
                .map(|upstream| UpstreamSettings::read(&upstream.config, &self.context.warnings))
                .unwrap_or_default(),
            gateway_mode: config.map(|upstream| upstream.mesh_gateway.mode.clone()).unwrap_or_default(),
        }
    }

    /// Adds a service of this cluster.
    fn add_service(&mut self, dialled: &Dialled<'_>, upstream: &UpstreamChain) -> Result<(), TranslateError> {
        let Dialled { name, settings, .. } = dialled;
        let (context, compiled) = (self.context, &upstream.chain);
        let chain = Chain::new(context, upstream, self.upstreams);
        chain.add_clusters(settings, &dialled.gateway_mode, self.out)?;
        if !compiled.default && chain.protocol().is_http() {
            self.out.routes.push(context.route_configuration(name, vec![any_host(name, chain.routes()?)]));
        }
        if chain.allows_hatch("envoy_listener_json", &settings.listener_json) {
            return self.add_own_listener(dialled);
        }
        let routing = if compiled.default || compiled.protocol == "tcp" {
            let Some(cluster) = chain.only_cluster()? else { return Ok(()) };
            Routing::Cluster(cluster)
        } else {
            Routing::Discovered
        };
        let filter = context.proxy_filter(Proxying {
            protocol: settings.protocol.unwrap_or(chain.protocol()),
            stat_prefix: "upstream.",
            name: &chain.stat_name(),
            routing,
            route_name: name,
            is_traced: true,
            ..Default::default()
        })?;
        let addresses = service_ips(upstream, self.assigned);
        self.listen(dialled, filter, &mut addresses.into_iter());
        Ok(())
    }

    /// Adds a service that is imported from a peer. It has no discovery chain, and the peer decides its protocol.
    fn add_imported(&mut self, dialled: &Dialled<'_>, peered: &PeeredUpstream) -> Result<(), TranslateError> {
        let Dialled { id, settings, .. } = dialled;
        let context = self.context;
        let Some(bundle) = self.upstreams.peer_bundles.get(&id.peer) else { return Ok(()) };
        context.reserve("its instances", context.cluster_bytes(id.name.len(), &peered.instances))?;
        let no_meta = PeeringServiceMeta::default();
        let meta = self.upstreams.peer_meta(id).unwrap_or(&no_meta);
        let protocol = Protocol::named(&meta.protocol);
        let name = imported_service_cluster(&id.name.to_str_lossy(), &id.peer.to_str_lossy(), &bundle.trust_domain);
        let mut cluster = match hatches::parse("envoy_cluster_json", &settings.cluster_json)? {
            Some(own) => own,
            None => self.imported_cluster(&name, dialled, peered, protocol),
        };
        let sni = items(&meta.sni).first().map(GoStr::to_string).unwrap_or_default();
        cluster.transport_socket = Some(context.outbound_mtls(sni, &strings(&meta.spiffe_id), Some(bundle))?);
        self.out.clusters.push(cluster);
        self.out.endpoints.extend(imported_assignment(context, self.upstreams, &name, id, &dialled.gateway_mode));
        if !settings.listener_json.is_empty() {
            return self.add_own_listener(dialled);
        }
        let namespace =
            dialled.explicit.map_or("default".into(), |upstream| upstream.destination_namespace.to_str_lossy());
        let filter = context.proxy_filter(Proxying {
            protocol,
            stat_prefix: "upstream_peered.",
            name: &format!("{}.{namespace}.{}", id.name, id.peer),
            routing: Routing::Cluster(name),
            route_name: &dialled.name,
            // As in Consul, a peer's service with a separate listener is not traced.
            is_traced: dialled.explicit.is_none(),
            ..Default::default()
        })?;
        self.listen(dialled, filter, &mut virtual_ips(&id.name, &peered.instances).into_iter());
        Ok(())
    }

    fn imported_cluster(
        &self,
        name: &str,
        dialled: &Dialled<'_>,
        peered: &PeeredUpstream,
        protocol: Protocol,
    ) -> Cluster {
        let settings = &dialled.settings;
        let timeout = milliseconds(settings.connect_timeout_ms.unwrap_or(DEFAULT_CONNECT_TIMEOUT_MS));
        let mode = match &settings.mesh_gateway_mode {
            MeshGatewayMode::Inherited => &dialled.gateway_mode,
            mode => mode,
        };
        let mut cluster = if peered.uses_hostnames && *mode != MeshGatewayMode::Local {
            let discovery = DiscoveryType::LogicalDns;
            dns_cluster(name, discovery, timeout, dns_endpoints(&peered.instances, discovery, Network::Wan, false))
        } else {
            self.context.eds_cluster(name, timeout)
        };
        cluster.common_lb_config = Some(without_panic_mode());
        apply_upstream_settings(&mut cluster, settings, protocol);
        // The health that a peer exports ignores its routers and resolvers, so outlier detection may eject every instance.
        cluster.outlier_detection.get_or_insert_default().max_ejection_percent = Some(100);
        cluster
    }

    /// Adds a prepared query. `instances` is its result, if there is one yet.
    fn add_query(
        &mut self,
        dialled: &Dialled<'_>,
        instances: Option<&[CheckServiceNode]>,
    ) -> Result<(), TranslateError> {
        let Dialled { id, name, settings, .. } = dialled;
        let context = self.context;
        let datacenter =
            if id.datacenter.is_empty() { &context.snapshot.environment.datacenter } else { &id.datacenter };
        let sni = query_sni(&id.name.to_str_lossy(), &datacenter.to_str_lossy(), &context.trust_domain);
        context.reserve("its instances", context.cluster_bytes(sni.len(), instances.unwrap_or_default()))?;
        let protocol = settings.protocol.unwrap_or_default();
        let mut cluster = hatches::parse("envoy_cluster_json", &settings.cluster_json)?.unwrap_or_else(|| {
            let timeout = milliseconds(settings.connect_timeout_ms.unwrap_or(DEFAULT_CONNECT_TIMEOUT_MS));
            let mut cluster = context.eds_cluster(&sni, timeout);
            apply_upstream_settings(&mut cluster, settings, protocol);
            cluster
        });
        let spiffe_ids = identities(instances.unwrap_or_default(), &context.trust_domain);
        cluster.transport_socket = Some(context.outbound_mtls(sni.clone(), &spiffe_ids, None)?);
        self.out.clusters.push(cluster);
        let network = Network::SeenFrom(&context.datacenter);
        self.out.endpoints.extend(instances.map(|instances| instances_assignment(&sni, instances, network, false)));
        if !settings.listener_json.is_empty() {
            return self.add_own_listener(dialled);
        }
        let filter = context.proxy_filter(Proxying {
            protocol,
            stat_prefix: "upstream.",
            name,
            routing: Routing::Cluster(sni),
            route_name: name,
            is_traced: true,
            ..Default::default()
        })?;
        self.listen(dialled, filter, &mut std::iter::empty());
        Ok(())
    }

    fn add_own_listener(&mut self, dialled: &Dialled<'_>) -> Result<(), TranslateError> {
        let key = format!("envoy_listener_json of the upstream {}", dialled.name);
        self.out.listeners.extend(hatches::parse(&key, &dialled.settings.listener_json)?);
        Ok(())
    }

    /// Puts an upstream's filter in the upstream's own listener, or else in a filter chain for its virtual IPs.
    fn listen(&mut self, dialled: &Dialled<'_>, filter: Filter, virtual_ips: &mut dyn Iterator<Item = &GoStr>) {
        if let Some(upstream) = dialled.explicit {
            let mut listener = self.context.upstream_listener(&dialled.name, upstream);
            listener.connection_balance_config = exact_balance(dialled.settings.balances_outbound_exactly);
            listener.filter_chains = vec![filter_chain(None, vec![filter], None)];
            self.out.listeners.push(listener);
        } else if let Some(matching) = matching_addresses(virtual_ips) {
            self.redirected.push(filter_chain(Some(matching), vec![filter], None));
        }
    }
}

/// The virtual IPs of a service, from the tagged addresses of its instances. A terminating gateway has one for each linked service.
///
/// The instances' own addresses are not matched: a connection to one instance must not be balanced over all instances.
fn virtual_ips<'a>(service: &GoStr, instances: &'a [CheckServiceNode]) -> Vec<&'a GoStr> {
    let behind_gateway = format!("{MESH_VIRTUAL_IP}:{service}");
    let mut addresses = Vec::new();
    for instance in instances.iter().filter_map(|instance| instance.service.as_deref()) {
        let tags: &[&str] = match instance.kind {
            ServiceKind::TerminatingGateway => &[behind_gateway.as_str()],
            _ => &[MESH_VIRTUAL_IP, PLATFORM_VIRTUAL_IP],
        };
        let tagged = tags.iter().filter_map(|tag| instance.tagged_addresses.as_ref()?.get(tag.as_bytes()));
        addresses.extend(tagged.map(|tagged| &tagged.address));
    }
    addresses
}

/// The SPIFFE IDs of a query's instances. They are sorted, so that a shuffled result does not change the cluster.
fn identities(instances: &[CheckServiceNode], trust_domain: &str) -> Vec<String> {
    let identity = |instance: &CheckServiceNode| {
        let (node, service) = (instance.node.as_ref()?, instance.service.as_ref()?);
        let name = if service.connect.native { &service.service } else { &service.proxy.destination_service_name };
        Some(service_spiffe_id(&name.to_str_lossy(), &node.datacenter.to_str_lossy(), trust_domain))
    };
    instances.iter().filter_map(identity).collect::<BTreeSet<_>>().into_iter().collect()
}
