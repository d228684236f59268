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
    /// Kind of a token's id. Anything else counts as the accessor.
    pub enum AclTokenIdType {
        /// Secret id, which the token's owner shows.
        Secret = "secret",
        /// Accessor id, by which administrators refer to the token.
        Accessor = "accessor",
    }
}

/// A token: permissions for whoever shows its secret id.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclToken {
    /// Accessor id, by which it is referred to: a UUID that gives no permissions.
    #[wire("AccessorID")]
    pub accessor_id: GoStr,
    /// Secret id, which its owner shows: a UUID.
    #[wire("SecretID")]
    pub secret_id: Token,
    /// Description for people.
    #[wire(carrier)]
    pub description: GoStr,
    /// Policies whose permissions it has.
    pub policies: List<AclLink>,
    /// Roles whose permissions it has.
    pub roles: List<AclLink>,
    /// Services whose permissions it has.
    pub service_identities: List<AclServiceIdentity>,
    /// Nodes whose permissions it has.
    pub node_identities: List<AclNodeIdentity>,
    /// Permissions it has that are made from templates.
    pub templated_policies: List<AclTemplatedPolicy>,
    /// True if it holds only in the datacenter that made it, and is not replicated.
    pub local: bool,
    /// The auth method that it was made by; empty when a person made it.
    pub auth_method: GoStr,
    /// Time at which it expires. Nil: never.
    pub expiration_time: Option<Time>,
    /// In requests that make it: its lifetime, in place of the time at which it expires. Zero: not set.
    #[wire("ExpirationTTL")]
    pub expiration_ttl: GoDuration,
    /// Time of its creation.
    pub create_time: Time,
    /// A digest of its content, to replicate by. The server makes it.
    pub hash: Option<Bytes>,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// A token in a list.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenListStub {
    /// See [`AclToken::accessor_id`].
    #[wire("AccessorID")]
    pub accessor_id: GoStr,
    /// See [`AclToken::secret_id`]. `<hidden>` for those who may not change tokens.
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
    /// Raft indexes of its creation and its last change.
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

/// `ACL.BootstrapTokens`: makes the first token, once.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclInitialTokenBootstrapRequest {
    /// The secret id that the token is to have. Empty: the server chooses.
    pub bootstrap_secret: Token,
    /// Datacenter that handles the request: the primary one.
    pub datacenter: GoStr,
    /// Common options, although it is a write.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// `ACL.TokenSet`: stores a token.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenSetRequest {
    /// The token; with an accessor id, it must exist unless it is to be created.
    #[wire("ACLToken")]
    pub acl_token: AclToken,
    /// True if it is a new one, whose ids the caller has chosen.
    pub create: bool,
    /// Datacenter that handles the request. Servers forward it to the primary one, where global tokens are changed.
    pub datacenter: GoStr,
    /// Token of the caller.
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
    /// Token of the caller.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// `ACL.TokenRead`: one token, by either of its ids. Also `ACL.TokenClone`'s way to name what it copies.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenGetRequest {
    /// The id. It is hidden, since it may be the secret one.
    #[wire("TokenID")]
    pub token_id: Token,
    /// Kind of the id.
    #[wire("TokenIDType")]
    pub token_id_type: AclTokenIdType,
    /// Adds the policies and roles, with their content.
    pub expanded: bool,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common options. By its secret id, anybody may read the token that is shown.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// `ACL.TokenList`: tokens, by what they are linked to. At most one of the links is given.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenListRequest {
    /// Lists local tokens. Neither kind: both.
    pub include_local: bool,
    /// Lists global tokens.
    pub include_global: bool,
    /// Only those linked to the policy with this id.
    pub policy: GoStr,
    /// Only those linked to the role with this id.
    pub role: GoStr,
    /// Only those made by this auth method.
    pub auth_method: GoStr,
    /// Only those with an identity of this service.
    pub service_name: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Answer of `ACL.TokenList`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenListResponse {
    /// The tokens.
    pub tokens: List<Shared<AclTokenListStub>>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// `ACL.TokenBatchRead`: several tokens, for replication.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenBatchGetRequest {
    /// Their accessor ids.
    #[wire("AccessorIDs")]
    pub accessor_ids: List<GoStr>,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Answer of `ACL.TokenBatchRead`. Tokens that do not exist are left out.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenBatchResponse {
    /// The tokens.
    pub tokens: List<Shared<AclToken>>,
    /// True if some secret ids are replaced by `<hidden>`, since the caller may not see them.
    pub redacted: bool,
    /// True if some tokens are left out, since the caller may not see them.
    pub removed: bool,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Answer of `ACL.TokenRead`.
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
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Policies and roles of a token, including the policies of its roles, with what an agent adds when it tells the user.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct ExpandedTokenInfo {
    /// Policies.
    pub expanded_policies: List<Shared<AclPolicy>>,
    /// Roles.
    pub expanded_roles: List<Shared<AclRole>>,
    /// Policies of its namespace. Nil here always.
    #[wire("NamespaceDefaultPolicyIDs")]
    pub namespace_default_policy_ids: List<GoStr>,
    /// Roles of its namespace. Nil here always.
    #[wire("NamespaceDefaultRoleIDs")]
    pub namespace_default_role_ids: List<GoStr>,
    /// Default of the agent where no policy says anything: `allow` or `deny`. Servers leave it empty.
    #[wire("AgentACLDefaultPolicy")]
    pub agent_acl_default_policy: GoStr,
    /// Default of the agent when it cannot ask the servers. Servers leave it empty.
    #[wire("AgentACLDownPolicy")]
    pub agent_acl_down_policy: GoStr,
    /// The agent's node. Servers leave it empty.
    pub resolved_by_agent: GoStr,
}

/// Raft entry: stores tokens.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenBatchSetRequest {
    /// The tokens.
    pub tokens: List<Shared<AclToken>>,
    /// Stores each only if its modify index still equals the given index; zero means: if there is no such token.
    #[wire("CAS")]
    pub cas: bool,
    /// Allows links to what does not exist; for replication, which may get tokens first.
    pub allow_missing_links: bool,
    /// Refuses a token without any permissions; for logins.
    pub prohibit_unprivileged: bool,
    /// True if they come from another datacenter, whose tokens do not count as made here.
    pub from_replication: bool,
}

/// Raft entry: removes tokens.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenBatchDeleteRequest {
    /// Their accessor ids.
    #[wire("TokenIDs")]
    pub token_ids: List<GoStr>,
}

/// Raft entry: makes the first token.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclTokenBootstrapRequest {
    /// The token.
    pub token: AclToken,
    /// Index of the bootstrap that an operator has allowed to be repeated. Zero: none.
    pub reset_index: u64,
}

rpc_info!(query: AclInitialTokenBootstrapRequest, AclTokenGetRequest, AclTokenListRequest, AclTokenBatchGetRequest);
rpc_info!(write: AclTokenSetRequest, AclTokenDeleteRequest);
has_query_meta!(AclTokenResponse, AclTokenBatchResponse, AclTokenListResponse);
