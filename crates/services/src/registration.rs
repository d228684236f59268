//! Every method with its handler.
use std::sync::Arc;

use proconsul_netrpc::Registry;

use crate::{
    Consensus, Context, Services, acl, auto_config, auto_encrypt, call::Methods, catalog, config_entry, connect,
    coordinate, discovery_chain, exports, federation, gossip::Gossip, health, intention, internal, kvs, operator,
    prepared_query, session, status, topology, txn,
};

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
