//! Definitions of services and checks, as files and API requests give them, and their validation.
//!
//! The error texts are Consul's, because clients show and match them.

use std::{net::IpAddr, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_structs::{
    GoDuration, Token,
    check::{CRITICAL, CheckType, PASSING, WARNING},
    service::{NodeService, ServiceAddress, ServiceDefinition, ServiceKind, Weights},
    service_config::ServiceConfig,
};

use crate::RegistrationError::{self, Failed, Invalid};

mod sidecar; // derives a sidecar proxy from the definition of its service

pub(crate) use sidecar::{default_sidecar_checks, sidecar_id};

/// Wildcard addresses, which do not locate a service.
const WILDCARD_ADDRESSES: [&str; 3] = ["0.0.0.0", "::", "[::]"];
/// Highest weight, which is the highest that a DNS SRV record can carry.
const WEIGHT_MAX: i64 = 65535;

/// A check that is registered by itself, rather than inside the definition of a service.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct CheckDefinition {
    /// Its ID, name, notes and initial status, and how it is run. An empty ID stands for the name.
    pub check: CheckType,
    /// ID of the service that it checks. Empty: it checks the node.
    pub service_id: GoStr,
    /// The token with which it is written to the catalog.
    pub token: Token,
}

/// A validated service with its checks, ready to be registered.
#[derive(Clone, Debug)]
pub(crate) struct NewService {
    pub(crate) service: NodeService,
    pub(crate) checks: Vec<CheckType>,
    pub(crate) token: Token,
    /// Central settings of a proxy or gateway, once they are known.
    pub(crate) central: Option<Arc<ServiceConfig>>,
}

/// Validates what Consul validates before it resolves the token of an API request. A file's service may have a wildcard address.
pub(crate) fn validate_name_and_address(definition: &ServiceDefinition) -> Result<(), RegistrationError> {
    validate_name(definition)?;
    if WILDCARD_ADDRESSES.iter().any(|wildcard| definition.address == *wildcard) {
        return Err(Invalid("Invalid service address".into()));
    }
    Ok(())
}

fn validate_name(definition: &ServiceDefinition) -> Result<(), RegistrationError> {
    if definition.name.is_empty() { Err(Invalid("Missing service name".into())) } else { Ok(()) }
}

/// Validates a definition, and returns its service followed by its sidecar proxy, if it defines one.
pub(crate) fn new_services(definition: &ServiceDefinition) -> Result<Vec<NewService>, RegistrationError> {
    validate_name(definition)?;
    let mut service = node_service(definition)?;
    service.weights.map_or(Ok(()), validate_weights).map_err(|why| Invalid(format!("Invalid Weights: {why}")))?;
    validate_meta(&service).map_err(|why| Invalid(format!("Invalid Service Meta: {why}")))?;
    service.validate().map_err(|why| Invalid(format!("Validation failed: {why}")))?;
    let checks = checks_of(definition, "Invalid check")?;
    let nested = service.connect.sidecar_service.take();
    let parent = NewService { service, checks, token: definition.token.clone(), central: None };
    let sidecar = nested.map(|nested| sidecar::of(&parent, &nested)).transpose()?;
    Ok([parent].into_iter().chain(sidecar).collect())
}

fn node_service(definition: &ServiceDefinition) -> Result<NodeService, RegistrationError> {
    let definition = definition.clone();
    let mut proxy = definition.proxy.unwrap_or_default();
    for upstream in proxy.upstreams.iter_mut().flatten() {
        fill(&mut upstream.destination_type, &"service".into());
    }
    let mut service = NodeService {
        kind: definition.kind,
        id: if definition.id.is_empty() { definition.name.clone() } else { definition.id },
        service: definition.name,
        tags: definition.tags,
        address: definition.address,
        tagged_addresses: definition.tagged_addresses,
        meta: definition.meta,
        port: definition.port,
        socket_path: definition.socket_path,
        weights: definition.weights,
        enable_tag_override: definition.enable_tag_override,
        locality: definition.locality,
        proxy,
        connect: definition.connect.unwrap_or_default(),
        ..NodeService::default()
    };
    if let Some(ports) = definition.ports.filter(|ports| !ports.is_empty()) {
        service.set_ports(&ports).map_err(|why| Invalid(format!("Invalid Ports: {why}")))?;
    }
    Ok(service)
}

/// Sets a text that is empty.
pub(crate) fn fill(text: &mut GoStr, default: &GoStr) {
    if text.is_empty() {
        text.clone_from(default);
    }
}

fn validate_weights(weights: Weights) -> Result<(), &'static str> {
    first_fault([
        (weights.passing < 1, "Passing must be greater than 0"),
        (weights.warning < 0, "Warning must be greater or equal than 0"),
        (weights.passing.max(weights.warning) > WEIGHT_MAX, "DNS Weight must be between 0 and 65535"),
    ])
}

fn validate_meta(service: &NodeService) -> Result<(), String> {
    service.meta.as_ref().map_or(Ok(()), |meta| proconsul_state::validate_metadata(&service.kind, meta))
}

/// Returns `check` and `checks` of a definition as one list. An error starts with `context`.
fn checks_of(definition: &ServiceDefinition, context: &str) -> Result<Vec<CheckType>, RegistrationError> {
    let single = Some(&definition.check).filter(|check| **check != CheckType::default());
    let checks: Vec<_> = single.into_iter().chain(definition.checks.iter().flatten()).cloned().collect();
    checks.iter().try_for_each(validate_check).map_err(|why| Invalid(format!("{context}: {why}")))?;
    if !checks.iter().all(has_valid_status) {
        return Err(Invalid("Status for checks must 'passing', 'warning', 'critical'".into()));
    }
    Ok(checks)
}

/// True if the initial status is absent or one of the three that a check can have.
pub(crate) fn has_valid_status(check: &CheckType) -> bool {
    ["", PASSING, WARNING, CRITICAL].iter().any(|status| check.status == *status)
}

/// Checks that the fields of a check agree on how it is run.
pub(crate) fn validate_check(check: &CheckType) -> Result<(), &'static str> {
    let targets = [&check.http, &check.tcp, &check.udp, &check.grpc, &check.h2ping, &check.os_service];
    let is_periodic = is_script(check) || targets.iter().any(|target| !target.is_empty());
    let (has_interval, has_ttl) = (check.interval > GoDuration::ZERO, check.ttl > GoDuration::ZERO);
    first_fault([
        (has_interval && has_ttl, "Interval and TTL cannot both be specified"),
        (is_periodic && !has_interval, "Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks"),
        (is_periodic && is_alias(check), "Interval cannot be set for Alias checks"),
        (is_alias(check) && has_ttl, "TTL must be not be set for Alias checks"),
        (!is_periodic && !is_alias(check) && !has_ttl, "TTL must be > 0 for TTL checks"),
        (check.output_max_size < 0, "MaxOutputMaxSize must be positive"),
        (
            check.failures_before_warning > check.failures_before_critical,
            "FailuresBeforeWarning can't be higher than FailuresBeforeCritical",
        ),
    ])
}

fn first_fault<const N: usize>(rules: [(bool, &'static str); N]) -> Result<(), &'static str> {
    rules.into_iter().find(|(is_broken, _)| *is_broken).map_or(Ok(()), |(_, fault)| Err(fault))
}

/// True for a check that has a command, whether it runs on the node or in a container.
pub(crate) fn is_script(check: &CheckType) -> bool {
    check.script_args.as_ref().is_some_and(|args| !args.is_empty())
}

fn is_alias(check: &CheckType) -> bool {
    !check.alias_node.is_empty() || !check.alias_service.is_empty()
}

/// Returns the `Type` of a valid check.
pub(crate) fn check_kind(check: &CheckType) -> &'static str {
    let kinds = [
        ("grpc", !check.grpc.is_empty()),
        ("http", !check.http.is_empty()),
        ("ttl", check.ttl > GoDuration::ZERO),
        ("tcp", !check.tcp.is_empty()),
        ("udp", !check.udp.is_empty()),
        ("alias", is_alias(check)),
        ("docker", is_script(check) && !check.docker_container_id.is_empty()),
        ("script", is_script(check)),
        ("h2ping", !check.h2ping.is_empty()),
        ("os_service", !check.os_service.is_empty()),
    ];
    kinds.into_iter().find(|(_, applies)| *applies).map_or("", |(kind, _)| kind)
}

/// Fills in the default weights, and the tagged addresses of the service's address family. Call it once the port is known.
pub(crate) fn complete_service(service: &mut NodeService) -> Result<(), RegistrationError> {
    service.weights.get_or_insert(Weights { passing: 1, warning: 1 });
    let own = ServiceAddress { address: service.address.clone(), port: service.default_port() };
    let tagged = service.tagged_addresses.get_or_insert_default();
    // Consul does not validate `wan_ipv6`, so existing registrations may have a host name there.
    for (tag, family, is_validated) in [
        ("lan_ipv4", "ipv4", true),
        ("wan_ipv4", "ipv4", true),
        ("lan_ipv6", "ipv6", true),
        ("wan_ipv6", "ipv6", false),
    ] {
        match tagged.get(tag.as_bytes()) {
            Some(given) if is_validated && address_family(&given.address) != Some(family) => {
                return Err(Failed(format!("Service tagged address \"{tag}\" must be a valid {family} address")));
            }
            None if address_family(&own.address) == Some(family) => drop(tagged.insert(tag.into(), own.clone())),
            _ => {}
        }
    }
    Ok(())
}

/// Returns `ipv4` or `ipv6`; `None` for a host name.
fn address_family(address: &GoStr) -> Option<&'static str> {
    let address: IpAddr = address.to_str()?.parse().ok()?;
    Some(if address.to_canonical().is_ipv4() { "ipv4" } else { "ipv6" })
}

/// True for a proxy that stands for a service.
pub(crate) fn is_sidecar_proxy(service: &NodeService) -> bool {
    let proxy = &service.proxy;
    service.kind == ServiceKind::ConnectProxy
        && !(proxy.destination_service_id.is_empty() && proxy.destination_service_name.is_empty())
}
