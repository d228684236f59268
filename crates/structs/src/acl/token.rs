//! ACL tokens, which identify callers.

use bytes::Bytes;
use proconsul_msgpack::{GoStr, Time, Wire};

use super::{AclLink, AclNodeIdentity, AclPolicy, AclRole, AclServiceIdentity, AclTemplatedPolicy};
use crate::{
    GoDuration, List, Shared, Token,
    query::{QueryMeta, QueryOptions, WriteRequest},
    raft::RaftIndex,
    rpc::{has_query_meta, rpc_info},
    text_set::text_set,
};

text_set! {
    /// Says whether an ID is a token's secret ID or its accessor ID. An unknown value is treated as the accessor ID.
    pub enum AclTokenIdType {
        /// The secret ID, which the token's holder presents in requests.
        Secret = "secret",
        /// Accessor id, by which administrators refer to the token.
        Accessor = "accessor",
    }
}

/// An ACL token. It grants its permissions to any caller that presents its secret ID.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclToken {
    /// The accessor ID: a UUID that identifies the token but grants no permissions.
    #[wire("AccessorID")]
    pub accessor_id: GoStr,
    /// The secret ID: the UUID that the token's holder presents in requests.
    #[wire("SecretID")]
    pub secret_id: Token,
    /// Human-readable description.
    #[wire(carrier)]
    pub description: GoStr,
    /// Policies that are linked to the token.
    pub policies: List<AclLink>,
    /// Roles that are linked to the token.
    pub roles: List<AclLink>,
    /// Service identities that the token has.
    pub service_identities: List<AclServiceIdentity>,
    /// Node identities that the token has.
    pub node_identities: List<AclNodeIdentity>,
    /// Templated policies that the token has.
    pub templated_policies: List<AclTemplatedPolicy>,
    /// True if the token is valid only in the datacenter that created it, and is not replicated.
    pub local: bool,
    /// Name of the auth method that created the token. Empty if the token was not created by a login.
    pub auth_method: GoStr,
    /// Time at which the token expires. Nil if it never expires.
    pub expiration_time: Option<Time>,
    /// In a request that creates a token: the token's lifetime, as an alternative to `expiration_time`. Zero means not set.
    #[wire("ExpirationTTL")]
    pub expiration_ttl: GoDuration,
    /// Time at which the token was created.
    pub create_time: Time,
    /// Hash of the record's content, computed by the server. Replication between datacenters compares it to detect changes.
    pub hash: Option<Bytes>,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// An ACL token as `ACL.TokenList` returns it.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenListStub {
    /// See [`AclToken::accessor_id`].
    #[wire("AccessorID")]
    pub accessor_id: GoStr,
    /// See [`AclToken::secret_id`]. It is replaced by `<hidden>` if the caller lacks ACL write permission.
    #[wire("SecretID")]
    pub secret_id: Token,
    /// See [`AclToken::description`].
    #[wire(carrier)]
    pub description: GoStr,
    /// See [`AclToken::policies`].
    pub policies: List<AclLink>,
    /// See [`AclToken::roles`].
    pub roles: List<AclLink>,
    /// See [`AclToken::service_identities`].
    pub service_identities: List<AclServiceIdentity>,
    /// See [`AclToken::node_identities`].
    pub node_identities: List<AclNodeIdentity>,
    /// See [`AclToken::templated_policies`].
    pub templated_policies: List<AclTemplatedPolicy>,
    /// See [`AclToken::local`].
    pub local: bool,
    /// See [`AclToken::auth_method`].
    pub auth_method: GoStr,
    /// See [`AclToken::expiration_time`].
    pub expiration_time: Option<Time>,
    /// See [`AclToken::create_time`].
    pub create_time: Time,
    /// See [`AclToken::hash`].
    pub hash: Option<Bytes>,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

impl From<&AclToken> for AclTokenListStub {
    fn from(token: &AclToken) -> Self {
        let token = token.clone();
        Self {
            accessor_id: token.accessor_id,
            secret_id: token.secret_id,
            description: token.description,
            policies: token.policies,
            roles: token.roles,
            service_identities: token.service_identities,
            node_identities: token.node_identities,
            templated_policies: token.templated_policies,
            local: token.local,
            auth_method: token.auth_method,
            expiration_time: token.expiration_time,
            create_time: token.create_time,
            hash: token.hash,
            raft_index: token.raft_index,
        }
    }
}

/// Request of `ACL.BootstrapTokens`, which creates the initial management token. It succeeds only once, unless an operator resets the
/// bootstrap.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclInitialTokenBootstrapRequest {
    /// The secret id that the token is to have. Empty: the server chooses.
    pub bootstrap_secret: Token,
    /// Datacenter that handles the request: the primary one.
    pub datacenter: GoStr,
    /// Common read options. The request embeds these although it is a write.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// `ACL.TokenSet`: stores a token.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenSetRequest {
    /// The token to store. If it has an accessor ID and `create` is false, the token must already exist.
    #[wire("ACLToken")]
    pub acl_token: AclToken,
    /// If true, a new token is created even though the caller has supplied its IDs.
    pub create: bool,
    /// Datacenter that handles the request. Servers forward it to the primary one, where global tokens are changed.
    pub datacenter: GoStr,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// `ACL.TokenDelete`: removes a token. The reply is its accessor id.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenDeleteRequest {
    /// The token's accessor id.
    #[wire("TokenID")]
    pub token_id: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// Request of `ACL.TokenRead`, which reads one token by its accessor ID or its secret ID.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenGetRequest {
    /// The token's accessor ID or secret ID. `Debug` output hides it, because it may be the secret ID.
    #[wire("TokenID")]
    pub token_id: Token,
    /// Whether `token_id` is the accessor ID or the secret ID.
    #[wire("TokenIDType")]
    pub token_id_type: AclTokenIdType,
    /// If true, the reply also contains the token's policies and roles in full.
    pub expanded: bool,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common read options, including the caller's ACL token. Reading a token by its secret ID needs no permission.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Request of `ACL.TokenList`, which lists tokens. At most one of the policy, role, auth method and service name filters may be set.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenListRequest {
    /// If true, local tokens are listed. If neither this nor `include_global` is set, both kinds are listed.
    pub include_local: bool,
    /// Lists global tokens.
    pub include_global: bool,
    /// If set, lists only the tokens that are linked to the policy with this ID.
    pub policy: GoStr,
    /// If set, lists only the tokens that are linked to the role with this ID.
    pub role: GoStr,
    /// If set, lists only the tokens that this auth method created.
    pub auth_method: GoStr,
    /// If set, lists only the tokens that have a service identity for this service.
    pub service_name: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Reply of `ACL.TokenList`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenListResponse {
    /// The tokens.
    pub tokens: List<Shared<AclTokenListStub>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// `ACL.TokenBatchRead`: several tokens, for replication.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenBatchGetRequest {
    /// Accessor IDs of the tokens to read.
    #[wire("AccessorIDs")]
    pub accessor_ids: List<GoStr>,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Reply of `ACL.TokenBatchRead`. Tokens that do not exist are left out.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenBatchResponse {
    /// The tokens.
    pub tokens: List<Shared<AclToken>>,
    /// True if some secret ids are replaced by `<hidden>`, since the caller may not see them.
    pub redacted: bool,
    /// True if some tokens are left out, since the caller may not see them.
    pub removed: bool,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Reply of `ACL.TokenRead`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenResponse {
    /// The token; nil when there is none.
    pub token: Option<Shared<AclToken>>,
    /// True if its secret id is replaced by `<hidden>`, since the caller may not see it.
    pub redacted: bool,
    /// The datacenter whose server answered.
    pub source_datacenter: GoStr,
    /// Policies and roles of the token, when they were asked for.
    #[wire(embed)]
    pub expanded: ExpandedTokenInfo,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// The details that an expanded token read adds: the token's roles, its policies (including its roles' policies), and the agent's ACL
/// settings.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ExpandedTokenInfo {
    /// The token's policies in full, including the policies of its roles.
    pub expanded_policies: List<Shared<AclPolicy>>,
    /// The token's roles in full.
    pub expanded_roles: List<Shared<AclRole>>,
    /// IDs of the default policies of the token's namespace. Namespaces are a Consul Enterprise feature, so this implementation leaves it
    /// nil.
    #[wire("NamespaceDefaultPolicyIDs")]
    pub namespace_default_policy_ids: List<GoStr>,
    /// IDs of the default roles of the token's namespace. Namespaces are a Consul Enterprise feature, so this implementation leaves it nil.
    #[wire("NamespaceDefaultRoleIDs")]
    pub namespace_default_role_ids: List<GoStr>,
    /// The agent's default ACL policy (`allow` or `deny`), which applies when no rule matches. Servers leave it empty.
    #[wire("AgentACLDefaultPolicy")]
    pub agent_acl_default_policy: GoStr,
    /// The agent's ACL down policy, which applies when the agent cannot reach the servers to resolve a token. Servers leave it empty.
    #[wire("AgentACLDownPolicy")]
    pub agent_acl_down_policy: GoStr,
    /// Node name of the agent that resolved the token. Servers leave it empty.
    pub resolved_by_agent: GoStr,
}

/// Raft log entry that stores tokens.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenBatchSetRequest {
    /// The tokens.
    pub tokens: List<Shared<AclToken>>,
    /// Check-and-set: each token is stored only if its modify index equals the stored token's. An index of zero requires that the token
    /// does not exist.
    #[wire("CAS")]
    pub cas: bool,
    /// Allows links to records that do not exist. Replication needs this, because a token may arrive before its policies and roles.
    pub allow_missing_links: bool,
    /// If true, a token without any policy, role or identity is rejected. Logins set this.
    pub prohibit_unprivileged: bool,
    /// True if the tokens were replicated from the primary datacenter. Local tokens are then rejected, and a token's auth method need not
    /// exist in this datacenter.
    pub from_replication: bool,
}

/// Raft log entry that removes tokens.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenBatchDeleteRequest {
    /// Accessor IDs of the tokens to delete.
    #[wire("TokenIDs")]
    pub token_ids: List<GoStr>,
}

/// Raft log entry that bootstraps the ACL system by creating the initial management token.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenBootstrapRequest {
    /// The token.
    pub token: AclToken,
    /// To bootstrap again: the Raft index of the previous bootstrap, which an operator has supplied. Zero if no reset was requested.
    pub reset_index: u64,
}

rpc_info!(query: AclInitialTokenBootstrapRequest, AclTokenGetRequest, AclTokenListRequest, AclTokenBatchGetRequest);
rpc_info!(write: AclTokenSetRequest, AclTokenDeleteRequest);
has_query_meta!(AclTokenResponse, AclTokenBatchResponse, AclTokenListResponse);
