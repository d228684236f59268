//! The outbound listener of a transparent proxy, to which the host redirects all connections of the application.
//!
//! Its filter chains match the address that the application has dialled: the virtual IP of an upstream, an instance that is dialled
//! directly, or a destination behind a terminating gateway. Every other connection goes to its original address without mTLS, unless
//! the `mesh` entry has `MeshDestinationsOnly`.
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv6Addr,
};

use proconsul_envoy::{
    cluster::{
        Cluster,
        cluster::{DiscoveryType, LbPolicy},
    },
    core::TrafficDirection,
    listener::{AdditionalAddress, FilterChain, FilterChainMatch, Listener},
    route::VirtualHost,
};
use proconsul_msgpack::GoStr;
use prost_types::Duration;

use crate::{
    needs::{Destination, Sidecar, UpstreamChain},
    translate::{
        Context, Messages, TranslateError,
        clusters::{cluster, without_panic_mode},
        endpoints::{Network, instances_assignment},
        listeners::{filter_chain, http_inspector, original_destination, tls_inspector},
        names::{
            ORIGINAL_DESTINATION_CLUSTER, OUTBOUND_LISTENER, destination_sni, service_sni, service_spiffe_id,
            service_stat_name,
        },
        proxying::Proxying,
        routes::{route_for_all, to_cluster, virtual_host},
        settings::{DEFAULT_CONNECT_TIMEOUT_MS, Protocol},
        values::{duration, host_range, milliseconds, socket_address, strings},
    },
};

/// Port of the outbound listener, unless `TransparentProxy.OutboundListenerPort` sets another.
const DEFAULT_OUTBOUND_PORT: i64 = 15001;

/// Adds the outbound listener, which starts with the upstreams' `filter_chains`, and the clusters that only this listener uses.
pub(super) fn add(
    context: &Context<'_>,
    needs: &Sidecar,
    filter_chains: Vec<FilterChain>,
    out: &mut Messages,
) -> Result<(), TranslateError> {
    let port = Some(context.snapshot.proxy.transparent_proxy.outbound_listener_port).filter(|port| *port != 0);
    let port = port.unwrap_or(DEFAULT_OUTBOUND_PORT);
    let mut listener = Listener {
        listener_filters: vec![original_destination()],
        filter_chains,
        ..context.listener(OUTBOUND_LISTENER, "127.0.0.1", port, TrafficDirection::Outbound)
    };
    // Redirected IPv6 connections arrive at ::1. Envoy rejects the whole listener on a host without IPv6, so the proxy has to show
    // that it has IPv6.
    if context.settings.bind_address.parse::<Ipv6Addr>().is_ok() {
        listener
            .additional_addresses
            .push(AdditionalAddress { address: socket_address("::1", port), ..Default::default() });
    }
    add_destinations(context, needs, &mut listener, out)?;
    for upstream in needs.upstreams.chains.values() {
        let add = |out: &mut Messages| add_direct_targets(context, upstream, &mut listener, out);
        out.add_part(&upstream.chain.service_name, &context.warnings, add)?;
    }
    if !context.mesh.is_some_and(|mesh| mesh.transparent_proxy.mesh_destinations_only) {
        let name = ORIGINAL_DESTINATION_CLUSTER;
        listener.default_filter_chain =
            Some(filter_chain(None, vec![context.tcp_proxy("upstream.", name, name)], None));
        out.clusters.push(original_address_cluster(name, milliseconds(DEFAULT_CONNECT_TIMEOUT_MS)));
    }
    // Envoy rejects a listener without filter chains.
    if !listener.filter_chains.is_empty() || listener.default_filter_chain.is_some() {
        out.listeners.push(listener);
    }
    Ok(())
}

/// Matches connections to these IP addresses; `None`: there is no valid address.
pub(super) fn matching_addresses(addresses: &mut dyn Iterator<Item = &GoStr>) -> Option<FilterChainMatch> {
    let distinct: BTreeSet<_> = addresses.filter_map(GoStr::to_str).collect();
    let prefix_ranges: Vec<_> = distinct.into_iter().filter_map(host_range).collect();
    (!prefix_ranges.is_empty()).then(|| FilterChainMatch { prefix_ranges, ..Default::default() })
}

/// A cluster that connects to the address that the application has dialled.
fn original_address_cluster(name: &str, connect_timeout: Duration) -> Cluster {
    Cluster {
        lb_policy: LbPolicy::ClusterProvided.into(),
        ..cluster(name, DiscoveryType::OriginalDst, connect_timeout)
    }
}

/// Adds the instances with `DialedDirectly`. A connection to such an instance gets mTLS, but no routing or load balancing.
fn add_direct_targets(
    context: &Context<'_>,
    upstream: &UpstreamChain,
    listener: &mut Listener,
    out: &mut Messages,
) -> Result<(), TranslateError> {
    let Context { datacenter, trust_domain, .. } = context;
    for (id, addresses) in &upstream.passthrough {
        // The chain's own service is not among its targets if the chain leads elsewhere.
        let target = upstream.chain.targets.as_ref().and_then(|targets| targets.get(id));
        let service = target.map_or(&upstream.chain.service_name, |target| &target.service).to_str_lossy();
        let sni = service_sni(&service, "", datacenter, trust_domain);
        context.reserve("its targets", context.listener_bytes() + context.cluster_bytes(sni.len(), &[]))?;
        let name = format!("passthrough~{sni}");
        // A filter chain without addresses would match every connection.
        let Some(matching) = matching_addresses(&mut addresses.iter()) else { continue };
        let filter = context.tcp_proxy("upstream.", &service_stat_name(&service, datacenter), &name);
        listener.filter_chains.push(filter_chain(Some(matching), vec![filter], None));
        let timeout = target.map(|target| target.connect_timeout).filter(|timeout| timeout.0 > 0);
        out.clusters.push(Cluster {
            transport_socket: Some(context.outbound_mtls(
                sni,
                &[service_spiffe_id(&service, datacenter, trust_domain)],
                None,
            )?),
            ..original_address_cluster(&name, timeout.map_or(milliseconds(DEFAULT_CONNECT_TIMEOUT_MS), duration))
        });
    }
    Ok(())
}

/// Adds the destinations outside the mesh, with a cluster for each address.
///
/// A TCP destination is matched by port and by IP address or SNI. The HTTP destinations on one port share a filter chain, whose route
/// configuration tells them apart by the `Host` header.
fn add_destinations(
    context: &Context<'_>,
    needs: &Sidecar,
    listener: &mut Listener,
    out: &mut Messages,
) -> Result<(), TranslateError> {
    let mut http_ports = BTreeMap::<i64, (Protocol, Vec<VirtualHost>)>::new();
    let mut matches_sni = false;
    for (id, destination) in &needs.destinations {
        let Some(config) = &destination.defaults.destination else { continue };
        let protocol = Protocol::named(&destination.defaults.protocol);
        let gateways = destination.gateways.as_ref().map(|gateways| gateways.as_slice()).unwrap_or_default();
        let addresses = strings(&config.addresses);
        let bytes =
            addresses.len().saturating_mul(context.listener_bytes() + context.cluster_bytes(id.name.len(), gateways));
        let reserve = |_: &mut Messages| context.reserve("its addresses times its gateways", bytes).map(|()| addresses);
        for address in out.add_part(id, &context.warnings, reserve)? {
            let add = |out: &mut Messages| {
                add_destination_cluster(context, &id.name.to_str_lossy(), &address, destination, out).map(Some)
            };
            let Some(name) = out.add_part(&address, &context.warnings, add)? else { continue };
            if protocol.is_http() {
                let host = virtual_host(&name, vec![address], vec![route_for_all(to_cluster(name.clone()))]);
                http_ports.entry(config.port).or_insert((protocol, Vec::new())).1.push(host);
                continue;
            }
            let mut matching = matching_port(config.port);
            match host_range(&address) {
                Some(range) => matching.prefix_ranges.push(range),
                None => matching.server_names.push(address),
            }
            matches_sni |= !matching.server_names.is_empty();
            listener.filter_chains.push(filter_chain(
                Some(matching),
                vec![context.tcp_proxy("upstream.", &name, &name)],
                None,
            ));
        }
    }
    listener.listener_filters.extend(matches_sni.then(tls_inspector));
    listener.listener_filters.extend((!http_ports.is_empty()).then(http_inspector));
    for (port, (protocol, hosts)) in http_ports {
        let name = &destination_sni("~http", &port.to_string(), &context.datacenter, &context.trust_domain);
        let proxying = Proxying {
            protocol,
            stat_prefix: "upstream.",
            name,
            route_name: name,
            is_traced: true,
            ..Default::default()
        };
        listener.filter_chains.push(filter_chain(
            Some(matching_port(port)),
            vec![context.proxy_filter(proxying)?],
            None,
        ));
        out.routes.push(context.route_configuration(name, hosts));
    }
    Ok(())
}

/// Matches connections to this port.
pub(super) fn matching_port(port: i64) -> FilterChainMatch {
    FilterChainMatch { destination_port: Some(port as u32), ..Default::default() }
}

/// Adds the cluster for one address of a destination, and returns its name. The terminating gateways find the address in the SNI.
fn add_destination_cluster(
    context: &Context<'_>,
    service: &str,
    address: &str,
    destination: &Destination,
    out: &mut Messages,
) -> Result<String, TranslateError> {
    let Context { datacenter, trust_domain, .. } = context;
    let name = destination_sni(service, address, datacenter, trust_domain);
    let spiffe_id = service_spiffe_id(service, datacenter, trust_domain);
    out.clusters.push(Cluster {
        alt_stat_name: name.clone(),
        common_lb_config: Some(without_panic_mode()),
        outlier_detection: Some(Default::default()),
        transport_socket: Some(context.outbound_mtls(name.clone(), &[spiffe_id], None)?),
        ..context.eds_cluster(&name, milliseconds(DEFAULT_CONNECT_TIMEOUT_MS))
    });
    let gateways = destination.gateways.as_ref();
    out.endpoints.extend(gateways.map(|gateways| instances_assignment(&name, gateways, Network::Wan, false)));
    Ok(name)
}
