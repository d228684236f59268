//! The request and reply of `ACL.Authorize`, which asks a server whether the caller's ACL token has certain permissions.

use proconsul_msgpack::{GoStr, Wire};

use crate::{List, query::QueryOptions, rpc::rpc_info, text_set::text_set};

text_set! {
    /// Kind of resource that an ACL permission applies to.
    pub enum AclResource {
        /// The ACL system itself: tokens, policies, roles, auth methods and binding rules.
        Acl = "acl",
        /// An agent, by its node's name.
        Agent = "agent",
        /// User events, identified by the event name.
        Event = "event",
        /// Intentions, identified by their destination service.
        Intention = "intention",
        /// Keys in the KV store.
        Key = "key",
        /// The keys that gossip is encrypted with.
        Keyring = "keyring",
        /// The ACL permission applies to catalog nodes, identified by the node name.
        Node = "node",
        /// Cluster-level operator functions, such as Raft and autopilot configuration.
        Operator = "operator",
        /// Cluster-wide service mesh configuration.
        Mesh = "mesh",
        /// Prepared queries, by their name.
        Query = "query",
        /// The ACL permission applies to services, identified by the service name.
        Service = "service",
        /// The ACL permission applies to sessions, identified by the name of the node that they belong to.
        Session = "session",
        /// Peerings with other clusters.
        Peering = "peering",
    }
}

/// One ACL permission to check against the caller's token.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct AclAuthorizationRequest {
    /// Kind of the resource to be accessed, such as `service` or `key`.
    pub resource: AclResource,
    /// Name of the resource, such as a service name. Empty for resources without names, such as `operator`.
    pub segment: GoStr,
    /// The access level to check: `read`, `write`, or (for KV keys only) `list`.
    pub access: GoStr,
}

/// The result of checking one ACL permission.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct AclAuthorizationResponse {
    /// The permission that was checked.
    #[wire(embed)]
    pub request: AclAuthorizationRequest,
    /// True if the caller's token has the permission.
    pub allow: bool,
}

/// Request of `ACL.Authorize`, which checks permissions of the caller's token. The reply lists the results in the order of the request.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct RemoteAclAuthorizationRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The permissions to check.
    pub requests: List<AclAuthorizationRequest>,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

rpc_info!(query: RemoteAclAuthorizationRequest);
