//! `builtin/aws/lambda`: a service is an AWS Lambda function, which its callers' sidecars or a terminating gateway invoke.
use proconsul_entries::extensions::Lambda;
use proconsul_envoy::{
    cluster::{
        Cluster,
        cluster::{DiscoveryType, DnsLookupFamily},
    },
    core::{Metadata, TransportSocket, transport_socket::ConfigType},
    hcm::http_connection_manager::StripPortMode,
    http_filters::aws_lambda::v3::{Config, config::InvocationMode},
    json,
    listener::FilterChainMatch,
    pack,
    route::route::Action,
    tls::UpstreamTlsContext,
};
use proconsul_structs::service::ServiceKind;

use super::{
    Faults, Scope, Upstream,
    filters::{edit_manager, insert_before_router},
    outcome,
    scope::listener_id,
};
use crate::translate::{Messages, clusters::single_host_cluster, names::OUTBOUND_LISTENER, proxying::http_filter};

/// Points the upstream's clusters at AWS, and makes its HTTP connection managers sign requests. A sidecar leaves that to the
/// terminating gateway if the service is behind one.
pub(super) fn apply(
    scope: &Scope<'_>,
    arguments: &Lambda,
    upstream: &Upstream<'_>,
    messages: &mut Messages,
) -> Result<(), Faults> {
    if scope.kind != upstream.last_hop {
        return Ok(());
    }
    let (arn, mut faults) = (arguments.arn.to_string(), Faults::new());
    for cluster in messages.clusters.iter_mut().filter(|cluster| scope.may_replace(upstream, &cluster.name)) {
        match region(&arn) {
            Ok(region) => *cluster = to_aws(cluster, region),
            Err(fault) => faults.push(format!("error patching cluster: arn: {fault}")),
        }
    }
    let is_gateway = scope.kind == ServiceKind::TerminatingGateway;
    // Envoy rejects the rewriting of the host together with the stripping of its port.
    let routes = messages.routes.iter_mut().filter(|routes| is_gateway && upstream.snis.contains(&routes.name));
    for route in routes.flat_map(|routes| &mut routes.virtual_hosts).flat_map(|host| &mut host.routes) {
        if let Some(Action::Route(action)) = &mut route.action {
            action.host_rewrite_specifier = None;
        }
    }
    let is_asynchronous = arguments.invocation_mode == "asynchronous";
    let mode = if is_asynchronous { InvocationMode::Asynchronous } else { InvocationMode::Synchronous };
    let payload_passthrough = arguments.payload_passthrough;
    let config = Config { arn, payload_passthrough, invocation_mode: mode.into(), ..Default::default() };
    let filter = http_filter("envoy.filters.http.aws_lambda", pack(&config));
    for listener in &mut messages.listeners {
        let id = listener_id(listener);
        let (is_own, is_transparent) = (!is_gateway && id == upstream.id, id == OUTBOUND_LISTENER);
        let by_sni = |it: &FilterChainMatch| it.server_names.iter().any(|name| upstream.snis.contains(name));
        let by_ip = |it: &FilterChainMatch| {
            it.prefix_ranges.iter().any(|range| Some(&range.address_prefix) == upstream.virtual_ip.as_ref())
        };
        for chain in &mut listener.filter_chains {
            let matching = chain.filter_chain_match.as_ref();
            if is_own || matching.is_some_and(|it| (is_gateway && by_sni(it)) || (is_transparent && by_ip(it))) {
                edit_manager(chain, |manager| {
                    insert_before_router(manager, &filter);
                    // The signature covers the host header, and AWS verifies it without a port.
                    manager.strip_port_mode = Some(StripPortMode::StripAnyHostPort(true));
                });
            }
        }
    }
    outcome(faults)
}

/// Returns the region in `arn:partition:service:region:account:resource`.
fn region(arn: &str) -> Result<&str, &'static str> {
    match arn.splitn(6, ':').collect::<Vec<_>>()[..] {
        ["arn", _, _, region, _, _] => Ok(region),
        ["arn", _, ..] => Err("not enough sections"),
        _ => Err("invalid prefix"),
    }
}

fn to_aws(cluster: &Cluster, region: &str) -> Cluster {
    let tls = pack(&UpstreamTlsContext { sni: "*.amazonaws.com".into(), ..Default::default() });
    let marker = json::to_struct(&[("egress_gateway".to_owned(), true.into())].into_iter().collect());
    let filter_metadata = [("com.amazonaws.lambda".to_owned(), marker)].into();
    Cluster {
        connect_timeout: cluster.connect_timeout,
        dns_lookup_family: DnsLookupFamily::V4Only.into(),
        metadata: Some(Metadata { filter_metadata, ..Default::default() }),
        transport_socket: Some(TransportSocket { name: "tls".into(), config_type: Some(ConfigType::TypedConfig(tls)) }),
        ..single_host_cluster(&cluster.name, DiscoveryType::LogicalDns, &format!("lambda.{region}.amazonaws.com"), 443)
    }
}
