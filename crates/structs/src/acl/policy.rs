//! ACL policies, which are named sets of access rules, and the requests, replies and Raft log entries that carry them.

use bytes::Bytes;
use proconsul_msgpack::{GoStr, Wire};

use crate::{
    List, Shared,
    query::{QueryMeta, QueryOptions, WriteRequest},
    raft::RaftIndex,
    rpc::{has_query_meta, rpc_info},
};

/// An ACL policy: a named set of access rules that can be linked to tokens and roles.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclPolicy {
    /// The policy's ID, a UUID. Leave it empty in a request to create a new policy.
    #[wire("ID")]
    pub id: GoStr,
    /// The policy's unique name. It may contain letters, digits, `-` and `_`. Names of built-in policies may also contain `/`.
    pub name: GoStr,
    /// Human-readable description.
    #[wire(carrier)]
    pub description: GoStr,
    /// The rules, in HCL or JSON.
    pub rules: GoStr,
    /// Datacenters in which the policy is valid. Nil or empty means all datacenters.
    pub datacenters: List<GoStr>,
    /// Hash of the record's content, computed by the server. Replication between datacenters compares it to detect changes.
    pub hash: Option<Bytes>,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// A policy as `ACL.PolicyList` returns it, without its rules.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclPolicyListStub {
    /// See [`AclPolicy::id`].
    #[wire("ID")]
    pub id: GoStr,
    /// See [`AclPolicy::name`].
    pub name: GoStr,
    /// See [`AclPolicy::description`].
    #[wire(carrier)]
    pub description: GoStr,
    /// See [`AclPolicy::datacenters`].
    pub datacenters: List<GoStr>,
    /// See [`AclPolicy::hash`].
    pub hash: Option<Bytes>,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

impl From<&AclPolicy> for AclPolicyListStub {
    fn from(policy: &AclPolicy) -> Self {
        let AclPolicy { id, name, description, rules: _, datacenters, hash, raft_index } = policy.clone();
        Self { id, name, description, datacenters, hash, raft_index }
    }
}

/// `ACL.PolicySet`: stores a policy.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclPolicySetRequest {
    /// The policy to store. If it has an ID, a policy with that ID must already exist.
    pub policy: AclPolicy,
    /// Datacenter that handles the request. Servers forward it to the primary one, where policies are changed.
    pub datacenter: GoStr,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// `ACL.PolicyDelete`: removes a policy. The reply is its name.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclPolicyDeleteRequest {
    /// The policy's id.
    #[wire("PolicyID")]
    pub policy_id: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// `ACL.PolicyRead`: one policy, by id or by name.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclPolicyGetRequest {
    /// The policy's ID. If it is empty, the policy is looked up by name.
    #[wire("PolicyID")]
    pub policy_id: GoStr,
    /// The policy's name. It is used only if the ID is empty.
    pub policy_name: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// `ACL.PolicyList`: all policies.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclPolicyListRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Reply of `ACL.PolicyList`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclPolicyListResponse {
    /// The policies.
    pub policies: List<Shared<AclPolicyListStub>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// `ACL.PolicyBatchRead` and `ACL.PolicyResolve`: several policies by id.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclPolicyBatchGetRequest {
    /// The policies' ids.
    #[wire("PolicyIDs")]
    pub policy_ids: List<GoStr>,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common read options, including the ACL token. `ACL.PolicyResolve` returns only the policies that this token is linked to.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Reply of `ACL.PolicyRead`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclPolicyResponse {
    /// The policy; nil when there is none.
    pub policy: Option<Shared<AclPolicy>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Reply of `ACL.PolicyBatchRead` and `ACL.PolicyResolve`. Policies that do not exist are left out.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclPolicyBatchResponse {
    /// The policies.
    pub policies: List<Shared<AclPolicy>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Raft log entry that stores policies.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclPolicyBatchSetRequest {
    /// The policies.
    pub policies: List<Shared<AclPolicy>>,
}

/// Raft log entry that removes policies.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclPolicyBatchDeleteRequest {
    /// IDs of the policies to delete.
    #[wire("PolicyIDs")]
    pub policy_ids: List<GoStr>,
}

rpc_info!(query: AclPolicyGetRequest, AclPolicyListRequest, AclPolicyBatchGetRequest);
rpc_info!(write: AclPolicySetRequest, AclPolicyDeleteRequest);
has_query_meta!(AclPolicyResponse, AclPolicyBatchResponse, AclPolicyListResponse);
