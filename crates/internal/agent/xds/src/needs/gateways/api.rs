//! What an API gateway needs.
//!
//! The leader decides which routes and certificates belong to which listener, and writes that to the `bound-api-gateway` entry.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use proconsul_entries::guards;
use proconsul_msgpack::{GoStr, Rest};
use proconsul_structs::{
    __private::entry_fields::{GATEWAY_DEFAULTS, GATEWAY_TLS, SERVICE_LIMITS, SERVICE_TLS},
    List, Shared,
    config_entry::{
        self, ApiGatewayListener, BoundApiGatewayListener, ConditionStatus, ConfigEntry, ConfigEntryKind,
        FileSystemCertificate, GatewayTlsConfig, GatewayTlsSdsConfig, HttpRoute, InlineCertificate, ResourceReference,
        UpstreamLimits,
    },
    connect_ca::IssuedCert,
};

use super::add_upstream;
use crate::needs::{Environment, Reader, Upstreams};

/// What an API gateway needs. The default is a gateway without an `api-gateway` entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct ApiGateway {
    /// The listeners that have a route to a service and no conflict, in the entry's order.
    pub(crate) listeners: Vec<ApiListener>,
    /// The `file-system-certificate` entries of all listeners, by name.
    pub(crate) file_certificates: BTreeMap<GoStr, Shared<FileSystemCertificate>>,
    /// The TLS settings that the listeners inherit.
    pub(crate) tls: GatewayTlsConfig,
    /// The limits for all services.
    pub(crate) defaults: Option<UpstreamLimits>,
    /// The limits of single services, each from the first route that sets any.
    pub(crate) limits: BTreeMap<GoStr, UpstreamLimits>,
    /// The gateway's leaf. It has DNS names if the gateway enables TLS.
    pub(crate) leaf: Arc<IssuedCert>,
    /// The discovery chains of the listeners' services.
    pub(crate) upstreams: Upstreams,
    /// A guard that covers the whole gateway, and cannot be enforced.
    pub(crate) guard: Option<String>,
}

impl ApiGateway {
    /// Describes the guards of single listeners and rules, none of which can be enforced.
    pub(crate) fn partial_guards(&self) -> BTreeSet<String> {
        let of_listeners = self.listeners.iter().filter_map(|ApiListener { listener, .. }| {
            Some(format!("{} of the listener {:?}", guards::of_listener(listener)?, listener.name))
        });
        let of_rules = self.listeners.iter().flat_map(|bound| &bound.http_routes).flat_map(|route| {
            route.rules.iter().flatten().enumerate().filter_map(move |(position, rule)| {
                Some(format!("Rules[{position}].{} of the http-route {:?}", guards::of_rule(rule)?, route.name))
            })
        });
        of_listeners.chain(of_rules).collect()
    }
}

/// A listener of an API gateway.
#[derive(Clone, Debug, Default)]
pub(crate) struct ApiListener {
    pub(crate) listener: ApiGatewayListener,
    /// The listener's certificates. If it has any, at least one could be read.
    pub(crate) certificates: Vec<ListenerCertificate>,
    /// The HTTP routes, in the order in which they were bound.
    pub(crate) http_routes: Vec<Shared<HttpRoute>>,
    /// The services that the routes lead to. There is at least one.
    pub(crate) services: Vec<GoStr>,
    /// The certificate of the TCP route's service.
    pub(crate) tcp_certificate: Option<GatewayTlsSdsConfig>,
}

/// A certificate that a listener presents.
#[derive(Clone, Debug)]
pub(crate) enum ListenerCertificate {
    Inline(Shared<InlineCertificate>),
    /// The name of a `file-system-certificate` entry.
    File(GoStr),
}

pub(super) fn gather(reader: &mut Reader<'_>, name: &GoStr) -> Option<ApiGateway> {
    let entry = reader.entry(ConfigEntryKind::ApiGateway, name);
    let bound = reader.entry(ConfigEntryKind::BoundApiGateway, name);
    let (Some(ConfigEntry::ApiGateway(entry)), Some(ConfigEntry::BoundApiGateway(bound))) = (entry?, bound?) else {
        return Some(ApiGateway::default());
    };
    let tls = GATEWAY_TLS.get(&entry.rest).unwrap_or_default();
    let mut gateway = ApiGateway { tls, defaults: GATEWAY_DEFAULTS.get(&entry.rest), ..ApiGateway::default() };
    for listener in entry.listeners.iter().flatten() {
        let Some(bound) = bound.listeners.iter().flatten().find(|bound| bound.name == listener.name) else { continue };
        let mut found = ApiListener { listener: listener.clone(), ..ApiListener::default() };
        found.read_routes(reader, name, bound, &mut gateway.limits);
        for reference in bound.certificates.iter().flatten() {
            match reader.entry(reference.kind.clone(), &reference.name).flatten() {
                Some(ConfigEntry::InlineCertificate(inline)) => {
                    found.certificates.push(ListenerCertificate::Inline(inline))
                }
                Some(ConfigEntry::FileSystemCertificate(files)) => {
                    found.certificates.push(ListenerCertificate::File(reference.name.clone()));
                    gateway.file_certificates.insert(reference.name.clone(), files);
                }
                _ => {}
            }
        }
        let lacks_certificate = found.certificates.is_empty() && bound.certificates.iter().flatten().next().is_some();
        if found.services.is_empty() || lacks_certificate || is_conflicted(&entry, &listener.name) {
            continue;
        }
        for service in &found.services {
            add_upstream(&mut gateway.upstreams, reader, service);
        }
        gateway.listeners.push(found);
    }
    let leaf = reader.leaf(name, dns_names(&gateway, reader.environment()))?;
    Some(ApiGateway { leaf, guard: guards::of_gateway(&entry), ..gateway })
}

/// Returns the DNS names of the gateway's leaf: the names that DNS answers with the gateway, and the hosts of listeners and routes.
fn dns_names(gateway: &ApiGateway, environment: &Environment) -> Vec<String> {
    if !gateway.tls.enabled {
        return Vec::new();
    }
    let mut names = BTreeSet::new();
    // Clients do not accept a name with a final dot in a certificate.
    for domain in [&environment.dns_domain, &environment.dns_alt_domain].map(|domain| domain.trim_matches('.')) {
        if !domain.is_empty() {
            names.insert(format!("*.api-gateway.{domain}"));
            names.insert(format!("*.api-gateway.{}.{domain}", environment.datacenter));
        }
    }
    for bound in &gateway.listeners {
        let of_routes = bound.http_routes.iter().flat_map(|route| route.hostnames.iter().flatten());
        let hosts = of_routes.chain([&bound.listener.hostname]).filter_map(|host| host.to_str());
        names.extend(hosts.map(|host| host.trim_end_matches('.')).filter(|host| is_dns_name(host)).map(str::to_owned));
    }
    names.into_iter().collect()
}

/// Returns false for a host that no certificate can name. With it the gateway would get no leaf at all.
fn is_dns_name(host: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    host.strip_prefix("*.").unwrap_or(host).split('.').all(|label| !label.is_empty() && label.bytes().all(is_plain))
}

impl ApiListener {
    /// Reads the bound routes. A route that no longer names the listener is left out at once, before the leader has unbound it.
    fn read_routes(
        &mut self,
        reader: &mut Reader<'_>,
        gateway: &GoStr,
        bound: &BoundApiGatewayListener,
        limits: &mut BTreeMap<GoStr, UpstreamLimits>,
    ) {
        let mut add = |name: &GoStr, rest: &Rest| {
            if let Some(own) = SERVICE_LIMITS.get(rest) {
                limits.entry(name.clone()).or_insert(own);
            }
            name.clone()
        };
        let names_listener = |parents: &List<ResourceReference>| {
            parents.iter().flatten().any(|parent| {
                let is_gateway =
                    parent.kind == ConfigEntryKind::ApiGateway || parent.kind == ConfigEntryKind::default();
                is_gateway
                    && parent.name == *gateway
                    && (parent.section_name.is_empty() || parent.section_name == bound.name)
            })
        };
        for reference in bound.routes.iter().flatten() {
            match reader.entry(reference.kind.clone(), &reference.name).flatten() {
                Some(ConfigEntry::HttpRoute(route)) if names_listener(&route.parents) => {
                    let services = route.rules.iter().flatten().flat_map(|rule| rule.services.iter().flatten());
                    let known = self.services.len();
                    self.services.extend(services.map(|service| add(&service.name, &service.rest)));
                    // Without a guarded route, another route could get its requests.
                    if self.services.len() > known
                        || route.rules.iter().flatten().any(|rule| guards::of_rule(rule).is_some())
                    {
                        self.http_routes.push(route);
                    }
                }
                Some(ConfigEntry::TcpRoute(route)) if names_listener(&route.parents) => {
                    let Some(service) = route.services.iter().flatten().next() else { continue };
                    if self.services.is_empty() {
                        let sds = SERVICE_TLS.get(&service.rest).and_then(|tls| tls.sds);
                        self.tcp_certificate = sds.filter(|sds| !sds.cert_resource.is_empty());
                    }
                    self.services.push(add(&service.name, &service.rest));
                }
                _ => {}
            }
        }
    }
}

/// Returns true if the leader has found routes on the listener that exclude each other, such as two TCP routes.
fn is_conflicted(entry: &config_entry::ApiGateway, listener: &GoStr) -> bool {
    entry.status.conditions.iter().flatten().any(|condition| {
        let is_about_listener = condition.resource.as_ref().is_some_and(|about| {
            about.kind == ConfigEntryKind::ApiGateway && about.name == entry.name && about.section_name == *listener
        });
        is_about_listener && condition.condition == "Conflicted" && condition.status == ConditionStatus::True
    })
}
