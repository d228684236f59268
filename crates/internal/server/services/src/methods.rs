//! The handlers, one module for each service, and the table of all of them.
pub mod auto_config; // AutoConfig: initial configuration of agents, on byte 7
pub(crate) mod auto_encrypt; // AutoEncrypt: initial certificates of agents, on byte 7
pub(crate) mod catalog; // Catalog: nodes and services
pub(crate) mod config_entry; // ConfigEntry: settings of the mesh by kind and name
pub mod connect; // ConnectCA: the certificate authority of the service mesh
pub(crate) mod coordinate; // Coordinate: network coordinates of nodes
pub(crate) mod discovery_chain; // DiscoveryChain: compiled routes, splits and resolvers
pub(crate) mod exports; // Internal: services that cross peerings
pub(crate) mod federation; // FederationState: mesh gateways of each datacenter
pub(crate) mod filter; // fields that filter expressions can select
pub(crate) mod forms; // caches service instances in their response types
pub(crate) mod fragments; // cache of encoded list elements
mod generations; // cache that drops the entries which were not used recently
pub(crate) mod go_list; // empty lists as nil
pub mod gossip; // the trait through which handlers use gossip
pub(crate) mod health; // Health: checks, and services with them
pub(crate) mod intention; // Intention: allowed and denied connections between services
pub(crate) mod internal; // Internal: methods that agents call for the UI, for operators and for the mesh
pub(crate) mod kvs; // KVS: the key-value store
pub(crate) mod near; // sorts answers by network distance
pub(crate) mod operator; // Operator: Raft, autopilot and usage counts
pub(crate) mod prepared_query; // PreparedQuery: stored searches for healthy instances
pub(crate) mod session; // Session: sessions that lock keys
pub(crate) mod status; // Status: leader and peers
pub(crate) mod tags; // tags that a query asks for
pub(crate) mod topology; // methods of Internal that tell which services call which
pub(crate) mod txn; // Txn: transactions

use std::sync::Arc;

use proconsul_netrpc::Registry;

use crate::{Consensus, Context, Services, acl, call::Methods, methods::gossip::Gossip};

impl Methods {
    /// Creates the table of every method but those of [`add_consensus`](Self::add_consensus). `gossip` reaches the other members.
    pub fn standard(services: &Arc<Services>, gossip: Option<&Arc<dyn Gossip>>) -> Self {
        let mut methods = Self::new(services);
        add_core(&mut methods, gossip);
        add_insecure(&mut methods);
        add_acl_and_mesh(&mut methods);
        connect::register_insecure(&mut methods);
        methods
    }

    /// Adds the methods of `Operator` about Raft and autopilot.
    pub fn add_consensus(&mut self, consensus: &Arc<dyn Consensus>) {
        operator::register_consensus(self, consensus);
    }
}

fn add_core(methods: &mut Methods, gossip: Option<&Arc<dyn Gossip>>) {
    status::register(methods);
    kvs::register(methods);
    catalog::register(methods);
    health::register(methods);
    session::register(methods);
    txn::register(methods);
    coordinate::register(methods);
    internal::register(methods, gossip);
    operator::register(methods);
}

fn add_acl_and_mesh(methods: &mut Methods) {
    connect::register(methods);
    acl::records::register(methods);
    acl::login::register(methods);
    config_entry::register(methods);
    intention::register(methods);
    discovery_chain::register(methods);
    federation::register(methods);
    prepared_query::register(methods);
    topology::register(methods);
    exports::register(methods);
}

/// Adds the refusals of a server that serves neither `auto_encrypt` nor `auto_config`.
fn add_insecure(methods: &mut Methods) {
    auto_encrypt::register(methods);
    auto_config::register(methods);
}

/// Adds the methods of keys, the catalog, sessions and transactions to a net/rpc registry, for a server without gossip.
pub fn register(registry: &mut Registry, context: &Arc<Context>) {
    Methods::install_with(&Services::around(context), registry, |methods| add_core(methods, None));
}

/// Registers the same methods as [`register`], for a server with gossip.
pub fn register_with_gossip(registry: &mut Registry, context: &Arc<Context>, gossip: &Arc<dyn Gossip>) {
    Methods::install_with(&Services::around(context), registry, |methods| add_core(methods, Some(gossip)));
}

/// Registers the methods of byte 7, whose callers have no certificate yet. They need a registry of their own.
pub fn register_insecure(registry: &mut Registry, context: &Arc<Context>) {
    Methods::install_with(&Services::around(context), registry, add_insecure);
}

/// Registers the methods of `Operator` about Raft and autopilot.
pub fn register_consensus(registry: &mut Registry, context: &Arc<Context>, consensus: &Arc<dyn Consensus>) {
    Methods::install_with(&Services::around(context), registry, |methods| methods.add_consensus(consensus));
}

impl Services {
    /// Registers the methods of ACLs and of the service mesh: those of bytes 0 and 4 in `rpc`, those of byte 7 in `insecure`.
    pub fn register(self: &Arc<Self>, rpc: &mut Registry, insecure: &mut Registry) {
        Methods::install_with(self, rpc, add_acl_and_mesh);
        Methods::install_with(self, insecure, connect::register_insecure);
    }
}
