//! API gateways: their listeners, and the certificates that the listeners present.
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use proconsul_entries::guards;
use proconsul_envoy::{
    core::{ApiVersion, ConfigSource, config_source::ConfigSourceSpecifier},
    listener::{Filter, FilterChain},
    tls::{CommonTlsContext, SdsSecretConfig, Secret, secret},
};
use proconsul_msgpack::GoStr;
use proconsul_structs::{__private::entry_fields::speaks_http2, config_entry::GatewayTlsSdsConfig};
use x509_parser::{extensions::GeneralName, pem::parse_x509_pem};

use super::{
    api_headers::HeaderSettings,
    api_limits,
    api_tls::ListenerTls,
    config::GatewaySettings,
    edge::{EdgePort, STAT_PREFIX},
    http_routes::{denying, virtual_hosts},
    ingress::sds_context,
};
use crate::{
    needs::gateways::{ApiGateway, ApiListener, ListenerCertificate},
    translate::{
        Context, Messages, TranslateError,
        listeners::{filter_chain, matching_sni},
        routes::{any_host, route_for_all},
        settings::Protocol,
        tls::{certificate, join_pems},
        values::{file, inline, items},
    },
};

pub(super) fn translate(
    context: &Context<'_>,
    settings: &GatewaySettings,
    needs: &ApiGateway,
    out: &mut Messages,
) -> Result<(), TranslateError> {
    let over_http2 = needs.listeners.iter().filter(|bound| speaks_http2(&bound.listener));
    let over_http2: BTreeSet<_> = over_http2.flat_map(|bound| &bound.services).collect();
    let mut with_clusters = BTreeSet::new();
    let is_gateway_guarded = report_guards(context, needs);
    for bound in &needs.listeners {
        let is_guarded = is_gateway_guarded || guards::of_listener(&bound.listener).is_some();
        let protocol = Protocol::named(&GoStr::from(&bound.listener.protocol));
        let port = EdgePort { context, settings, upstreams: &needs.upstreams, port: bound.listener.port, protocol };
        for service in bound.services.iter().filter(|service| with_clusters.insert(*service)) {
            // A service has one set of clusters for all listeners. They speak HTTP/2 only if the service does.
            let own = port.chain(service).map(|chain| chain.protocol()).filter(|_| over_http2.contains(service));
            let first = out.clusters.len();
            EdgePort { protocol: own.unwrap_or(protocol), ..port }.add_clusters(service, out)?;
            let clusters = out.clusters.get_mut(first..).unwrap_or_default();
            api_limits::apply(clusters, needs.defaults.as_ref(), needs.limits.get(service));
        }
        let bound = &mut bound.clone();
        let tls = &ListenerTls::of(&needs.tls, bound, &context.warnings);
        let inspects_tls = !bound.certificates.is_empty() || tls.uses_sds();
        if protocol.is_http() {
            let route_name = port.port.to_string();
            let headers = HeaderSettings::read(context, &bound.listener);
            // A denial in the routes also holds for open connections, and while Envoy rejects the listener.
            let hosts = match is_guarded {
                true => vec![any_host(&route_name, vec![denying(route_for_all(Default::default()))])],
                false => virtual_hosts(&port, bound)?,
            };
            // Envoy waits for a listener's routes, so they are sent even if all of them were left out for their certificates.
            if !hosts.is_empty() || bound.http_routes.is_empty() {
                out.routes.push(headers.in_routes(context.route_configuration(&route_name, hosts)));
            }
            // Otherwise `/public/../admin` would pass the denial of a guarded `/admin`.
            let mut rules = bound.http_routes.iter().flat_map(|route| items(&route.rules));
            let normalizes = asks_for_normalization(context) || rules.any(|rule| guards::of_rule(rule).is_some());
            let filter = |certificate: Option<&str>| {
                let filter = port.http_filter(certificate.unwrap_or(&route_name), &route_name, normalizes)?;
                Ok(headers.in_filter(filter))
            };
            let name = bound.listener.protocol.to_string();
            port.add_listeners(&name, &filter_chains(&port, needs, bound, tls, &filter)?, inspects_tls, out);
        } else if let Some(service) = bound.services.first().filter(|_| !is_guarded) {
            let Some((stat_name, cluster)) = port.tcp_target(service) else { continue };
            let filter = |certificate: Option<&str>| {
                let (prefix, name) = certificate.map_or(("upstream.", stat_name.as_str()), |name| (STAT_PREFIX, name));
                Ok(context.tcp_proxy(prefix, name, &cluster))
            };
            port.add_listeners(
                &service.to_str_lossy(),
                &filter_chains(&port, needs, bound, tls, &filter)?,
                inspects_tls,
                out,
            );
        }
    }
    // Envoy watches a certificate's files for changes only if a secret names them.
    out.secrets.extend(needs.file_certificates.iter().map(|(name, files)| {
        let files = certificate(file(files.certificate.to_string()), file(files.private_key.to_string()));
        Secret { name: name.to_string(), r#type: Some(secret::Type::TlsCertificate(files)) }
    }));
    Ok(())
}

/// Reports the guards that cannot be enforced. Returns true if one of them covers the whole gateway.
fn report_guards(context: &Context<'_>, needs: &ApiGateway) -> bool {
    let mut extensions = items(&context.snapshot.proxy.envoy_extensions).iter();
    let extension = extensions.find(|it| guards::is_required_callout(it, "api-gateway")).map(|it| it.name.to_string());
    let of_gateway = needs.guard.clone().or(extension);
    if let Some(guard) = &of_gateway {
        context.warnings.add(format!("all traffic is denied, because the gateway cannot enforce {guard}: remove it"));
    }
    for guard in needs.partial_guards() {
        context
            .warnings
            .add(format!("what {guard} guards is denied, because the gateway cannot enforce it: remove it"));
    }
    of_gateway.is_some()
}

/// Returns true if the `mesh` entry has a `RequestNormalization`. Consul 1.21 never normalizes in an API gateway, so without that
/// setting the listener stays equal to Consul's. The sidecar behind it normalizes before it applies intentions.
fn asks_for_normalization(context: &Context<'_>) -> bool {
    let incoming = context.mesh.and_then(|mesh| mesh.http.as_ref()?.incoming.as_ref());
    incoming.is_some_and(|incoming| incoming.request_normalization.is_some())
}

/// Returns a listener's filter chains. `filter` builds the filter of a chain, from the name of the chain's certificate if it has one.
///
/// One certificate serves all connections. Several inline certificates are chosen by SNI. The certificates in files serve the other
/// connections, and Envoy chooses among them, since only it can read their names. Without files, the gateway's leaf serves those connections.
/// Without certificates, any TLS setting makes the listener present the leaf. A route's certificate takes precedence for its host names.
fn filter_chains(
    port: &EdgePort<'_>,
    needs: &ApiGateway,
    bound: &ApiListener,
    tls: &ListenerTls,
    filter: &dyn Fn(Option<&str>) -> Result<Filter, TranslateError>,
) -> Result<Vec<FilterChain>, TranslateError> {
    let merged = &tls.merged;
    let parameters =
        port.tls_parameters(&merged.tls_min_version, &merged.tls_max_version, items(&merged.cipher_suites))?;
    let leaf = || port.leaf_socket(&needs.leaf, parameters.clone());
    let sds_chain = |hosts: Option<Vec<String>>, sds: &GatewayTlsSdsConfig| -> Result<_, TranslateError> {
        let socket = port.socket(sds_context(sds, parameters.clone()));
        Ok(filter_chain(hosts.map(matching_sni), vec![filter(Some(&sds.cert_resource.to_str_lossy()))?], Some(socket)))
    };
    let mut by_certificate = BTreeMap::new();
    for (host, sds) in &tls.by_host {
        let (_, hosts) = by_certificate.entry((&sds.cluster_name, &sds.cert_resource)).or_insert((sds, Vec::new()));
        hosts.push(host.clone());
    }
    let mut chains: Vec<_> =
        by_certificate.into_values().map(|(sds, hosts)| sds_chain(Some(hosts), sds)).collect::<Result<_, _>>()?;
    if let Some(sds) = &tls.sds {
        chains.push(sds_chain(None, sds)?);
        return Ok(chains);
    } else if bound.certificates.is_empty() {
        chains.push(filter_chain(None, vec![filter(None)?], merged.enabled.then(leaf)));
        return Ok(chains);
    }
    let (mut entries, mut files) = (Vec::new(), Vec::new());
    for certificate in &bound.certificates {
        match certificate {
            ListenerCertificate::Inline(entry) if !entries.contains(&entry) => entries.push(entry),
            ListenerCertificate::File(name) if !files.contains(&name) => files.push(name),
            _ => {}
        }
    }
    let common = || CommonTlsContext { tls_params: Some(parameters.clone()), ..Default::default() };
    let are_several = entries.len() + files.len() > 1;
    let is_free = |host: &String| !tls.by_host.contains_key(host);
    let hosts = entries.iter().map(|entry| certificate_hosts(&entry.certificate).into_iter().filter(is_free).collect());
    for (entry, hosts) in entries.iter().zip(without_repeated(hosts.collect())) {
        if are_several && hosts.is_empty() {
            continue;
        }
        let (chain, key) = (join_pems([&entry.certificate]), join_pems([entry.private_key.reveal()]));
        let tls_certificates = vec![certificate(inline(chain), inline(key))];
        let socket = port.socket(CommonTlsContext { tls_certificates, ..common() });
        let matching = are_several.then(|| matching_sni(hosts));
        chains.push(filter_chain(matching, vec![filter(Some(&entry.name.to_str_lossy()))?], Some(socket)));
    }
    let of_files = || {
        let tls_certificate_sds_secret_configs = files.iter().map(|name| file_secret(name)).collect();
        port.socket(CommonTlsContext { tls_certificate_sds_secret_configs, ..common() })
    };
    let (name, socket) = match files[..] {
        [] if !are_several => return Ok(chains),
        [] => ("default".into(), leaf()),
        [only] => (only.to_str_lossy(), of_files()),
        _ => ("file-system-certificates".into(), of_files()),
    };
    chains.push(filter_chain(None, vec![filter(Some(&name))?], Some(socket)));
    Ok(chains)
}

/// Refers to the secret of a `file-system-certificate`.
fn file_secret(name: &GoStr) -> SdsSecretConfig {
    let sds_config = Some(ConfigSource {
        config_source_specifier: Some(ConfigSourceSpecifier::Ads(Default::default())),
        resource_api_version: ApiVersion::V3.into(),
        ..Default::default()
    });
    SdsSecretConfig { name: name.to_string(), sds_config }
}

/// Removes every host that several certificates have, because Envoy rejects two filter chains for one SNI.
pub(super) fn without_repeated(sets: Vec<BTreeSet<String>>) -> Vec<Vec<String>> {
    let mut counts = BTreeMap::<String, usize>::new();
    for host in sets.iter().flatten() {
        *counts.entry(host.clone()).or_default() += 1;
    }
    sets.into_iter().map(|hosts| hosts.into_iter().filter(|host| counts.get(host) == Some(&1)).collect()).collect()
}

/// Returns the common name, the DNS names and the IP addresses of the first certificate in a PEM text, in lower case.
fn certificate_hosts(pem: &[u8]) -> Vec<String> {
    let Ok((_, block)) = parse_x509_pem(pem) else { return Vec::new() };
    let Ok(leaf) = block.parse_x509() else { return Vec::new() };
    let common = leaf.subject().iter_common_name().last().and_then(|name| name.as_str().ok()).map(str::to_owned);
    let alternatives = leaf.subject_alternative_name().ok().flatten();
    let others = alternatives.iter().flat_map(|names| &names.value.general_names).filter_map(|name| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let address =
                <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            address.ok().map(|address| address.to_canonical().to_string())
        }
        _ => None,
    });
    common.into_iter().chain(others).map(|host| host.to_ascii_lowercase()).collect()
}
