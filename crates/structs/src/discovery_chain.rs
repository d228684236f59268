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

/// `DiscoveryChain.Get`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DiscoveryChainRequest {
    /// The service.
    pub name: GoStr,
    /// The datacenter that names are taken to be in. Empty: the datacenter of the responding server.
    pub evaluate_in_datacenter: GoStr,
    /// The namespace. Empty here always.
    pub evaluate_in_namespace: GoStr,
    /// The partition. Empty here always.
    pub evaluate_in_partition: GoStr,
    /// Use of mesh gateways by traffic to other datacenters, whatever entries say. Empty mode: as they say.
    pub override_mesh_gateway: MeshGatewayConfig,
    /// Protocol of the chain, whatever entries say. Where that is another kind of protocol, routers and splitters are left
    /// out. Empty: as they say.
    pub override_protocol: GoStr,
    /// Time limit for connecting, whatever entries say. Zero: as they say.
    pub override_connect_timeout: GoDuration,
    /// Datacenter that answers.
    pub datacenter: GoStr,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Answer of `DiscoveryChain.Get`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DiscoveryChainResponse {
    /// The chain.
    pub chain: Option<Shared<CompiledDiscoveryChain>>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Graph of decisions behind a service's name, which ends in targets. Names of nodes and targets mean nothing outside the chain.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct CompiledDiscoveryChain {
    /// The service.
    pub service_name: GoStr,
    /// The namespace that names were taken to be in: `default`.
    pub namespace: GoStr,
    /// The partition that names were taken to be in: `default`.
    pub partition: GoStr,
    /// The datacenter that names were taken to be in.
    pub datacenter: GoStr,
    /// A digest of what the request had changed, to tell such chains from others. Empty: nothing.
    pub customization_hash: GoStr,
    /// True if no router, splitter or resolver is part of the chain.
    pub default: bool,
    /// Protocol of all parts of the chain.
    pub protocol: GoStr,
    /// Metadata of the service's `service-defaults`.
    pub service_meta: Map<GoStr>,
    /// Changes to the generated Envoy configuration, in order.
    pub envoy_extensions: List<EnvoyExtension>,
    /// The first node.
    pub start_node: GoStr,
    /// The nodes, by name.
    pub nodes: Map<DiscoveryGraphNode>,
    /// The targets, by id.
    pub targets: Map<DiscoveryTarget>,
    /// Addresses that stand for the service, chosen by the servers.
    #[wire("AutoVirtualIPs")]
    pub auto_virtual_ips: List<GoStr>,
    /// Addresses that stand for the service, chosen by operators.
    #[wire("ManualVirtualIPs")]
    pub manual_virtual_ips: List<GoStr>,
}

text_set! {
    /// Kind of a chain's node, by its way to decide.
    pub enum DiscoveryGraphNodeType {
        /// By the request.
        Router = "router",
        /// By share.
        Splitter = "splitter",
        /// Not at all: it names a target.
        Resolver = "resolver",
    }
}

/// A node of a chain: a decision, and the nodes or the target that follow.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DiscoveryGraphNode {
    /// Kind of the node.
    #[wire("Type")]
    pub node_type: DiscoveryGraphNodeType,
    /// Name of this node in the chain, which is not a service name.
    pub name: GoStr,
    /// Of a router: its routes, of which the first that fits counts. The last one always does.
    pub routes: List<DiscoveryRoute>,
    /// Of a splitter: its shares.
    pub splits: List<DiscoverySplit>,
    /// Of a resolver: its target.
    pub resolver: Option<DiscoveryResolver>,
    /// Of a splitter or resolver: load balancing among instances.
    pub load_balancer: Option<LoadBalancer>,
}

/// A target, with its failover.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DiscoveryResolver {
    /// True if no `service-resolver` is behind it.
    pub default: bool,
    /// Time limit for connecting.
    pub connect_timeout: GoDuration,
    /// Time limit of a request. Zero: the proxy's default.
    pub request_timeout: GoDuration,
    /// Id of the target.
    pub target: GoStr,
    /// Failover for when no instance is healthy.
    pub failover: Option<DiscoveryFailover>,
}

/// Failover for when no instance of a target is healthy.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct DiscoveryFailover {
    /// Ids of targets, to try in turn.
    pub targets: List<GoStr>,
    /// Choice among them. Only where the edition has it.
    pub policy: Option<FailoverPolicy>,
    /// Regions to choose from, in order.
    pub regions: List<GoStr>,
}

/// A route, with the node that follows.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DiscoveryRoute {
    /// The route as its entry has it.
    pub definition: Option<ServiceRoute>,
    /// Name of the next node.
    pub next_node: GoStr,
}

/// A share, with the node that follows.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DiscoverySplit {
    /// The share as its entry has it.
    pub definition: Option<ServiceSplit>,
    /// The share in percent. This one counts: where splitters follow each other it is not the definition's.
    pub weight: f32,
    /// Name of the next node.
    pub next_node: GoStr,
}

/// Instances at the end of a chain.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct DiscoveryTarget {
    /// Its id within the chain.
    #[wire("ID")]
    pub id: GoStr,
    /// The service.
    pub service: GoStr,
    /// A subset of the service. Empty: all instances.
    pub service_subset: GoStr,
    /// Its namespace: `default`.
    pub namespace: GoStr,
    /// Its partition: `default`.
    pub partition: GoStr,
    /// Its datacenter. Empty in peered clusters.
    pub datacenter: GoStr,
    /// Its peered cluster. Empty: our own.
    pub peer: GoStr,
    /// Region and zone of its instances, if only the instances in one place are meant.
    pub locality: Option<Locality>,
    /// Use of mesh gateways by traffic to it that leaves the datacenter.
    pub mesh_gateway: MeshGatewayConfig,
    /// Conditions on the subset's instances.
    pub subset: ServiceResolverSubset,
    /// Settings for the transparent mode.
    pub transparent_proxy: TransparentProxyConfig,
    /// Time limit for connecting.
    pub connect_timeout: GoDuration,
    /// True if it is called by a custom server name, outside the mesh.
    pub external: bool,
    /// Server name to call it by.
    #[wire("SNI")]
    pub sni: GoStr,
    /// Name for it in a proxy's configuration.
    pub name: GoStr,
    /// Preference for near instances. Only where the edition has it.
    pub prioritize_by_locality: Option<DiscoveryPrioritizeByLocality>,
}

/// Preference for a target's near instances.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct DiscoveryPrioritizeByLocality {
    /// Kind of preference.
    pub mode: LocalityMode,
}

rpc_info!(query: DiscoveryChainRequest);
has_query_meta!(DiscoveryChainResponse);
