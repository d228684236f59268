//! ACL auth methods, which validate a credential from an external system (such as a JWT) at login, and their requests and replies.

use proconsul_msgpack::{GoStr, Value, Wire};

use crate::{
    GoDuration, List, Map, Secret, Shared,
    query::{QueryMeta, QueryOptions, WriteRequest},
    raft::RaftIndex,
    rpc::{has_query_meta, rpc_info},
    text_set::text_set,
};

text_set! {
    /// Type of an ACL auth method, which determines the kind of credential that it validates.
    pub enum AuthMethodType {
        /// Validates service account tokens of a Kubernetes cluster.
        Kubernetes = "kubernetes",
        /// Validates JWTs with the issuer's public keys.
        Jwt = "jwt",
        /// Authenticates users with an OpenID Connect provider, through a browser.
        Oidc = "oidc",
        /// Authenticates AWS IAM users and roles.
        AwsIam = "aws-iam",
    }
}

text_set! {
    /// Whether the ACL tokens that a login creates are local or global.
    pub enum TokenLocality {
        /// Not specified, which is treated as `local`.
        Unset = "",
        /// The tokens are valid only in the datacenter that created them.
        Local = "local",
        /// The tokens are valid in all datacenters. Only the primary datacenter can create them.
        Global = "global",
    }
}

/// An ACL auth method: the configuration for validating an external credential at login, in exchange for an ACL token.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclAuthMethod {
    /// The auth method's name, unique; it cannot be changed.
    pub name: GoStr,
    /// The auth method's type. It cannot be changed.
    #[wire("Type")]
    pub method_type: AuthMethodType,
    /// The auth method's name as user interfaces show it.
    pub display_name: GoStr,
    /// Human-readable description.
    #[wire(carrier)]
    pub description: GoStr,
    /// Lifetime of the tokens that this auth method creates. Zero means that they do not expire.
    #[wire("MaxTokenTTL")]
    pub max_token_ttl: GoDuration,
    /// Whether the tokens that this auth method creates are local or global.
    pub token_locality: TokenLocality,
    /// Configuration specific to the auth method's type. `Debug` output hides it, because it includes credentials.
    pub config: Secret<Map<Value>>,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// An auth method as `ACL.AuthMethodList` returns it, without its configuration.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclAuthMethodListStub {
    /// See [`AclAuthMethod::name`].
    pub name: GoStr,
    /// See [`AclAuthMethod::method_type`].
    #[wire("Type")]
    pub method_type: AuthMethodType,
    /// See [`AclAuthMethod::display_name`].
    pub display_name: GoStr,
    /// See [`AclAuthMethod::description`].
    #[wire(carrier)]
    pub description: GoStr,
    /// See [`AclAuthMethod::max_token_ttl`].
    #[wire("MaxTokenTTL")]
    pub max_token_ttl: GoDuration,
    /// See [`AclAuthMethod::token_locality`].
    pub token_locality: TokenLocality,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

impl From<&AclAuthMethod> for AclAuthMethodListStub {
    fn from(method: &AclAuthMethod) -> Self {
        Self {
            name: method.name.clone(),
            method_type: method.method_type.clone(),
            display_name: method.display_name.clone(),
            description: method.description.clone(),
            max_token_ttl: method.max_token_ttl,
            token_locality: method.token_locality.clone(),
            raft_index: method.raft_index,
        }
    }
}

/// `ACL.AuthMethodSet`: stores an auth method.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclAuthMethodSetRequest {
    /// The auth method.
    pub auth_method: AclAuthMethod,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// `ACL.AuthMethodDelete`: removes an auth method, with its binding rules and tokens. The reply is true.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclAuthMethodDeleteRequest {
    /// The auth method's name.
    pub auth_method_name: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// `ACL.AuthMethodRead`: one auth method.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclAuthMethodGetRequest {
    /// The auth method's name.
    pub auth_method_name: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// `ACL.AuthMethodList`: all auth methods.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclAuthMethodListRequest {
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Reply of `ACL.AuthMethodList`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclAuthMethodListResponse {
    /// The auth methods.
    pub auth_methods: List<Shared<AclAuthMethodListStub>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Reply of `ACL.AuthMethodRead`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclAuthMethodResponse {
    /// The auth method; nil when there is none.
    pub auth_method: Option<Shared<AclAuthMethod>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Raft log entry that stores auth methods.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclAuthMethodBatchSetRequest {
    /// The auth methods.
    pub auth_methods: List<Shared<AclAuthMethod>>,
}

/// Raft log entry that removes auth methods.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclAuthMethodBatchDeleteRequest {
    /// Names of the auth methods to delete.
    pub auth_method_names: List<GoStr>,
}

rpc_info!(query: AclAuthMethodGetRequest, AclAuthMethodListRequest);
rpc_info!(write: AclAuthMethodSetRequest, AclAuthMethodDeleteRequest);
has_query_meta!(AclAuthMethodResponse, AclAuthMethodListResponse);
