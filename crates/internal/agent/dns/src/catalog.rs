//! Trait and types of catalog lookups.
use std::net::{IpAddr, Ipv4Addr};

use proconsul_structs::{
    Shared, health::CheckServiceNode, node::Node, prepared_query::PreparedQueryExecuteResponse, service::ServiceNode,
};

/// Lookup of a service's instances.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ServiceLookup {
    /// The service's name.
    pub service: String,
    /// A tag that they must have; empty: any.
    pub tag: String,
    /// Datacenter; empty for a peer's.
    pub datacenter: String,
    /// The peer that they were imported from; empty: none.
    pub peer: String,
    /// Looks up the endpoints that the mesh uses for the name, such as sidecar proxies.
    pub connect: bool,
    /// Looks up the ingress gateways that serve it.
    pub ingress: bool,
    /// Only instances whose checks all pass; otherwise those without a critical one.
    pub only_passing: bool,
}

/// Lookup of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct NodeLookup {
    /// Its name, or the beginning of its id.
    pub node: String,
    /// Datacenter; empty for a peer's.
    pub datacenter: String,
    /// The peer that it was imported from; empty: none.
    pub peer: String,
}

/// Execution of a prepared query.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct QueryLookup {
    /// The query's name or id.
    pub query: String,
    /// Datacenter that has the query.
    pub datacenter: String,
    /// The client's network, if the request's options name one.
    pub subnet: Option<IpAddr>,
    /// True if an alias led here. The client's address then does not count.
    pub is_alias: bool,
}

/// Reason why a lookup has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LookupError {
    /// The datacenter is not known: there is no such name.
    NoDatacenter,
    /// Any other failure: the caller has no permission, or its token is unknown.
    Failed,
}

/// Nodes and services that the caller may see.
pub trait Catalog {
    /// Healthy instances of a service.
    ///
    /// # Errors
    /// They cannot be looked up.
    fn instances(&self, lookup: &ServiceLookup) -> Result<Vec<CheckServiceNode>, LookupError>;

    /// Healthy instances of the API gateways whose routes lead to the lookup's service.
    ///
    /// # Errors
    /// They cannot be looked up.
    fn api_gateways(&self, _: &ServiceLookup) -> Result<Vec<CheckServiceNode>, LookupError> {
        Ok(Vec::new())
    }

    /// A node.
    ///
    /// # Errors
    /// It cannot be looked up.
    fn node(&self, lookup: &NodeLookup) -> Result<Option<Shared<Node>>, LookupError>;

    /// The address by which the mesh reaches a service.
    ///
    /// # Errors
    /// It cannot be looked up.
    fn virtual_address(&self, service: &str, peer: &str) -> Result<Option<Ipv4Addr>, LookupError>;

    /// Every node.
    ///
    /// # Errors
    /// They cannot be looked up.
    fn nodes(&self) -> Result<Vec<Shared<Node>>, LookupError>;

    /// Every instance at this address.
    ///
    /// # Errors
    /// They cannot be looked up.
    fn instances_at(&self, address: &str) -> Result<Vec<Shared<ServiceNode>>, LookupError>;

    /// The result of a prepared query; `None` if there is no such query.
    ///
    /// # Errors
    /// It cannot be executed.
    fn prepared_query(&self, _: &QueryLookup) -> Result<Option<PreparedQueryExecuteResponse>, LookupError> {
        Ok(None)
    }

    /// The records of a name outside Consul's domains, which a node or service has as its address.
    fn external(&self, _name: &str) -> Vec<crate::ExternalRecord> {
        Vec::new()
    }
}
