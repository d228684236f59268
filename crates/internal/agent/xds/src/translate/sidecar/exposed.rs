//! Exposed paths: one listener without mTLS or intentions for each path, so that checks and scrapers outside the mesh reach it.
use std::{path::Path, sync::LazyLock};

use proconsul_envoy::{
    core::{CidrRange, TrafficDirection},
    listener::FilterChainMatch,
    route::route_match::PathSpecifier,
};
use proconsul_structs::proxy::ExposePath;

use super::inbound::{application_cluster, bind_host};
use crate::{
    needs::Sidecar,
    translate::{
        Context, Messages, TranslateError,
        clusters::use_http2,
        listeners::filter_chain,
        names::LOCAL_APP_CLUSTER,
        proxying::{Proxying, Routing},
        routes::{route_for_path, to_cluster},
        settings::Protocol,
        values::{host_range, items},
    },
};

/// Whether this host has IPv6. Envoy rejects an IPv6 range otherwise, and a sidecar with exposed checks runs on this host.
static HAS_IPV6: LazyLock<bool> =
    LazyLock::new(|| !cfg!(target_os = "linux") || Path::new("/proc/net/if_inet6").exists());

/// Adds the listeners of the exposed paths, and a cluster for each port other than the application's.
pub(super) fn add(context: &Context<'_>, needs: &Sidecar, out: &mut Messages) -> Result<(), TranslateError> {
    let proxy = &context.snapshot.proxy;
    for path in items(&proxy.expose.paths).iter().chain(&needs.exposed_checks) {
        let address_bytes =
            proxy.local_service_address.len() + proxy.local_service_socket_path.len() + bind_host(context).len();
        let bytes = context.listener_bytes() + context.cluster_bytes(address_bytes, &[]);
        if !context.warnings.ignoring(context.reserve("the exposed paths", bytes).map(|()| true)) {
            break;
        }
        let protocol = if path.protocol.is_empty() { Protocol::Http } else { Protocol::named(&path.protocol) };
        let mut cluster = LOCAL_APP_CLUSTER.to_owned();
        if path.local_path_port != proxy.local_service_port {
            cluster = format!("exposed_cluster_{}", path.local_path_port);
            // `envoy_local_cluster_json` replaces these clusters too, and the application's cluster is already there.
            if context.settings.local_cluster_json.is_empty() {
                let mut own = application_cluster(context, &cluster, path.local_path_port);
                if protocol.is_http2() {
                    use_http2(&mut own);
                }
                out.clusters.push(own);
            }
        }
        add_listener(context, path, protocol, cluster, out)?;
    }
    Ok(())
}

fn add_listener(
    context: &Context<'_>,
    path: &ExposePath,
    protocol: Protocol,
    cluster: String,
    out: &mut Messages,
) -> Result<(), TranslateError> {
    let label: String = path.path.iter().filter(|byte| byte.is_ascii_alphanumeric()).copied().map(char::from).collect();
    let name = format!("exposed_path_filter_{label}_{}", path.listener_port);
    let routing = if protocol.is_http() && !path.path.is_empty() {
        Routing::Route(Box::new(route_for_path(PathSpecifier::Path(path.path.to_string()), to_cluster(cluster))))
    } else {
        Routing::Cluster(cluster)
    };
    let filter =
        context.proxy_filter(Proxying { protocol, name: &name, route_name: &name, routing, ..Default::default() })?;
    let name = format!("exposed_path_{label}");
    let mut listener = context.listener(&name, bind_host(context), path.listener_port, TrafficDirection::Inbound);
    listener.filter_chains =
        vec![filter_chain(path.parsed_from_check.then(|| from_this_node(context)), vec![filter], None)];
    out.listeners.push(listener);
    Ok(())
}

/// Matches the connections that this node's checks make.
fn from_this_node(context: &Context<'_>) -> FilterChainMatch {
    let mut ranges = vec![CidrRange { address_prefix: "127.0.0.1".to_owned(), prefix_len: Some(8) }];
    ranges.extend(host_range(&context.snapshot.environment.advertise_address.to_string()));
    // Envoy rejects a listener with the same range twice, which an advertised `::1` would give.
    ranges.extend(host_range("::1").filter(|loopback| *HAS_IPV6 && ranges.last() != Some(loopback)));
    FilterChainMatch { source_prefix_ranges: ranges, ..Default::default() }
}
