//! Prepares config entries for subscribers. The protobuf messages lack the fields that newer versions of Consul have
//! added.
//!
//! Dropping only such a field is unsafe, because a subscriber may configure a gateway from the message. Without
//! `Invert` a route would match the opposite requests, and without its TLS settings a listener would accept plaintext.
//! So the whole listener, rule or match that has such a field is removed.

use proconsul_msgpack::Rest;
use proconsul_structs::{
    __private::entry_fields::{GATEWAY_TLS, INVERT, LISTENER_SDS, SERVICE_TLS, speaks_http2},
    config_entry::{
        ApiGateway, ApiGatewayListener, ConfigEntry, GatewayTlsConfig, GatewayTlsSdsConfig, HttpMatch, HttpRoute,
        TcpRoute, TlsVersion,
    },
};

/// Returns the entry without the listeners, rules and matches whose meaning would change in the conversion to protobuf.
pub fn narrowed(entry: &ConfigEntry) -> ConfigEntry {
    match entry {
        ConfigEntry::ApiGateway(entry) => gateway(ApiGateway::clone(entry)).into(),
        ConfigEntry::HttpRoute(entry) => http_route(HttpRoute::clone(entry)).into(),
        ConfigEntry::TcpRoute(entry) => {
            let mut entry = TcpRoute::clone(entry);
            if let Some(services) = &mut entry.services {
                services.retain(|service| !has_certificate(&service.rest));
            }
            entry.into()
        }
        other => other.clone(),
    }
}

fn gateway(mut entry: ApiGateway) -> ApiGateway {
    let inherited = GATEWAY_TLS.get(&entry.rest).unwrap_or_default();
    if let Some(listeners) = &mut entry.listeners {
        listeners.retain(|listener| fits(listener, &inherited));
    }
    entry
}

fn fits(listener: &ApiGatewayListener, inherited: &GatewayTlsConfig) -> bool {
    let inherits_certificate = listener.tls.certificates.iter().flatten().next().is_none()
        && (inherited.enabled || inherited.sds.as_ref().is_some_and(names_certificate));
    let inherits_parameters = inherited.tls_min_version != TlsVersion::Unspecified
        || inherited.tls_max_version != TlsVersion::Unspecified
        || inherited.cipher_suites.iter().flatten().next().is_some();
    let has_sds = LISTENER_SDS.get(&listener.tls.rest).as_ref().is_some_and(names_certificate);
    !(speaks_http2(listener) || has_sds || inherits_certificate || inherits_parameters)
}

fn http_route(mut entry: HttpRoute) -> HttpRoute {
    let Some(rules) = &mut entry.rules else { return entry };
    if rules.iter().flat_map(|rule| rule.services.iter().flatten()).any(|service| has_certificate(&service.rest)) {
        rules.clear();
    }
    let is_inverted =
        |one: &HttpMatch| one.headers.iter().flatten().any(|header| INVERT.get(&header.rest) == Some(true));
    rules.retain_mut(|rule| {
        // A rule without matches applies to every request. So a rule that loses its last match must be removed too.
        let Some(matches) = rule.matches.as_mut().filter(|matches| !matches.is_empty()) else { return true };
        matches.retain(|one| !is_inverted(one));
        !matches.is_empty()
    });
    entry
}

fn has_certificate(service: &Rest) -> bool {
    SERVICE_TLS.get(service).and_then(|tls| tls.sds).as_ref().is_some_and(names_certificate)
}

fn names_certificate(sds: &GatewayTlsSdsConfig) -> bool {
    !sds.cert_resource.is_empty()
}
