//! Ingress gateways.
//!
//! A TCP listener forwards to its one service. An HTTP listener has a virtual host for each service, in a route configuration that is
//! named after the port. A service with a separate certificate also has a separate filter chain and route configuration, so that it
//! cannot be reached through the other certificates.
use std::collections::BTreeSet;

use proconsul_envoy::{
    cluster::{CircuitBreakers, Cluster, circuit_breakers::Thresholds},
    core::{
        ApiConfigSource, ApiVersion, ConfigSource, GrpcService, TransportSocket,
        api_config_source::ApiType,
        config_source::ConfigSourceSpecifier,
        grpc_service::{EnvoyGrpc, TargetSpecifier},
    },
    route::VirtualHost,
    tls::{CommonTlsContext, SdsSecretConfig, TlsParameters},
};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    config_entry::{
        GatewayTlsConfig, GatewayTlsSdsConfig, IngressListener, IngressService, IngressServiceConfig,
        PassiveHealthCheck, TlsVersion,
    },
    gateway::GatewayService,
};
use prost_types::Duration;

use super::{
    api_limits::merged_check,
    config::GatewaySettings,
    edge::{EdgePort, domains},
};
use crate::{
    needs::gateways::{IngressGateway, IngressPort},
    translate::{
        Context, Messages, TranslateError,
        clusters::outlier_detection,
        limits::expanded_bytes,
        listeners::{filter_chain, matching_sni},
        routes::{HeaderChanges, virtual_host},
        settings::Protocol,
        values::{items, strings},
    },
};

/// How long Envoy waits for a user's SDS server.
const SDS_TIMEOUT: Duration = Duration { seconds: 5, nanos: 0 };

pub(super) fn translate(
    context: &Context<'_>,
    settings: &GatewaySettings,
    needs: &IngressGateway,
    out: &mut Messages,
) -> Result<(), TranslateError> {
    let mut with_clusters = BTreeSet::new();
    for ingress in &needs.ports {
        let listener = &ingress.listener;
        let protocol = Protocol::named(&listener.protocol);
        let port = EdgePort { context, settings, upstreams: &needs.upstreams, port: listener.port, protocol };
        // A service has one set of clusters, so the first listener that names it decides their limits.
        for link in ingress.services.iter().filter(|link| with_clusters.insert(&link.service.name)) {
            let first = out.clusters.len();
            port.add_clusters(&link.service.name, out)?;
            for cluster in out.clusters.iter_mut().skip(first) {
                apply_limits(cluster, needs.entry.defaults.as_ref(), definition(listener, &link.service.name));
            }
        }
        let tls = merged_tls(&needs.entry.tls, listener.tls.as_ref());
        let socket = listener_socket(&port, needs, &tls)?;
        if protocol.is_http() {
            add_http_listener(&port, ingress, &tls, socket, out)?;
        } else if let Some(service) = ingress.services.first().map(|link| &link.service.name) {
            let Some((stat_name, cluster)) = port.tcp_target(service) else { continue };
            let chain = filter_chain(None, vec![context.tcp_proxy("upstream.", &stat_name, &cluster)], socket);
            port.add_listeners(&service.to_str_lossy(), &[chain], false, out);
        }
    }
    Ok(())
}

fn add_http_listener(
    port: &EdgePort<'_>,
    ingress: &IngressPort,
    tls: &GatewayTlsConfig,
    socket: Option<TransportSocket>,
    out: &mut Messages,
) -> Result<(), TranslateError> {
    let (context, listener) = (port.context, &ingress.listener);
    let own_route_name = |service: &IngressService| format!("{}_{}", port.port, service.name);
    let mut shared_hosts = Vec::new();
    for link in &ingress.services {
        let Some(service) = definition(listener, &link.service.name) else { continue };
        let host = out.add_part(&link.service.name, &context.warnings, |_| service_host(port, link, service))?;
        let Some(host) = host else { continue };
        match own_certificate(service) {
            Some(_) => out.routes.push(context.route_configuration(&own_route_name(service), vec![host])),
            None => shared_hosts.push(host),
        }
    }
    let mut chains = Vec::new();
    for service in items(&listener.services) {
        let Some(own) = own_certificate(service) else { continue };
        let name = own_route_name(service);
        let socket = port.socket(sds_context(&merged_sds(tls.sds.as_ref(), Some(own)), TlsParameters::default()));
        let filter = port.http_filter(&name, &name, false)?;
        chains.push(filter_chain(Some(matching_sni(strings(&service.hosts))), vec![filter], Some(socket)));
    }
    let inspects_tls = !chains.is_empty();
    if !shared_hosts.is_empty() {
        let name = port.port.to_string();
        out.routes.push(context.route_configuration(&name, shared_hosts));
        chains.push(filter_chain(None, vec![port.http_filter(&name, &name, false)?], socket));
    }
    if !chains.is_empty() {
        port.add_listeners(&listener.protocol.to_str_lossy(), &chains, inspects_tls, out);
    }
    Ok(())
}

/// The virtual host of a service; `None`: the gateway's token may not read its discovery chain.
fn service_host(
    port: &EdgePort<'_>,
    link: &GatewayService,
    service: &IngressService,
) -> Result<Option<VirtualHost>, TranslateError> {
    let Some(chain) = port.chain(&link.service.name) else { return Ok(None) };
    port.context.reserve("its hosts and headers", expanded_bytes(service) + port.context.listener_bytes())?;
    let name = link.service.name.to_str_lossy();
    let hosts = if items(&link.hosts).is_empty() { vec![format!("{name}.ingress.*")] } else { strings(&link.hosts) };
    let request = HeaderChanges::of(service.request_headers.as_ref());
    let response = HeaderChanges::of(service.response_headers.as_ref());
    Ok(Some(VirtualHost {
        request_headers_to_add: request.add,
        request_headers_to_remove: request.remove,
        response_headers_to_add: response.add,
        response_headers_to_remove: response.remove,
        ..virtual_host(&name, domains(hosts, port.port), chain.routes()?)
    }))
}

/// Returns the listener's entry for a service, or else its wildcard.
fn definition<'a>(listener: &'a IngressListener, service: &GoStr) -> Option<&'a IngressService> {
    let named = |name: &[u8]| items(&listener.services).iter().find(|entry| entry.name.as_bytes() == name);
    named(service).or_else(|| named(b"*"))
}

fn own_certificate(service: &IngressService) -> Option<&GatewayTlsSdsConfig> {
    service.tls.as_ref()?.sds.as_ref().filter(|sds| !sds.cert_resource.is_empty())
}

/// Returns the gateway's TLS settings with each one replaced that the listener sets. A listener cannot turn TLS off.
pub(super) fn merged_tls(gateway: &GatewayTlsConfig, listener: Option<&GatewayTlsConfig>) -> GatewayTlsConfig {
    let Some(listener) = listener else { return gateway.clone() };
    let version = |own: &TlsVersion, inherited: &TlsVersion| {
        if *own == TlsVersion::Unspecified { inherited.clone() } else { own.clone() }
    };
    let with_suites = if items(&listener.cipher_suites).is_empty() { gateway } else { listener };
    GatewayTlsConfig {
        enabled: gateway.enabled || listener.enabled,
        sds: Some(merged_sds(gateway.sds.as_ref(), listener.sds.as_ref())),
        tls_min_version: version(&listener.tls_min_version, &gateway.tls_min_version),
        tls_max_version: version(&listener.tls_max_version, &gateway.tls_max_version),
        cipher_suites: with_suites.cipher_suites.clone(),
        ..Default::default()
    }
}

pub(super) fn merged_sds(
    inherited: Option<&GatewayTlsSdsConfig>,
    own: Option<&GatewayTlsSdsConfig>,
) -> GatewayTlsSdsConfig {
    let first_set = |field: fn(&GatewayTlsSdsConfig) -> &GoStr| {
        own.into_iter().chain(inherited).map(field).find(|text| !text.is_empty()).cloned().unwrap_or_default()
    };
    GatewayTlsSdsConfig {
        cluster_name: first_set(|sds| &sds.cluster_name),
        cert_resource: first_set(|sds| &sds.cert_resource),
        ..Default::default()
    }
}

/// The transport socket for the services without a certificate of their own. SDS takes precedence over the gateway's leaf.
fn listener_socket(
    port: &EdgePort<'_>,
    needs: &IngressGateway,
    tls: &GatewayTlsConfig,
) -> Result<Option<TransportSocket>, TranslateError> {
    let parameters = port.tls_parameters(&tls.tls_min_version, &tls.tls_max_version, items(&tls.cipher_suites))?;
    let sds = tls.sds.clone().unwrap_or_default();
    let missing = |what| Err(TranslateError::new(format!("missing SDS {what} for listener on port {}", port.port)));
    match (sds.cluster_name.is_empty(), sds.cert_resource.is_empty()) {
        (true, true) => Ok(tls.enabled.then(|| port.leaf_socket(&needs.leaf, parameters))),
        (false, false) => Ok(Some(port.socket(sds_context(&sds, parameters)))),
        (true, false) => missing("cluster name"),
        (false, true) => missing("cert resource"),
    }
}

/// A context whose certificate Envoy fetches from a user's SDS server. The server's cluster is defined in Envoy's bootstrap.
pub(super) fn sds_context(sds: &GatewayTlsSdsConfig, parameters: TlsParameters) -> CommonTlsContext {
    let cluster = EnvoyGrpc { cluster_name: sds.cluster_name.to_string(), ..Default::default() };
    let service = GrpcService {
        target_specifier: Some(TargetSpecifier::EnvoyGrpc(cluster)),
        timeout: Some(SDS_TIMEOUT),
        ..Default::default()
    };
    let source = ApiConfigSource {
        api_type: ApiType::Grpc.into(),
        transport_api_version: ApiVersion::V3.into(),
        grpc_services: vec![service],
        ..Default::default()
    };
    let sds_config = Some(ConfigSource {
        config_source_specifier: Some(ConfigSourceSpecifier::ApiConfigSource(source)),
        resource_api_version: ApiVersion::V3.into(),
        ..Default::default()
    });
    CommonTlsContext {
        tls_params: Some(parameters),
        tls_certificate_sds_secret_configs: vec![SdsSecretConfig { name: sds.cert_resource.to_string(), sds_config }],
        ..Default::default()
    }
}

/// Applies the gateway's `Defaults`, with each value replaced that the service sets. Zero means "not set".
fn apply_limits(cluster: &mut Cluster, defaults: Option<&IngressServiceConfig>, service: Option<&IngressService>) {
    let (defaults, service) = (defaults.cloned().unwrap_or_default(), service.cloned().unwrap_or_default());
    let count = |own: u32, inherited: u32| [own, inherited].into_iter().find(|count| *count != 0);
    let thresholds = Thresholds {
        max_connections: count(service.max_connections, defaults.max_connections),
        max_pending_requests: count(service.max_pending_requests, defaults.max_pending_requests),
        max_requests: count(service.max_concurrent_requests, defaults.max_concurrent_requests),
        ..Default::default()
    };
    // An aggregate cluster has no circuit breakers; its members do.
    if cluster.circuit_breakers.is_some() && thresholds != Thresholds::default() {
        cluster.circuit_breakers = Some(CircuitBreakers { thresholds: vec![thresholds], ..Default::default() });
    }
    let (own, inherited) =
        (service.passive_health_check.unwrap_or_default(), defaults.passive_health_check.unwrap_or_default());
    let enforcing = |check: &PassiveHealthCheck| check.enforcing_consecutive_5xx.unwrap_or(0);
    cluster.outlier_detection = Some(outlier_detection(Some(&PassiveHealthCheck {
        enforcing_consecutive_5xx: count(enforcing(&own), enforcing(&inherited)),
        ..merged_check(&own, &inherited)
    })));
}
