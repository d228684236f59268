//! Terminating gateways.
//!
//! The gateway stands in for the sidecars of services outside the mesh. For each SNI of such a service it has a filter chain, which
//! presents the service's leaf and enforces its intentions, and a cluster of the same name.
use std::net::IpAddr;

use proconsul_entries::guards::is_required_callout;
use proconsul_envoy::{
    cluster::cluster::DiscoveryType,
    core::{TrafficDirection, TransportSocket},
    listener::FilterChain,
    route::{RouteAction, route_action::HostRewriteSpecifier},
    tls::{CommonTlsContext, common_tls_context::ValidationContextType, subject_alt_name_matcher::SanType},
};
use proconsul_structs::gateway::GatewayService;

use super::{
    config::GatewaySettings,
    forwarding::{Forwarder, apply_resolver_timeout},
};
use crate::{
    needs::{
        gateways::{LinkedService, LocalService, TerminatingGateway},
        with_hostnames,
    },
    translate::{
        Context, Messages, TranslateError,
        clusters::{apply_load_balancer, dns_cluster, static_cluster, use_http2},
        endpoints::{Network, endpoint, instances_assignment},
        limits::{chain_bytes, route_bytes},
        listeners::{filter_chain, matching_sni},
        names::{destination_sni, exported_service_sni, service_stat_name},
        proxying::{Proxying, Routing},
        rbac::{Authorization, denying_filter},
        routes::{any_host, hash_policies, route_for_all, route_timeout, to_cluster},
        settings::{Protocol, ProxySettings},
        tls::{certificate, up_to_tls_1_3, upstream_socket, validation},
        validation::syntax::check_sni,
        values::{file, items, socket_address},
    },
};

/// A linked service, while its resources are built.
struct Linked<'a> {
    context: &'a Context<'a>,
    forwarder: Forwarder<'a>,
    service: &'a LinkedService,
    name: String,
    protocol: Protocol,
}

pub(super) fn translate(
    context: &Context<'_>,
    settings: &GatewaySettings,
    needs: &TerminatingGateway,
    out: &mut Messages,
) -> Result<(), TranslateError> {
    let forwarder = Forwarder { context, settings, limits: None };
    let mut chains = Vec::new();
    for service in &needs.services {
        let protocol = ProxySettings::read(&service.config.proxy_config, &context.warnings).protocol;
        let linked = Linked { context, forwarder, service, name: service.link.service.name.to_string(), protocol };
        chains.extend(out.add_part(&linked.name, &context.warnings, |out| linked.add(out))?);
    }
    for (_, bind) in settings.binds.iter().enumerate().take_while(|(position, _)| context.fits_bind(*position, &chains))
    {
        out.listeners.push(forwarder.listener(bind, TrafficDirection::Inbound, chains.clone(), "terminating_gateway."));
    }
    Ok(())
}

impl Linked<'_> {
    /// Adds the service's clusters and routes to `out`, which is empty, and returns its filter chains.
    fn add(&self, out: &mut Messages) -> Result<Vec<FilterChain>, TranslateError> {
        let Self { context, service, .. } = *self;
        check_sni(&service.link.sni.to_str_lossy())?;
        context.reserve("its subsets or addresses times its instances and intentions", self.estimated_bytes()?)?;
        let action = match &service.local {
            Some(local) => self.add_instances(local, out)?,
            None => self.add_destination(out),
        };
        let mut chains = Vec::new();
        for (position, cluster) in out.clusters.iter_mut().enumerate() {
            cluster.transport_socket = originated_tls(&service.link);
            let sni = &cluster.name;
            chains.push(self.filter_chain(sni, position == 0)?);
            if self.protocol.is_http() {
                let action =
                    RouteAction { cluster_specifier: to_cluster(sni.clone()).cluster_specifier, ..action.clone() };
                out.routes.push(context.route_configuration(sni, vec![any_host(sni, vec![route_for_all(action)])]));
            }
        }
        Ok(chains)
    }

    fn estimated_bytes(&self) -> Result<usize, TranslateError> {
        let link = &self.service.link;
        let files = link.ca_file.len() + link.cert_file.len() + link.key_file.len();
        let each = chain_bytes(&self.filter_chain(&self.name, true)?) + files;
        let Some(local) = &self.service.local else {
            let count = items(&self.service.config.destination.addresses).len();
            return Ok(count.saturating_mul(each + self.context.cluster_bytes(self.name.len(), &[])));
        };
        let hash_policy = hash_policies(local.resolver.as_ref().and_then(|resolver| resolver.load_balancer.as_ref()));
        let route = route_bytes(&RouteAction { hash_policy, ..Default::default() });
        Ok((local.subsets.len() + 1).saturating_mul(each + route) + self.forwarder.portions_bytes(&self.name, local))
    }

    /// Adds a cluster for the service and for each of its subsets, and returns what their route actions have in common.
    fn add_instances(&self, local: &LocalService, out: &mut Messages) -> Result<RouteAction, TranslateError> {
        let here = &self.context.datacenter;
        let network = Network::SeenFrom(here);
        let balancer = local.resolver.as_ref().and_then(|resolver| resolver.load_balancer.as_ref());
        let all_named = with_hostnames(&local.instances, here.as_bytes());
        for (position, portion) in self.forwarder.portions(&self.name, local).into_iter().enumerate() {
            // As in Consul, the default subset narrows the service's own cluster only if that uses EDS.
            let (named, only_passing) = match position {
                0 => (all_named.clone(), false),
                _ => (with_hostnames(portion.instances, here.as_bytes()), portion.only_passing),
            };
            if all_named.is_empty() {
                out.endpoints.push(instances_assignment(
                    &portion.sni,
                    portion.instances,
                    network,
                    portion.only_passing,
                ));
            }
            let mut cluster = self.forwarder.with_keepalive(if named.is_empty() {
                self.forwarder.eds_cluster(&portion.sni)
            } else {
                self.forwarder.dns_cluster(&portion.sni, &named, network, only_passing)
            });
            apply_resolver_timeout(&mut cluster, local);
            apply_load_balancer(&mut cluster, balancer)?;
            if self.protocol.is_http2() {
                use_http2(&mut cluster);
            }
            out.clusters.push(cluster);
        }
        Ok(RouteAction {
            hash_policy: hash_policies(balancer),
            host_rewrite_specifier: self
                .service
                .link
                .auto_host_rewrite
                .then_some(HostRewriteSpecifier::AutoHostRewrite(true)),
            timeout: local.resolver.as_ref().and_then(|resolver| route_timeout(resolver.request_timeout)),
            ..Default::default()
        })
    }

    /// Adds a cluster for each address of a destination, and returns what their route actions have in common.
    fn add_destination(&self, out: &mut Messages) -> RouteAction {
        let destination = &self.service.config.destination;
        let timeout = self.forwarder.settings.connect_timeout;
        for address in items(&destination.addresses) {
            let address = address.to_str_lossy();
            let name = destination_sni(&self.name, &address, &self.context.datacenter, &self.context.trust_domain);
            let endpoints = vec![endpoint(socket_address(&address, destination.port))];
            let cluster = match address.parse::<IpAddr>() {
                Ok(_) => static_cluster(&name, timeout, endpoints),
                Err(_) => dns_cluster(&name, DiscoveryType::LogicalDns, timeout, endpoints),
            };
            out.clusters.push(self.forwarder.with_defaults(cluster));
        }
        RouteAction::default()
    }

    /// The filter chain that leads to the cluster `sni`.
    ///
    /// The TCP connections of peers arrive with their own certificate and SNI, because mesh gateways terminate only HTTP. Envoy rejects
    /// a listener on which two chains match one SNI, so only the service's first chain takes the peers' SNIs.
    fn filter_chain(&self, sni: &str, is_first: bool) -> Result<FilterChain, TranslateError> {
        let Self { context, service, protocol, .. } = *self;
        let peers = if protocol.is_http() { &[][..] } else { &service.bundles[..] };
        let mut server_names = vec![sni.to_owned()];
        if is_first {
            server_names.extend(
                peers.iter().map(|peer| exported_service_sni(&self.name, &peer.peer_name, &context.trust_domain)),
            );
        }
        let name = service_stat_name(&self.name, &context.datacenter);
        let mut proxying = Proxying {
            protocol,
            stat_prefix: "upstream.",
            name: &name,
            route_name: sni,
            is_traced: true,
            ..Proxying::default()
        };
        let authorization =
            Authorization::new(context.snapshot, &service.intentions, service.default_allow, &service.bundles);
        let mut filters = Vec::new();
        // The gateway takes the place of the sidecar for which the guard is meant.
        if let Some(guard) =
            items(&service.config.envoy_extensions).iter().find(|it| is_required_callout(it, "connect-proxy"))
        {
            context.warnings.add(format!(
                "every connection to {:?} is denied, because a terminating gateway cannot enforce its required {}: give the \
                 service a sidecar, or remove the extension",
                self.name, guard.name
            ));
            filters.push(denying_filter());
        }
        if protocol.is_http() {
            authorization.warn(&context.warnings);
            proxying.http_filters.push(authorization.http_filter(&context.warnings));
            proxying.client_certificate = context.client_certificate_forwarding(&service.bundles);
            proxying.normalizes_requests = authorization.needs_normalization();
        } else {
            filters.push(authorization.network_filter(&context.warnings));
            proxying.routing = Routing::Cluster(sni.to_owned());
        }
        filters.push(context.proxy_filter(proxying)?);
        context.limit_connection_age(&mut filters);
        let tls = context.inbound_mtls(&service.leaf, Protocol::Tcp, peers);
        Ok(filter_chain(Some(matching_sni(server_names)), filters, Some(tls)))
    }
}

/// The TLS with which the gateway dials a service whose link has a `CAFile`. All files are on the gateway's host.
fn originated_tls(link: &GatewayService) -> Option<TransportSocket> {
    if link.ca_file.is_empty() {
        return None;
    }
    let sni = link.sni.to_string();
    let names = if sni.is_empty() { &[][..] } else { std::slice::from_ref(&sni) };
    let types = [SanType::Uri, SanType::Dns, SanType::Email, SanType::IpAddress];
    let has_certificate = !link.cert_file.is_empty() && !link.key_file.is_empty();
    let own = has_certificate.then(|| certificate(file(link.cert_file.to_string()), file(link.key_file.to_string())));
    let common = CommonTlsContext {
        tls_params: Some(up_to_tls_1_3()),
        tls_certificates: own.into_iter().collect(),
        validation_context_type: Some(ValidationContextType::ValidationContext(validation(
            file(link.ca_file.to_string()),
            names,
            &types,
        ))),
        ..Default::default()
    };
    Some(upstream_socket(common, sni))
}
