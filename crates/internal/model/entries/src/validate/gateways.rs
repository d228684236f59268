//! `ingress-gateway` and `terminating-gateway`.
use std::collections::HashSet;

use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{
    GatewayTlsConfig, GatewayTlsSdsConfig, HttpHeaderModifiers, IngressGateway, IngressListener, IngressService,
    LinkedService, TerminatingGateway,
};

use super::{PROTOCOLS, meta, tls};
use crate::{
    refusal::{Verdict, count_set, is_one_of, items, quoted, require},
    syntax,
};

pub(super) fn terminating(entry: &TerminatingGateway) -> Verdict {
    meta(&entry.meta)?;
    let mut seen = HashSet::new();
    for LinkedService { name, ca_file, cert_file, key_file, .. } in items(&entry.services) {
        require!(!name.is_empty(), "Service name cannot be blank.");
        require!(seen.insert(name), "Service {} was specified more than once within a namespace", quoted(name));
        require!(
            count_set(&[cert_file, key_file]) == 0 || count_set(&[ca_file, cert_file, key_file]) == 3,
            "Service {} must have a CertFile, CAFile, and KeyFile specified for TLS origination",
            quoted(name)
        );
    }
    Ok(())
}

pub(super) fn ingress(entry: &IngressGateway) -> Verdict {
    meta(&entry.meta)?;
    gateway_tls(&entry.tls)?;
    let mut ports = HashSet::new();
    for one in items(&entry.listeners) {
        require!(ports.insert(one.port), "port {} declared on two listeners", one.port);
        listener(one)?;
        services(&entry.tls, one)?;
    }
    Ok(())
}

fn gateway_tls(config: &GatewayTlsConfig) -> Verdict {
    tls::check(&config.tls_min_version, &config.tls_max_version, &config.cipher_suites)
}

fn listener(IngressListener { port, protocol, tls, services, .. }: &IngressListener) -> Verdict {
    require!(
        is_one_of(protocol, &PROTOCOLS),
        "protocol must be 'tcp', 'http', 'http2', or 'grpc'. '{protocol}' is an unsupported protocol"
    );
    require!(!items(services).is_empty(), "No service declared for listener with port {port}");
    require!(
        protocol != "tcp" || items(services).len() == 1,
        "Multiple services per listener are only supported for L7 protocols, 'http', 'grpc' and 'http2' \
         (listener on port {port})"
    );
    tls.iter().try_for_each(gateway_tls)
}

fn services(gateway: &GatewayTlsConfig, listener: &IngressListener) -> Verdict {
    let place = format!("listener on port {}", listener.port);
    let (mut names, mut all_hosts) = (HashSet::new(), HashSet::new());
    for service in items(&listener.services) {
        let (name, hosts) = (&service.name, items(&service.hosts));
        if listener.protocol == "tcp" {
            without_http(service, &place)?;
        }
        require!(!name.is_empty(), "Service name cannot be blank ({place})");
        require!(name != "*" || hosts.is_empty(), "Associating hosts to a wildcard service is not supported ({place})");
        require!(names.insert(name), "Service {name} cannot be added multiple times ({place})");
        secret_discovery(gateway, listener, service, &place)?;
        for one in hosts {
            require!(all_hosts.insert(one), "Hosts must be unique within a specific listener ({place})");
            host(one, gateway.enabled)?;
        }
    }
    Ok(())
}

/// Refuses the settings that a TCP listener cannot apply.
fn without_http(service: &IngressService, place: &str) -> Verdict {
    let is_idle = |it: &HttpHeaderModifiers| {
        it.add.iter().chain(&it.set).flatten().next().is_none() && items(&it.remove).is_empty()
    };
    for (side, headers) in [("request", &service.request_headers), ("response", &service.response_headers)] {
        require!(
            headers.iter().all(is_idle),
            "{side} headers only valid for http, http2 and grpc protocols (service {} on {place})",
            quoted(&service.name)
        );
    }
    require!(service.name != "*", "Wildcard service name is only valid for protocol = 'http' ({place})");
    require!(
        items(&service.hosts).is_empty(),
        "Associating hosts to a service is not supported for the tcp protocol ({place})"
    );
    Ok(())
}

/// Parts of the settings of Envoy's secret discovery that one level has.
struct Sds {
    cluster: bool,
    certificate: bool,
}

impl Sds {
    fn of(config: Option<&GatewayTlsSdsConfig>) -> Self {
        Self {
            cluster: config.is_some_and(|it| !it.cluster_name.is_empty()),
            certificate: config.is_some_and(|it| !it.cert_resource.is_empty()),
        }
    }
}

/// Checks that every certificate has a cluster to come from, and every listener with a cluster has a certificate.
fn secret_discovery(
    gateway: &GatewayTlsConfig,
    listener: &IngressListener,
    service: &IngressService,
    place: &str,
) -> Verdict {
    const NO_CLUSTER: &str = "TLS.SDS.ClusterName is required if CertResource is set";
    const NO_CERTIFICATE: &str = "TLS.SDS.CertResource is required if ClusterName is set";
    let gateway = Sds::of(gateway.sds.as_ref());
    let listener = Sds::of(listener.tls.as_ref().and_then(|tls| tls.sds.as_ref()));
    let own = Sds::of(service.tls.as_ref().and_then(|tls| tls.sds.as_ref()));
    let inherits_cluster = gateway.cluster || listener.cluster;
    require!(gateway.cluster || !gateway.certificate, "{NO_CLUSTER}");
    if listener.certificate {
        require!(inherits_cluster, "{NO_CLUSTER} ({place})");
    } else {
        require!(gateway.certificate || !gateway.cluster, "{NO_CERTIFICATE} for gateway ({place})");
        require!(!listener.cluster, "{NO_CERTIFICATE} for listener ({place})");
    }
    if own.certificate {
        let place = format!("service {} on {place}", quoted(&service.name));
        require!(
            !items(&service.hosts).is_empty(),
            "A service specifying TLS.SDS.CertResource must have at least one item in Hosts ({place})"
        );
        require!(own.cluster || inherits_cluster, "{NO_CLUSTER} ({place})");
    }
    Ok(())
}

fn host(host: &GoStr, with_tls: bool) -> Verdict {
    if host == "*" {
        require!(
            !with_tls,
            "Host '*' is not allowed when TLS is enabled, all hosts must be valid DNS records to add as a DNSSAN"
        );
        return Ok(());
    }
    require!(syntax::is_domain_name(host), "Host {} must be a valid DNS hostname", quoted(host));
    require!(
        !syntax::has_inner_wildcard(host),
        "Host {} is not valid, a wildcard specifier is only allowed as the leftmost label",
        quoted(host)
    );
    Ok(())
}
