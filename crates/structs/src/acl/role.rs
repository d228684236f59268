//! ACL roles, which are named sets of policies and identities, and the requests, replies and Raft log entries that carry them.

use bytes::Bytes;
use proconsul_msgpack::{GoStr, Wire};

use super::{AclLink, AclNodeIdentity, AclServiceIdentity, AclTemplatedPolicy};
use crate::{
    List, Shared,
    query::{QueryMeta, QueryOptions, WriteRequest},
    raft::RaftIndex,
    rpc::{has_query_meta, rpc_info},
};

/// An ACL role: a named set of policies and identities that can be granted to tokens as a unit.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRole {
    /// The role's ID, a UUID. Leave it empty in a request to create a new role.
    #[wire("ID")]
    pub id: GoStr,
    /// The role's name, unique.
    pub name: GoStr,
    /// Human-readable description.
    #[wire(carrier)]
    pub description: GoStr,
    /// Policies that the role grants.
    pub policies: List<AclLink>,
    /// Service identities that the role grants.
    pub service_identities: List<AclServiceIdentity>,
    /// Node identities that the role grants.
    pub node_identities: List<AclNodeIdentity>,
    /// Templated policies that the role grants.
    pub templated_policies: List<AclTemplatedPolicy>,
    /// Hash of the record's content, computed by the server. Replication between datacenters compares it to detect changes.
    pub hash: Option<Bytes>,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// `ACL.RoleSet`: stores a role.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleSetRequest {
    /// The role to store. If it has an ID, a role with that ID must already exist.
    pub role: AclRole,
    /// Datacenter that handles the request. Servers forward it to the primary one, where roles are changed.
    pub datacenter: GoStr,
    /// The caller's ACL token.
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
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// `ACL.RoleRead`: one role, by id or by name.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleGetRequest {
    /// The role's ID. If it is empty, the role is looked up by name.
    #[wire("RoleID")]
    pub role_id: GoStr,
    /// The role's name. It is used only if the ID is empty.
    pub role_name: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Request of `ACL.RoleList`, which lists all roles, or only the roles that are linked to a given policy.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleListRequest {
    /// Only roles linked to the policy with this id. Empty: all.
    pub policy: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Reply of `ACL.RoleList`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleListResponse {
    /// The roles.
    pub roles: List<Shared<AclRole>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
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
    /// Common read options, including the ACL token. `ACL.RoleResolve` returns only the roles that this token is linked to.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Reply of `ACL.RoleBatchRead` and `ACL.RoleResolve`. Roles that do not exist are left out.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleBatchResponse {
    /// The roles.
    pub roles: List<Shared<AclRole>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Reply of `ACL.RoleRead`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleResponse {
    /// The role; nil when there is none.
    pub role: Option<Shared<AclRole>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Raft log entry that stores roles.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleBatchSetRequest {
    /// The roles.
    pub roles: List<Shared<AclRole>>,
    /// Allows links to policies that do not exist. Replication needs this, because a role may arrive before its policies.
    pub allow_missing_links: bool,
}

/// Raft log entry that removes roles.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclRoleBatchDeleteRequest {
    /// IDs of the roles to delete.
    #[wire("RoleIDs")]
    pub role_ids: List<GoStr>,
}

rpc_info!(query: AclRoleGetRequest, AclRoleListRequest, AclRoleBatchGetRequest);
rpc_info!(write: AclRoleSetRequest, AclRoleDeleteRequest);
has_query_meta!(AclRoleResponse, AclRoleBatchResponse, AclRoleListResponse);
