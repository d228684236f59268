//! The service that a proxy calls for authorization or logging: an upstream, or a port on the proxy's own host.
use proconsul_entries::extensions::{
    Target,
    callouts::{GrpcService, Header},
};
use proconsul_envoy::{
    cluster::{
        Cluster,
        cluster::{DiscoveryType, DnsLookupFamily},
    },
    core::{
        self, HeaderValue,
        grpc_service::{EnvoyGrpc, TargetSpecifier},
    },
};
use proconsul_msgpack::GoStr;
use proconsul_structs::{GoDuration, List};
use prost_types::Duration;

use super::Scope;
use crate::translate::{
    clusters::{single_host_cluster, use_http2},
    values::{duration, items},
};

/// The target of an extension.
pub(super) struct Callout<'a> {
    pub(super) target: &'a Target,
    /// The name of the cluster that is added if the target is a port.
    pub(super) local_cluster: &'static str,
}

impl Callout<'_> {
    /// Returns the name of the cluster that leads to the target.
    pub(super) fn cluster_name(&self, scope: &Scope<'_>) -> Result<String, String> {
        let service = &self.target.service;
        let found = if service.name.is_empty() { Some(self.local_cluster) } else { scope.cluster_of(service) };
        found.map(String::from).ok_or_else(|| format!("no upstream definition found for service {:?}", service.name))
    }

    /// Adds the cluster for a target that is a port. It replaces the cluster that an earlier extension of this name has added.
    pub(super) fn add_cluster(&self, is_grpc: bool, clusters: &mut Vec<Cluster>) {
        let uri = self.target.uri.to_str_lossy();
        let address = uri.split_once("://").map_or(&*uri, |(_, address)| address);
        let Some((host, Ok(port))) = address.rsplit_once(':').map(|(host, port)| (host, port.parse())) else { return };
        let mut cluster = match host {
            // By default Envoy would dial only ::1, and an optional authorizer on 127.0.0.1 would never be asked. A logical cluster
            // tries all addresses for each connection.
            "" | "localhost" => Cluster {
                dns_lookup_family: DnsLookupFamily::All.into(),
                ..single_host_cluster(self.local_cluster, DiscoveryType::LogicalDns, "localhost", port)
            },
            address => single_host_cluster(self.local_cluster, DiscoveryType::Static, address, port),
        };
        cluster.connect_timeout = self.timeout();
        if is_grpc {
            use_http2(&mut cluster);
        }
        clusters.retain(|cluster| cluster.name != self.local_cluster);
        clusters.push(cluster);
    }

    pub(super) fn timeout(&self) -> Option<Duration> {
        parse_duration(&self.target.timeout)
    }

    pub(super) fn grpc_service(&self, scope: &Scope<'_>, service: &GrpcService) -> Result<core::GrpcService, String> {
        let (cluster_name, authority) = (self.cluster_name(scope)?, service.authority.to_string());
        let client = EnvoyGrpc { cluster_name, authority, ..Default::default() };
        Ok(core::GrpcService {
            target_specifier: Some(TargetSpecifier::EnvoyGrpc(client)),
            timeout: self.timeout(),
            initial_metadata: header_values(&service.initial_metadata),
            ..Default::default()
        })
    }
}

/// Reads a duration that validation has accepted; `None`: it is not set.
pub(super) fn parse_duration(text: &GoStr) -> Option<Duration> {
    GoDuration::parse_as_go(text).ok().map(duration)
}

pub(super) fn header_values(headers: &List<Header>) -> Vec<HeaderValue> {
    let value =
        |it: &Header| HeaderValue { key: it.key.to_string(), value: it.value.to_string(), ..Default::default() };
    items(headers).iter().map(value).collect()
}
