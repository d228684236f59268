//! The method of the `DiscoveryChain` RPC service, which compiles a service's router, splitter and resolver config entries into a graph.

use super::methods;
use crate::discovery_chain::{DiscoveryChainRequest, DiscoveryChainResponse};

methods! { "DiscoveryChain" {
    /// Compiles a service's routers, splitters and resolvers into its discovery chain.
    Get(DiscoveryChainRequest) -> DiscoveryChainResponse;
} }
