//! The size of a proxy's configuration.
//!
//! Small entries multiply: each route repeats its splits, each subset its instances, and each bind address all filter chains. So the
//! memory of a part is estimated and [reserved](Context::reserve) before the part is built. A part that does not fit is left out.
use proconsul_envoy::{
    cluster::Cluster,
    core::HeaderValueOption,
    endpoint::LbEndpoint,
    listener::{FilterChain, Listener},
    route::{
        Route, RouteAction,
        route_action::{ClusterSpecifier, HashPolicy},
        weighted_cluster::ClusterWeight,
    },
};
use proconsul_structs::health::CheckServiceNode;
use prost::Message;

use super::{Context, TranslateError};
use crate::needs::best_address;

/// Most memory, by estimate, for one service's routes in one proxy, and again for its clusters and endpoints.
pub const SERVICE_BYTES_MAX: usize = 32 << 20;

/// Most memory, by estimate, for the resources of one proxy. A sidecar's public listener does not count.
pub(crate) const PROXY_BYTES_MAX: usize = 128 << 20;

/// Most memory, by estimate, for the HTTP intentions of one service. Above it, every request is denied.
pub(crate) const INTENTIONS_BYTES_MAX: usize = 128 << 20;

/// Most ignored settings that are reported for one proxy.
pub(crate) const WARNINGS_MAX: usize = 200;

/// Longest report of an ignored setting, in characters.
pub(crate) const WARNING_CHARS_MAX: usize = 1000;

/// Estimate of a leaf certificate with its key. The real size varies, and all servers must leave out the same parts.
const LEAF_BYTES: usize = 2048;

impl Context<'_> {
    /// Counts `bytes` against the limits. `what` names the product, such as "its routes times their splits".
    pub(super) fn reserve(&self, what: &str, bytes: usize) -> Result<(), TranslateError> {
        let total = self.reserved.get().saturating_add(bytes);
        let (limit, scope) = if bytes > SERVICE_BYTES_MAX {
            (SERVICE_BYTES_MAX, "one service")
        } else if total > PROXY_BYTES_MAX {
            (PROXY_BYTES_MAX, "all services of a proxy")
        } else {
            self.reserved.set(total);
            return Ok(());
        };
        Err(TranslateError::Part(format!("{what} exceed the limit of {} MiB for {scope}; use fewer", limit >> 20)))
    }

    /// Estimates a cluster with TLS and its endpoints. A name occurs in several fields.
    pub(super) fn cluster_bytes(&self, name_bytes: usize, instances: &[CheckServiceNode]) -> usize {
        size_of::<Cluster>() + LEAF_BYTES + self.roots.len() + 8 * name_bytes + endpoints_bytes(instances)
    }

    /// Estimates a listener with one filter, which repeats the proxy's access logs and tracing.
    pub(super) fn listener_bytes(&self) -> usize {
        let logs = &self.snapshot.proxy.access_logs;
        let log_bytes = logs.json_format.len() + logs.text_format.len() + logs.path.len();
        size_of::<Listener>() + 2 * log_bytes + self.settings.listener_tracing_json.len()
    }

    /// Returns whether the bind address at `position` gets its copy of these filter chains. The first address always does.
    pub(super) fn fits_bind(&self, position: usize, chains: &[FilterChain]) -> bool {
        let reserve = || {
            let bytes = self.listener_bytes() + chains.iter().map(chain_bytes).sum::<usize>();
            self.reserve("the bind addresses times their filter chains", bytes)
        };
        position == 0 || self.warnings.ignoring(reserve().map(|()| true))
    }
}

/// Estimates the endpoints of instances.
pub(super) fn endpoints_bytes(instances: &[CheckServiceNode]) -> usize {
    let host_bytes = |instance| best_address(instance, false).host.len().max(best_address(instance, true).host.len());
    instances.iter().map(|instance| size_of::<LbEndpoint>() + host_bytes(instance)).sum()
}

/// Estimates one copy of a filter chain.
pub(super) fn chain_bytes(chain: &FilterChain) -> usize {
    size_of::<FilterChain>() + chain.encoded_len()
}

/// Returns the splits of an action.
pub(super) fn splits(action: &RouteAction) -> &[ClusterWeight] {
    match &action.cluster_specifier {
        Some(ClusterSpecifier::WeightedClusters(weighted)) => &weighted.clusters,
        _ => &[],
    }
}

/// Estimates a route with a copy of this action.
pub(super) fn route_bytes(action: &RouteAction) -> usize {
    let split_bytes = |split: &ClusterWeight| {
        let added = split.request_headers_to_add.len() + split.response_headers_to_add.len();
        let removed = split.request_headers_to_remove.len() + split.response_headers_to_remove.len();
        size_of::<ClusterWeight>() + (added + removed) * size_of::<HeaderValueOption>()
    };
    let lists =
        splits(action).iter().map(split_bytes).sum::<usize>() + action.hash_policy.len() * size_of::<HashPolicy>();
    size_of::<Route>() + action.encoded_len() + lists
}

/// Estimates what a part of a config entry becomes. Envoy's messages take several times the memory of the stored form.
pub(super) fn expanded_bytes(part: &impl serde::Serialize) -> usize {
    proconsul_msgpack::to_vec(part).map_or(0, |bytes| 8 * bytes.len())
}
