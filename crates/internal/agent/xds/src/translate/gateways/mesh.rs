//! Mesh gateways.
//!
//! A mesh gateway forwards TLS connections by their SNI without decrypting them. The one exception is an HTTP service that is exported
//! to peers: the gateway terminates TLS for it, because the peer does not know the service's routers and splitters.
//!
//! | SNI | forwarded to |
//! |---|---|
//! | a service or subset of this datacenter | its instances |
//! | a service of another datacenter | that datacenter's mesh gateways |
//! | a service that is exported to a peer | the targets of its discovery chain |
//! | a service that is imported from a peer | the peer's mesh gateways |
//! | a server, with WAN federation | that server, or the mesh gateways of its datacenter |
//! | the servers of a peering, with `PeerThroughMeshGateways` | any local server, or the addresses of the peer |
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use proconsul_envoy::{
    cluster::cluster::DiscoveryType, core::TrafficDirection, endpoint::LbEndpoint,
    hcm::http_connection_manager::ForwardClientCertDetails, listener::FilterChain,
};
use proconsul_msgpack::GoStr;
use proconsul_structs::{health::CheckServiceNode, proxy::MeshGatewayMode, service::ServiceAddress};

use super::{
    config::GatewaySettings,
    forwarding::{Forwarder, apply_resolver_timeout},
};
use crate::{
    needs::{
        Instances, best_address,
        gateways::{Export, MeshGateway},
        with_hostnames,
    },
    translate::{
        Context, Messages, TranslateError,
        chains::Chain,
        clusters::{apply_load_balancer, dns_cluster},
        endpoints::{Network, assignment, endpoint, instances_assignment},
        listeners::{filter_chain, matching_sni},
        names::{EXPORTED_PREFIX, datacenter_sni, exported_service_sni},
        proxying::{Proxying, Routing},
        routes::{any_host, is_hash_based},
        settings::UpstreamSettings,
        values::{items, socket_address},
    },
};

/// Start of the statistics of the filter chains for local and imported services.
const LOCAL_STAT_PREFIX: &str = "mesh_gateway_local.";

/// Connections with one SNI, or with SNIs of one suffix, that the gateway forwards to one cluster as they are.
struct Passthrough {
    server_name: String,
    cluster: String,
    stat_prefix: &'static str,
    /// The datacenter that follows the listener's name in statistics; `None`: the cluster's name takes the place of both.
    stat_datacenter: Option<String>,
}

struct Translator<'a> {
    context: &'a Context<'a>,
    forwarder: Forwarder<'a>,
    needs: &'a MeshGateway,
    passthroughs: Vec<Passthrough>,
    out: &'a mut Messages,
}

pub(super) fn translate(
    context: &Context<'_>,
    settings: &GatewaySettings,
    needs: &MeshGateway,
    out: &mut Messages,
) -> Result<(), TranslateError> {
    let forwarder = Forwarder { context, settings, limits: needs.limits.as_ref() };
    let mut translator = Translator { context, forwarder, needs, passthroughs: Vec::new(), out };
    translator.add_local_services()?;
    translator.add_datacenters();
    if needs.federates {
        translator.add_federated_servers();
    }
    if needs.carries_peerings {
        translator.add_peering_servers();
    }
    let mut export_chains = Vec::new();
    for (service, export) in &needs.exports {
        export_chains.extend(translator.out.add_part(service, &context.warnings, |out| {
            Translator { context, forwarder, needs, passthroughs: Vec::new(), out }
                .add_export(&service.to_str_lossy(), export)
        })?);
    }
    let taken = translator.out.clusters.iter().map(|cluster| cluster.name.clone()).collect();
    translator.add_imports(&taken);
    translator.add_dialled_peers(&taken);
    let named = translator.clusters_named_by_sni();
    for (position, bind) in settings.binds.iter().enumerate() {
        let mut chains = export_chains.clone();
        chains.extend(translator.passthroughs.iter().map(|passthrough| passthrough.filter_chain(context, &bind.name)));
        // Each cluster has a separate chain, because Envoy drains the connections of a chain whose names change.
        chains.extend(named.iter().map(|(sni, cluster)| {
            let proxy = context.tcp_proxy(LOCAL_STAT_PREFIX, &bind.name, cluster);
            filter_chain(Some(matching_sni(vec![sni.clone()])), vec![proxy], None)
        }));
        if !context.fits_bind(position, &chains) {
            break;
        }
        let listener = forwarder.listener(bind, TrafficDirection::Unspecified, chains, LOCAL_STAT_PREFIX);
        translator.out.listeners.push(listener);
    }
    Ok(())
}

impl Passthrough {
    fn filter_chain(&self, context: &Context<'_>, listener: &str) -> FilterChain {
        let name = self.stat_datacenter.as_ref().map_or_else(|| self.cluster.clone(), |dc| format!("{listener}.{dc}"));
        let proxy = context.tcp_proxy(self.stat_prefix, &name, &self.cluster);
        filter_chain(Some(matching_sni(vec![self.server_name.clone()])), vec![proxy], None)
    }
}

impl Translator<'_> {
    /// Returns the clusters that callers select by their name, by that name in lower case, as Envoy compares SNIs.
    fn clusters_named_by_sni(&self) -> BTreeMap<String, String> {
        let mut names: BTreeSet<_> = self.out.clusters.iter().map(|cluster| &cluster.name).collect();
        names.retain(|name| !name.starts_with(EXPORTED_PREFIX) && !name.contains('*'));
        // Of two spellings the one in lower case sorts last, and so stays.
        let mut named: BTreeMap<_, _> =
            names.into_iter().map(|name| (name.to_ascii_lowercase(), name.clone())).collect();
        for passthrough in &self.passthroughs {
            named.remove(&passthrough.server_name.to_ascii_lowercase());
        }
        named
    }

    fn add_local_services(&mut self) -> Result<(), TranslateError> {
        let network = Network::SeenFrom(&self.context.datacenter);
        for (name, service) in &self.needs.services {
            // A hash needs the request, which the gateway cannot decrypt.
            let balancer = service.resolver.as_ref().and_then(|resolver| resolver.load_balancer.as_ref());
            let balancer = balancer.filter(|balancer| !is_hash_based(balancer));
            let forwarder = self.forwarder;
            let name = name.to_str_lossy();
            self.out.add_part(&name, &self.context.warnings, |out| {
                forwarder
                    .context
                    .reserve("its subsets times their instances", forwarder.portions_bytes(&name, service))?;
                for portion in forwarder.portions(&name, service) {
                    let mut cluster = forwarder.eds_cluster(&portion.sni);
                    apply_resolver_timeout(&mut cluster, service);
                    apply_load_balancer(&mut cluster, balancer)?;
                    out.clusters.push(cluster);
                    out.endpoints.push(instances_assignment(
                        &portion.sni,
                        portion.instances,
                        network,
                        portion.only_passing,
                    ));
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    fn add_datacenters(&mut self) {
        for (datacenter, gateways) in &self.needs.datacenters {
            let datacenter = datacenter.to_string();
            if datacenter == self.context.datacenter {
                continue;
            }
            let services = datacenter_sni(&datacenter, &self.context.trust_domain);
            let servers = self.needs.federates.then(|| self.servers_sni(&datacenter));
            for cluster in std::iter::once(services).chain(servers) {
                self.add_remote_gateways(&cluster, gateways);
                self.passthroughs.push(Passthrough {
                    server_name: format!("*.{cluster}"),
                    cluster,
                    stat_prefix: "mesh_gateway_remote.",
                    stat_datacenter: Some(datacenter.clone()),
                });
            }
        }
    }

    /// An imported service's cluster has the SNI that the peer has given it.
    fn add_imports(&mut self, taken: &BTreeSet<String>) {
        for instances in &self.needs.imports {
            let meta = instances.first().and_then(|instance| instance.service.as_ref()?.connect.peer_meta.as_ref());
            let Some(sni) = meta.and_then(|meta| items(&meta.sni).first()).map(GoStr::to_string) else { continue };
            if self.is_free(taken, &sni) {
                self.add_remote_gateways(&sni, instances);
            }
        }
    }

    /// Returns true if a peer may give a cluster this name. With the name of a local service it would get that service's traffic, and
    /// with the name of a cluster in Envoy's bootstrap the gateway would forward to that cluster.
    fn is_free(&self, taken: &BTreeSet<String>, sni: &str) -> bool {
        let folded = sni.to_ascii_lowercase();
        let has_form = folded.ends_with(".consul") && (folded.contains(".external.") || folded.contains(".peering."));
        let is_free =
            has_form && !sni.contains('*') && !folded.ends_with(&self.context.trust_domain) && !taken.contains(sni);
        if !is_free {
            self.context
                .warnings
                .add(format!("a peer's SNI {sni:?} is ignored, because it could name another cluster"));
        }
        is_free
    }

    fn add_remote_gateways(&mut self, name: &str, gateways: &Instances) {
        let named = with_hostnames(gateways, b"");
        let cluster = if named.is_empty() {
            self.out.endpoints.push(instances_assignment(name, gateways, Network::Wan, false));
            self.forwarder.eds_cluster(name)
        } else {
            self.forwarder.dns_cluster(name, &named, Network::Wan, false)
        };
        self.out.clusters.push(self.forwarder.with_keepalive(cluster));
    }

    /// Adds a cluster for each local server, and one for all servers together, which serves a datacenter that does not know their names
    /// yet.
    fn add_federated_servers(&mut self) {
        let any_server = self.servers_sni(&self.context.datacenter);
        let mut all = Vec::new();
        for server in self.needs.servers.iter() {
            let Some(node) = &server.node else { continue };
            let name = format!("{}.{any_server}", node.node);
            let address = best_address(server, false);
            let endpoint = endpoint(socket_address(&address.host.to_str_lossy(), address.port));
            all.push(endpoint.clone());
            self.add_local_servers(name, vec![endpoint], "mesh_gateway_local_server.");
        }
        self.out.clusters.push(self.forwarder.eds_cluster(&any_server));
        self.out.endpoints.push(assignment(&any_server, all));
    }

    /// Adds the cluster through which peers dial this cluster. Only the leader accepts a peering stream, so read replicas are left out.
    fn add_peering_servers(&mut self) {
        let is_voter = |server: &&CheckServiceNode| server_meta(server, "read_replica") != Some("true");
        let voters: Vec<_> = self.needs.servers.iter().filter(is_voter).collect();
        if voters.is_empty() {
            return;
        }
        let mut endpoints = Vec::new();
        for server in voters {
            let host = best_address(server, false).host;
            match server_meta(server, "grpc_tls_port").and_then(|port| port.parse().ok()) {
                Some(port) => endpoints.push(endpoint(socket_address(&host.to_str_lossy(), port))),
                None => {
                    self.context.warnings.add(format!("peers cannot dial the server at {host}: set its ports.grpc_tls"))
                }
            }
        }
        let name = format!("server.{}.peering.{}", self.context.datacenter, self.context.trust_domain);
        self.add_local_servers(name, endpoints, "mesh_gateway_local_peering_server.");
    }

    fn add_local_servers(&mut self, name: String, endpoints: Vec<LbEndpoint>, stat_prefix: &'static str) {
        self.out.clusters.push(self.forwarder.eds_cluster(&name));
        if !endpoints.is_empty() {
            self.out.endpoints.push(assignment(&name, endpoints));
        }
        let stat_datacenter = Some(self.context.datacenter.clone());
        self.passthroughs.push(Passthrough { server_name: name.clone(), cluster: name, stat_prefix, stat_datacenter });
    }

    /// Adds the clusters through which the local servers dial peers. If a peer has host names, its IP addresses are left out.
    fn add_dialled_peers(&mut self, taken: &BTreeSet<String>) {
        let forwarder = Forwarder { limits: None, ..self.forwarder };
        for (name, addresses) in self.needs.peer_servers.iter() {
            if !self.is_free(taken, name) {
                continue;
            }
            let (ips, named): (Vec<_>, Vec<_>) =
                addresses.iter().partition(|at| at.address.to_str_lossy().parse::<IpAddr>().is_ok());
            let endpoints = |addresses: Vec<&ServiceAddress>| {
                addresses.iter().map(|at| endpoint(socket_address(&at.address.to_str_lossy(), at.port))).collect()
            };
            if named.is_empty() {
                self.out.clusters.push(forwarder.eds_cluster(name));
                self.out.endpoints.push(assignment(name, endpoints(ips)));
            } else {
                let cluster =
                    dns_cluster(name, DiscoveryType::StrictDns, forwarder.settings.connect_timeout, endpoints(named));
                self.out.clusters.push(forwarder.with_defaults(cluster));
            }
            self.passthroughs.push(Passthrough {
                server_name: name.clone(),
                cluster: name.clone(),
                stat_prefix: "mesh_gateway_remote_peering_servers.",
                stat_datacenter: None,
            });
        }
    }

    /// Adds the clusters and routes of an exported service, and returns its filter chain. `None`: the service cannot be served yet.
    fn add_export(&mut self, service: &str, export: &Export) -> Result<Option<FilterChain>, TranslateError> {
        let context = self.context;
        let chain = Chain::exported(context, &export.upstream);
        let protocol = chain.protocol();
        let (routing, tls) = if protocol.is_http() {
            let Some(leaf) = context.leaf else { return Ok(None) };
            let routes = chain.routes()?;
            self.out.routes.push(context.route_configuration(service, vec![any_host(service, routes)]));
            let bundles = self.needs.bundles.iter();
            let peers: Vec<_> = bundles
                .filter(|bundle| export.peers.iter().any(|peer| peer == bundle.peer_name.as_str()))
                .cloned()
                .collect();
            (Routing::Discovered, Some(context.inbound_mtls(leaf, context.settings.protocol, &peers)))
        } else {
            let Some(cluster) = context.warnings.ignoring(chain.only_cluster()) else { return Ok(None) };
            (Routing::Cluster(cluster), None)
        };
        chain.add_clusters(&UpstreamSettings::default(), &MeshGatewayMode::Inherited, self.out)?;
        let filter = context.proxy_filter(Proxying {
            protocol,
            stat_prefix: "mesh_gateway_local_peered.",
            name: &chain.stat_name(),
            routing,
            route_name: service,
            // The service's sidecar takes the caller's identity from this header, so a caller's own value must not survive.
            client_certificate: Some(ForwardClientCertDetails::SanitizeSet),
            ..Proxying::default()
        })?;
        let mut filters = vec![filter];
        context.limit_connection_age(&mut filters);
        let names =
            export.peers.iter().map(|peer| exported_service_sni(service, &peer.to_str_lossy(), &context.trust_domain));
        Ok(Some(filter_chain(Some(matching_sni(names.collect())), filters, tls)))
    }

    /// The SNI of any server of a datacenter. One server has its node name in front.
    fn servers_sni(&self, datacenter: &str) -> String {
        let domain = &self.context.snapshot.environment.dns_domain;
        format!("server.{datacenter}.{}", domain.strip_suffix('.').unwrap_or(domain))
    }
}

fn server_meta<'a>(server: &'a CheckServiceNode, key: &str) -> Option<&'a str> {
    server.service.as_ref()?.meta.as_ref()?.get(key.as_bytes())?.to_str()
}
