//! Roles: named sets of policies and identities.

use bytes::Bytes;
use proconsul_msgpack::{GoStr, Wire};

use super::{AclLink, AclNodeIdentity, AclServiceIdentity, AclTemplatedPolicy};
use crate::{
    List, Shared,
    query::{QueryMeta, QueryOptions, WriteRequest},
    raft::RaftIndex,
    rpc::{has_query_meta, rpc_info},
};

/// A named set of policies and identities, to give them to tokens together.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRole {
    /// Its id, a UUID. Empty in a request: a new one.
    #[wire("ID")]
    pub id: GoStr,
    /// Its name, unique.
    pub name: GoStr,
    /// Description for people.
    #[wire(carrier)]
    pub description: GoStr,
    /// Policies whose permissions it gives.
    pub policies: List<AclLink>,
    /// Services whose permissions it gives.
    pub service_identities: List<AclServiceIdentity>,
    /// Nodes whose permissions it gives.
    pub node_identities: List<AclNodeIdentity>,
    /// Permissions it gives that are made from templates.
    pub templated_policies: List<AclTemplatedPolicy>,
    /// A digest of its content, to replicate by. The server makes it.
    pub hash: Option<Bytes>,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// `ACL.RoleSet`: stores a role.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleSetRequest {
    /// The role; with an id, it must exist.
    pub role: AclRole,
    /// Datacenter that handles the request. Servers forward it to the primary one, where roles are changed.
    pub datacenter: GoStr,
    /// Token of the caller.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// `ACL.RoleDelete`: removes a role. The reply is its name.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleDeleteRequest {
    /// The role's id.
    #[wire("RoleID")]
    pub role_id: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Token of the caller.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// `ACL.RoleRead`: one role, by id or by name.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleGetRequest {
    /// The role's id. Empty: by name.
    #[wire("RoleID")]
    pub role_id: GoStr,
    /// The role's name; counts when the id is empty.
    pub role_name: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// `ACL.RoleList`: all roles, or those with a policy.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleListRequest {
    /// Only roles linked to the policy with this id. Empty: all.
    pub policy: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Answer of `ACL.RoleList`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleListResponse {
    /// The roles.
    pub roles: List<Shared<AclRole>>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// `ACL.RoleBatchRead` and `ACL.RoleResolve`: several roles by id.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleBatchGetRequest {
    /// The roles' ids.
    #[wire("RoleIDs")]
    pub role_ids: List<GoStr>,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common options. `ACL.RoleResolve` gives the token those roles that it is linked to.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Answer of `ACL.RoleBatchRead` and `ACL.RoleResolve`. Roles that do not exist are left out.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleBatchResponse {
    /// The roles.
    pub roles: List<Shared<AclRole>>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Answer of `ACL.RoleRead`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleResponse {
    /// The role; nil when there is none.
    pub role: Option<Shared<AclRole>>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Raft entry: stores roles.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleBatchSetRequest {
    /// The roles.
    pub roles: List<Shared<AclRole>>,
    /// Allows links to policies that do not exist; for replication, which may get roles first.
    pub allow_missing_links: bool,
}

/// Raft entry: removes roles.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleBatchDeleteRequest {
    /// Their ids.
    #[wire("RoleIDs")]
    pub role_ids: List<GoStr>,
}

rpc_info!(query: AclRoleGetRequest, AclRoleListRequest, AclRoleBatchGetRequest);
rpc_info!(write: AclRoleSetRequest, AclRoleDeleteRequest);
has_query_meta!(AclRoleResponse, AclRoleBatchResponse, AclRoleListResponse);
