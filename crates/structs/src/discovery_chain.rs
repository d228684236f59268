//! DiscoveryChain: a service's routers, splitters and resolvers, compiled into a graph that leads to its targets.

use proconsul_msgpack::{GoStr, Wire};

use crate::{
    GoDuration, List, Map, Shared,
    config_entry::{FailoverPolicy, LoadBalancer, LocalityMode, ServiceResolverSubset, ServiceRoute, ServiceSplit},
    node::Locality,
    proxy::{EnvoyExtension, MeshGatewayConfig, TransparentProxyConfig},
    query::{QueryMeta, QueryOptions},
    rpc::{has_query_meta, rpc_info},
    text_set::text_set,
};

/// Request of `DiscoveryChain.Get`, which compiles a service's routers, splitters and resolvers into a discovery chain.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DiscoveryChainRequest {
    /// The service.
    pub name: GoStr,
    /// The datacenter in which the chain is evaluated, which is the default for its targets. Empty means the responding server's
    /// datacenter.
    pub evaluate_in_datacenter: GoStr,
    /// The namespace. Namespaces and admin partitions are Consul Enterprise features, so this is normally empty.
    pub evaluate_in_namespace: GoStr,
    /// The partition. Namespaces and admin partitions are Consul Enterprise features, so this is normally empty.
    pub evaluate_in_partition: GoStr,
    /// Overrides the mesh gateway mode that the config entries specify. An empty mode means no override.
    pub override_mesh_gateway: MeshGatewayConfig,
    /// Overrides the protocol that the config entries specify. Empty means no override.
    ///
    /// If the new protocol is not HTTP-based, routers and splitters are left out of the chain.
    pub override_protocol: GoStr,
    /// Overrides the connect timeout that the config entries specify. Zero means no override.
    pub override_connect_timeout: GoDuration,
    /// Datacenter that answers.
    pub datacenter: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Reply of `DiscoveryChain.Get`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DiscoveryChainResponse {
    /// The chain.
    pub chain: Option<Shared<CompiledDiscoveryChain>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// A service's compiled discovery chain: a graph of router, splitter and resolver nodes that leads to targets.
///
/// Node names and target IDs have no meaning outside the chain.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CompiledDiscoveryChain {
    /// The service.
    pub service_name: GoStr,
    /// The namespace in which the chain was evaluated: `default`.
    pub namespace: GoStr,
    /// The admin partition in which the chain was evaluated: `default`.
    pub partition: GoStr,
    /// The datacenter in which the chain was evaluated.
    pub datacenter: GoStr,
    /// Hash of the request's overrides that affected the chain, which distinguishes it from the service's other chains. Empty if none did.
    pub customization_hash: GoStr,
    /// True if no `service-router`, `service-splitter` or `service-resolver` config entry contributed to the chain.
    pub default: bool,
    /// Protocol of all parts of the chain.
    pub protocol: GoStr,
    /// Metadata from the service's `service-defaults` config entry.
    pub service_meta: Map<GoStr>,
    /// Envoy extensions, which modify the generated Envoy configuration. They are applied in order.
    pub envoy_extensions: List<EnvoyExtension>,
    /// Name of the graph node at which evaluation of the chain starts.
    pub start_node: GoStr,
    /// The chain's router, splitter and resolver nodes, keyed by node name.
    pub nodes: Map<DiscoveryGraphNode>,
    /// The targets, by id.
    pub targets: Map<DiscoveryTarget>,
    /// Virtual IPs that the servers assigned to the service automatically.
    #[wire("AutoVirtualIPs")]
    pub auto_virtual_ips: List<GoStr>,
    /// Virtual IPs that were assigned to the service manually.
    #[wire("ManualVirtualIPs")]
    pub manual_virtual_ips: List<GoStr>,
}

text_set! {
    /// Type of a node in a discovery chain.
    pub enum DiscoveryGraphNodeType {
        /// A router, which selects the next node by matching the request against routes.
        Router = "router",
        /// A splitter, which divides traffic among the next nodes by weight.
        Splitter = "splitter",
        /// A resolver, which ends the chain by naming a target.
        Resolver = "resolver",
    }
}

/// A node in a discovery chain's graph: a router or splitter that leads to further nodes, or a resolver that names a target.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DiscoveryGraphNode {
    /// Whether this node of the discovery chain is a router, a splitter or a resolver.
    #[wire("Type")]
    pub node_type: DiscoveryGraphNodeType,
    /// Name of this node in the chain, which is not a service name.
    pub name: GoStr,
    /// For a router node: its routes. The first route that matches is used, and the last route matches every request.
    pub routes: List<DiscoveryRoute>,
    /// For a splitter node: its weighted traffic splits.
    pub splits: List<DiscoverySplit>,
    /// For a resolver node: its target, timeouts and failover.
    pub resolver: Option<DiscoveryResolver>,
    /// For a splitter or resolver node: the load balancing policy among instances.
    pub load_balancer: Option<LoadBalancer>,
}

/// The content of a resolver node in a discovery chain: a target, with its timeouts and failover.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DiscoveryResolver {
    /// True if this is the default resolver, because the service has no `service-resolver` config entry.
    pub default: bool,
    /// Timeout for establishing a connection to an instance of the target.
    pub connect_timeout: GoDuration,
    /// Time limit of a request. Zero: the proxy's default.
    pub request_timeout: GoDuration,
    /// Id of the target.
    pub target: GoStr,
    /// Where to fail over to when the service has no healthy instance.
    pub failover: Option<DiscoveryFailover>,
}

/// Failover for when no instance of a target is healthy.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct DiscoveryFailover {
    /// IDs of the failover targets, in the order in which they are tried.
    pub targets: List<GoStr>,
    /// The policy for choosing among the failover targets. Consul Enterprise only.
    pub policy: Option<FailoverPolicy>,
    /// Regions to fail over to, in order of preference.
    pub regions: List<GoStr>,
}

/// One route of a router node in a discovery chain, and the node that matching requests go to.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DiscoveryRoute {
    /// The route as the `service-router` config entry defines it.
    pub definition: Option<ServiceRoute>,
    /// Name of the next node.
    pub next_node: GoStr,
}

/// One weighted traffic split of a splitter node in a discovery chain, and the node that its traffic goes to.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DiscoverySplit {
    /// The split as the `service-splitter` config entry defines it.
    pub definition: Option<ServiceSplit>,
    /// The effective percentage of the traffic. It differs from the weight in `definition` when nested splitters have been flattened.
    pub weight: f32,
    /// Name of the next node.
    pub next_node: GoStr,
}

/// A target of a discovery chain: the set of service instances to which traffic is finally sent.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DiscoveryTarget {
    /// The target's id within the chain.
    #[wire("ID")]
    pub id: GoStr,
    /// The service.
    pub service: GoStr,
    /// A subset of the service. Empty: all instances.
    pub service_subset: GoStr,
    /// The target's namespace: `default`.
    pub namespace: GoStr,
    /// The target's partition: `default`.
    pub partition: GoStr,
    /// The target's datacenter. Empty if the target is in a cluster peer.
    pub datacenter: GoStr,
    /// Name of the cluster peer that the target is in. Empty for the local cluster.
    pub peer: GoStr,
    /// Region and zone of its instances, if only the instances in one place are meant.
    pub locality: Option<Locality>,
    /// Whether and how traffic to this destination is routed through mesh gateways when it leaves the datacenter.
    pub mesh_gateway: MeshGatewayConfig,
    /// Definition of the service subset: the conditions that its instances must meet.
    pub subset: ServiceResolverSubset,
    /// Settings that apply when the proxy runs in transparent proxy mode.
    pub transparent_proxy: TransparentProxyConfig,
    /// Timeout for establishing a connection to an instance of the target.
    pub connect_timeout: GoDuration,
    /// True if the target is outside the service mesh, and is dialed with a custom TLS server name (SNI).
    pub external: bool,
    /// The TLS server name (SNI) to send when connecting to the target.
    #[wire("SNI")]
    pub sni: GoStr,
    /// The target's name in a proxy's configuration.
    pub name: GoStr,
    /// Whether to prefer instances in the caller's region and zone. Consul Enterprise only.
    pub prioritize_by_locality: Option<DiscoveryPrioritizeByLocality>,
}

/// Settings for preferring those instances of a target that are in the caller's region and zone.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct DiscoveryPrioritizeByLocality {
    /// How instances are prioritized by locality.
    pub mode: LocalityMode,
}

rpc_info!(query: DiscoveryChainRequest);
has_query_meta!(DiscoveryChainResponse);
