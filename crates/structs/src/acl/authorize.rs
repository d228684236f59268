//! Checks of a token's permissions by a server.

use proconsul_msgpack::{GoStr, Wire};

use crate::{List, query::QueryOptions, rpc::rpc_info, text_set::text_set};

text_set! {
    /// Kind of resource that a right is about.
    pub enum AclResource {
        /// Tokens, policies, roles...
        Acl = "acl",
        /// An agent, by its node's name.
        Agent = "agent",
        /// Events, by their name.
        Event = "event",
        /// Intentions, by their destination.
        Intention = "intention",
        /// Keys.
        Key = "key",
        /// The keys that gossip is encrypted with.
        Keyring = "keyring",
        /// Nodes, by their name.
        Node = "node",
        /// The cluster as a whole.
        Operator = "operator",
        /// The mesh's own settings.
        Mesh = "mesh",
        /// Prepared queries, by their name.
        Query = "query",
        /// Services, by their name.
        Service = "service",
        /// Sessions, by their node.
        Session = "session",
        /// Peerings with other clusters.
        Peering = "peering",
    }
}

/// A right to check for the caller.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct AclAuthorizationRequest {
    /// Kind of the resource.
    pub resource: AclResource,
    /// Name of the resource. Empty for kinds of which there is only one.
    pub segment: GoStr,
    /// `read`, `write`, or `list` for keys.
    pub access: GoStr,
}

/// A right that was checked, with the answer.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct AclAuthorizationResponse {
    /// The right.
    #[wire(embed)]
    pub request: AclAuthorizationRequest,
    /// True if the token has it.
    pub allow: bool,
}

/// `ACL.Authorize`: checks permissions of the token that asks. The reply has the answers in the same order.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct RemoteAclAuthorizationRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The permissions to check.
    pub requests: List<AclAuthorizationRequest>,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

rpc_info!(query: RemoteAclAuthorizationRequest);
