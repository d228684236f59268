//! Gathers what a sidecar needs.
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use proconsul_entries::loose::{self, Mode};
use proconsul_msgpack::{GoStr, Value};
use proconsul_structs::{
    GoDuration,
    catalog::ServiceSpecificRequest,
    config_entry::{ConfigEntry, ConfigEntryKind},
    discovery_chain::DiscoveryChainRequest,
    health::CheckServiceNode,
    internal::PartitionSpecificRequest,
    methods::{internal, prepared_query},
    prepared_query::PreparedQueryExecuteRequest,
    proxy::{ConnectProxyConfig, Opaque, ProxyMode, Upstream},
    service::ServiceKind,
};

use super::{
    Destination, InstanceQuery, Instances, Reader, Registration, Sidecar, UpstreamId, Upstreams, best_address,
    chain_id,
    queries::{DEFAULT, InboundRules},
    reader::Visibility,
};

/// Pause between two executions of a prepared query.
const PREPARED_QUERY_INTERVAL: Duration = Duration::from_secs(30);

/// The service to which Envoy sends its metrics if the proxy has the key [`COLLECTOR_DIRECTORY`].
const COLLECTOR: GoStr = GoStr::from_static("consul-telemetry-collector");
const COLLECTOR_DIRECTORY: &str = "envoy_telemetry_collector_bind_socket_dir";

pub(super) fn gather(reader: &mut Reader<'_>, registration: &Registration) -> Option<Sidecar> {
    let (service, proxy) = (registration.identity(), &*registration.proxy);
    let leaf = reader.leaf(service, Vec::new());
    let inbound = reader.inbound_rules(service);
    let mut sidecar = Sidecar { exposed_checks: registration.exposed_checks.clone(), ..Sidecar::default() };

    let collector = collector(proxy, &registration.collector_id).map(qualified);
    let configured = collector.clone().into_iter().chain(proxy.upstreams.iter().flatten().cloned());
    sidecar.upstreams.config = configured.map(|upstream| (UpstreamId::of(&upstream), qualified(upstream))).collect();
    if proxy.mode == ProxyMode::Transparent {
        add_implicit(reader, proxy, &mut sidecar);
    }
    for (id, upstream) in sidecar.upstreams.config.clone() {
        let is_implicit = sidecar.upstreams.implicit.contains(&id);
        if id.name == "*" || (upstream.centrally_configured && !is_implicit) {
            continue;
        }
        if id.is_prepared_query {
            sidecar.prepared_queries.extend(execute(reader, &id).map(|instances| (id, instances)));
        } else if !id.peer.is_empty() {
            sidecar.upstreams.add_peered(reader, &id, true);
        } else if collector.as_ref() == Some(&upstream) {
            // The collector's protocol is not an override, which would give its cluster another name.
            sidecar.upstreams.add_chain(reader, &id, chain_request(&id, &Upstream::default()));
        } else if sidecar.upstreams.is_dialled(&id) {
            sidecar.upstreams.add_chain(reader, &id, chain_request(&id, &upstream));
        }
    }
    if proxy.mode == ProxyMode::Transparent {
        add_own_instances(reader, &mut sidecar.upstreams);
        add_passthrough(&mut sidecar.upstreams, &reader.environment().datacenter);
    }
    let InboundRules { intentions, default_allow, bundles } = inbound?;
    Some(Sidecar { leaf: leaf?, intentions, default_allow, inbound_bundles: bundles, ..sidecar })
}

/// Fills in the namespace and the partition of an upstream that is a service.
fn qualified(mut upstream: Upstream) -> Upstream {
    if !UpstreamId::of(&upstream).is_prepared_query {
        for name in [&mut upstream.destination_namespace, &mut upstream.destination_partition] {
            if name.is_empty() {
                *name = DEFAULT;
            }
        }
    }
    upstream
}

/// Reads a key of an opaque map as Consul's weak decoding does: in any case, and converted from another type if need be.
macro_rules! setting {
    ($config:expr, $key:expr) => {
        opaque_value($config, $key).and_then(|value| loose::decode(value, Mode::Weak).ok()).unwrap_or_default()
    };
}

fn opaque_value<'a>(config: &'a Opaque, key: &str) -> Option<&'a Value> {
    let (config, key) = (config.as_ref()?, key.as_bytes());
    config.get(key).or_else(|| config.iter().find(|(name, _)| name.eq_ignore_ascii_case(key)).map(|(_, value)| value))
}

fn chain_request(id: &UpstreamId, upstream: &Upstream) -> DiscoveryChainRequest {
    let timeout_ms: i64 = setting!(&upstream.config, "connect_timeout_ms");
    DiscoveryChainRequest {
        name: id.name.clone(),
        evaluate_in_datacenter: id.datacenter.clone(),
        override_mesh_gateway: upstream.mesh_gateway.clone(),
        override_protocol: setting!(&upstream.config, "protocol"),
        override_connect_timeout: GoDuration(timeout_ms.saturating_mul(1_000_000)),
        ..Default::default()
    }
}

/// Returns the directory of the socket on which the proxy listens for its own metrics; empty: it has no telemetry collector.
pub(super) fn collector_directory(config: &Opaque) -> GoStr {
    setting!(config, COLLECTOR_DIRECTORY)
}

/// Returns the upstream through which the proxy with this ID reaches the telemetry collector. The bootstrap has the same socket path.
fn collector(proxy: &ConnectProxyConfig, id: &GoStr) -> Option<Upstream> {
    let directory = Some(collector_directory(&proxy.config)).filter(|directory| !directory.is_empty())?;
    // The ID is hashed because the path of a unix socket has at most 108 bytes.
    let hash = URL_SAFE_NO_PAD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &[b"default_", &**id].concat()));
    Some(Upstream {
        destination_name: COLLECTOR,
        local_bind_socket_path: clean_path(&format!("{directory}/{hash}.sock")).into(),
        config: Some(BTreeMap::from([("protocol".into(), Value::Str("grpc".into()))])),
        ..Upstream::default()
    })
}

/// Removes empty elements, `.` and `..` from a path, without a look at the file system.
fn clean_path(path: &str) -> String {
    let is_absolute = path.starts_with('/');
    let mut kept = Vec::new();
    for element in path.split('/') {
        match (element, kept.last()) {
            ("" | ".", _) => {}
            ("..", Some(last)) if *last != ".." => drop(kept.pop()),
            ("..", _) if is_absolute => {}
            _ => kept.push(element),
        }
    }
    format!("{}{}", if is_absolute { "/" } else { "" }, kept.join("/"))
}

fn execute(reader: &mut Reader<'_>, id: &UpstreamId) -> Option<Instances> {
    let here = &reader.environment().datacenter;
    let request = PreparedQueryExecuteRequest {
        datacenter: if id.datacenter.is_empty() { here } else { &id.datacenter }.clone(),
        query_id_or_name: id.name.clone(),
        connect: true,
        ..Default::default()
    };
    // A query may fail over to another datacenter, so its result depends on the token.
    reader.poll_part::<prepared_query::Execute, _>(
        Visibility::Token,
        &id.name,
        request,
        PREPARED_QUERY_INTERVAL,
        |reply| {
            // The servers shuffle the result, which would make every execution a change.
            let mut instances = reply.nodes.unwrap_or_default();
            instances.sort_by_cached_key(|CheckServiceNode { node, service, .. }| {
                (node.as_ref().map(|node| node.node.clone()), service.as_ref().map(|service| service.id.clone()))
            });
            instances
        },
    )
}

/// Adds what a transparent proxy may dial without an upstream: the services and destinations that intentions allow, and all imports.
///
/// An implicit upstream that ends up with settings is left to the caller, like every other upstream in `config`.
fn add_implicit(reader: &mut Reader<'_>, proxy: &ConnectProxyConfig, sidecar: &mut Sidecar) {
    let (service, upstreams) = (&proxy.destination_service_name, &mut sidecar.upstreams);
    let request = ServiceSpecificRequest { service_name: service.clone(), ..Default::default() };

    let allowed = reader.get::<internal::IntentionUpstreams>(service, request.clone());
    for allowed in allowed.iter().flat_map(|reply| reply.services.iter().flatten()) {
        let id = UpstreamId::service(allowed.name.clone());
        upstreams.implicit.insert(id.clone());
        if let Some(config) = upstreams.config_of(&id).cloned() {
            upstreams.config.insert(id, config);
        } else {
            let plain = Upstream { mesh_gateway: proxy.mesh_gateway.clone(), ..Upstream::default() };
            upstreams.add_chain(reader, &id, chain_request(&id, &plain));
        }
    }

    let imported = reader.get::<internal::PeeredUpstreams>(b"", PartitionSpecificRequest::default());
    for imported in imported.iter().flat_map(|reply| reply.services.iter().flatten()) {
        let id = UpstreamId::peered(imported.service_name.name.clone(), imported.peer.clone());
        upstreams.add_peered(reader, &id, true);
        upstreams.implicit.insert(id);
    }

    let destinations = reader.get::<internal::IntentionUpstreamsDestination>(service, request);
    for destination in destinations.iter().flat_map(|reply| reply.services.iter().flatten()) {
        let name = &destination.name;
        let request = ServiceSpecificRequest {
            service_name: name.clone(),
            service_kind: ServiceKind::TerminatingGateway,
            ..Default::default()
        };
        let gateways = reader.query::<internal::ServiceGateways, _>(Visibility::Permissions, name, request, |reply| {
            reply.nodes.unwrap_or_default()
        });
        if let Some(Some(ConfigEntry::ServiceDefaults(defaults))) = reader.entry(ConfigEntryKind::ServiceDefaults, name)
        {
            sidecar.destinations.insert(UpstreamId::service(name.clone()), Destination { defaults, gateways });
        }
    }
}

/// Adds the instances of each chain's own service. A transparent proxy recognizes a service by the virtual IPs of these instances, also
/// if the chain redirects its traffic to another service.
fn add_own_instances(reader: &mut Reader<'_>, upstreams: &mut Upstreams) {
    for upstream in upstreams.chains.values_mut() {
        let (chain, id) = (&upstream.chain, chain_id(&upstream.chain));
        if !chain.targets.as_ref().is_some_and(|targets| targets.contains_key(&id)) {
            let query =
                InstanceQuery { datacenter: chain.datacenter.clone(), ..InstanceQuery::connect(&chain.service_name) };
            upstream.endpoints.extend(reader.instances(query).map(|instances| (id, instances)));
        }
    }
}

/// Finds the addresses of the instances that are dialled directly.
///
/// Envoy rejects a listener in which two filter chains match one address. An address of several instances, as when a new pod gets the
/// IP address of a pod that is still registered, belongs to the instance that was written last.
pub(super) fn add_passthrough(upstreams: &mut Upstreams, datacenter: &GoStr) {
    let mut owners = HashMap::<GoStr, (u64, UpstreamId, GoStr)>::new();
    for (id, upstream) in &upstreams.chains {
        for (target_id, instances) in &upstream.endpoints {
            let target = upstream.chain.targets.as_ref().and_then(|targets| targets.get(target_id));
            let are_all_direct = target.is_some_and(|target| target.transparent_proxy.dialed_directly);
            for instance in Arc::as_ref(instances) {
                let is_direct = instance.service.as_ref().is_some_and(|it| it.proxy.transparent_proxy.dialed_directly);
                if !are_all_direct && !is_direct {
                    continue;
                }
                let is_remote = instance
                    .node
                    .as_ref()
                    .is_some_and(|node| node.datacenter != *datacenter || !node.peer_name.is_empty());
                let address = best_address(instance, is_remote);
                if owners.get(&address.host).is_none_or(|(index, ..)| *index < address.index) {
                    owners.insert(address.host, (address.index, id.clone(), target_id.clone()));
                }
            }
        }
    }
    for (address, (_, id, target_id)) in owners {
        if let Some(upstream) = upstreams.chains.get_mut(&id) {
            upstream.passthrough.entry(target_id).or_default().insert(address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_cleaned_as_the_bootstrap_cleans_it() {
        let cases = [("/run//a/", "/run/a"), ("./a/../../b", "../b"), ("/../a/./b", "/a/b"), ("../../a", "../../a")];
        for (path, cleaned) in cases {
            assert_eq!(clean_path(path), cleaned);
        }
    }

    #[test]
    fn an_upstream_overrides_its_chain_with_weakly_typed_keys() {
        let config =
            [("Protocol".into(), Value::Str("http".into())), ("connect_timeout_ms".into(), Value::Str("250".into()))];
        let upstream = Upstream { config: Some(config.into()), ..Upstream::default() };
        let request = chain_request(&UpstreamId::service("db".into()), &upstream);
        assert_eq!(request.override_protocol, "http");
        assert_eq!(request.override_connect_timeout, Duration::from_millis(250).into());
    }
}
