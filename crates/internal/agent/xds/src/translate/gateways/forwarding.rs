//! What mesh gateways and terminating gateways share: clusters that are named after an SNI, and listeners that choose among them.
use proconsul_envoy::{
    cluster::{Cluster, OutlierDetection, UpstreamConnectionOptions},
    core::TrafficDirection,
    listener::{FilterChain, Listener},
};
use proconsul_structs::config_entry::UpstreamLimits;

use super::config::{Bind, GatewaySettings};
use crate::{
    needs::{Instances, gateways::LocalService},
    translate::{
        Context,
        clusters::{circuit_breakers, dns_cluster, dns_endpoints},
        endpoints::Network,
        limits::endpoints_bytes,
        listeners::{filter_chain, tls_inspector},
        names::service_sni,
        values::duration,
    },
};

/// Builds the clusters of one gateway.
#[derive(Clone, Copy)]
pub(super) struct Forwarder<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) settings: &'a GatewaySettings,
    /// The circuit breakers of all clusters.
    pub(super) limits: Option<&'a UpstreamLimits>,
}

/// The instances behind one SNI of a local service: the whole service, or one of its subsets.
pub(super) struct Portion<'a> {
    /// The SNI, which is also the name of the cluster.
    pub(super) sni: String,
    pub(super) instances: &'a Instances,
    pub(super) only_passing: bool,
}

impl Forwarder<'_> {
    /// A cluster whose endpoints Envoy fetches by EDS.
    pub(super) fn eds_cluster(&self, name: &str) -> Cluster {
        self.with_defaults(self.context.eds_cluster(name, self.settings.connect_timeout))
    }

    /// A cluster that contains the instances, which have host names.
    pub(super) fn dns_cluster(
        &self,
        name: &str,
        named: &Instances,
        network: Network<'_>,
        only_passing: bool,
    ) -> Cluster {
        let GatewaySettings { dns_discovery, connect_timeout, .. } = *self.settings;
        let endpoints = dns_endpoints(named, dns_discovery, network, only_passing);
        self.with_defaults(dns_cluster(name, dns_discovery, connect_timeout, endpoints))
    }

    /// Adds outlier detection with Envoy's defaults, and the gateway's limits.
    pub(super) fn with_defaults(&self, cluster: Cluster) -> Cluster {
        let circuit_breakers = self.limits.map(|limits| circuit_breakers(Some(limits)));
        Cluster { outlier_detection: Some(OutlierDetection::default()), circuit_breakers, ..cluster }
    }

    /// Adds TCP keepalive if the gateway's `Config` enables it.
    pub(super) fn with_keepalive(&self, cluster: Cluster) -> Cluster {
        let options = self
            .settings
            .keepalive
            .map(|keepalive| UpstreamConnectionOptions { tcp_keepalive: Some(keepalive), ..Default::default() });
        Cluster { upstream_connection_options: options, ..cluster }
    }

    /// Estimates a cluster and a filter chain for each of the [`portions`](Self::portions).
    pub(super) fn portions_bytes(&self, name: &str, service: &LocalService) -> usize {
        let each = size_of::<Cluster>() + self.context.listener_bytes() + 4 * name.len();
        service.subsets.values().chain([&service.instances]).map(|instances| each + endpoints_bytes(instances)).sum()
    }

    /// Returns the whole service, which has the instances of the resolver's default subset if there is one, and then each subset.
    pub(super) fn portions<'a>(&self, name: &str, service: &'a LocalService) -> Vec<Portion<'a>> {
        let sni = |subset: &str| service_sni(name, subset, &self.context.datacenter, &self.context.trust_domain);
        let mut whole = Portion { sni: sni(""), instances: &service.instances, only_passing: false };
        let mut subsets = Vec::new();
        if let Some(resolver) = &service.resolver {
            for (subset, definition) in resolver.subsets.iter().flatten() {
                let Some(instances) = service.subsets.get(subset) else { continue };
                let only_passing = definition.only_passing;
                if *subset == resolver.default_subset {
                    whole = Portion { instances, only_passing, ..whole };
                }
                subsets.push(Portion { sni: sni(&subset.to_str_lossy()), instances, only_passing });
            }
        }
        subsets.insert(0, whole);
        subsets
    }

    /// A listener with these filter chains, which match by SNI, and a last chain that closes every other connection.
    /// Without that chain a gateway that has no services would not listen, and so would fail its health check.
    pub(super) fn listener(
        &self,
        bind: &Bind,
        direction: TrafficDirection,
        mut filter_chains: Vec<FilterChain>,
        stat_prefix: &str,
    ) -> Listener {
        // Envoy's `sni_cluster` filter has no place here: it would also forward to the clusters of the bootstrap.
        filter_chains.push(filter_chain(None, vec![self.context.tcp_proxy(stat_prefix, &bind.name, "")], None));
        let listener = self.context.listener(&bind.name, &bind.host, bind.port, direction);
        Listener { listener_filters: vec![tls_inspector()], filter_chains, ..listener }
    }
}

/// Replaces the gateway's connect timeout by the `ConnectTimeout` of the service's resolver, if that is set.
pub(super) fn apply_resolver_timeout(cluster: &mut Cluster, service: &LocalService) {
    if let Some(resolver) = service.resolver.as_ref().filter(|resolver| resolver.connect_timeout.0 > 0) {
        cluster.connect_timeout = Some(duration(resolver.connect_timeout));
    }
}
