//! ACL: access control. Tokens have permissions by policies and roles; auth methods and binding rules give tokens to those who can
//! prove who they are.
//!
//! For each noun there is the record itself, the requests and replies of its methods, and what the leader writes to the log.
//! Requests name a datacenter; the log's entries do not.

mod auth_method; // auth methods, which check proofs of identity
mod authorize; // checks of a token's permissions by a server
mod binding_rule; // links that a token gets by a proof of identity
mod identity; // permissions of services and nodes, without a policy of their own
mod login; // login by a proof of identity, and logout
mod policy; // named sets of rules
mod replication; // copies of another datacenter's records
mod role; // named sets of policies and identities
mod token; // tokens, by which callers are known

pub use auth_method::{
    AclAuthMethod, AclAuthMethodBatchDeleteRequest, AclAuthMethodBatchSetRequest, AclAuthMethodDeleteRequest,
    AclAuthMethodGetRequest, AclAuthMethodListRequest, AclAuthMethodListResponse, AclAuthMethodListStub,
    AclAuthMethodResponse, AclAuthMethodSetRequest, AuthMethodType, TokenLocality,
};
pub use authorize::{AclAuthorizationRequest, AclAuthorizationResponse, AclResource, RemoteAclAuthorizationRequest};
pub use binding_rule::{
    AclBindingRule, AclBindingRuleBatchDeleteRequest, AclBindingRuleBatchSetRequest, AclBindingRuleDeleteRequest,
    AclBindingRuleGetRequest, AclBindingRuleListRequest, AclBindingRuleListResponse, AclBindingRuleResponse,
    AclBindingRuleSetRequest, BindType,
};
pub use identity::{AclLink, AclNodeIdentity, AclServiceIdentity, AclTemplatedPolicy, AclTemplatedPolicyVariables};
pub use login::{AclLoginParams, AclLoginRequest, AclLogoutRequest};
pub use policy::{
    AclPolicy, AclPolicyBatchDeleteRequest, AclPolicyBatchGetRequest, AclPolicyBatchResponse, AclPolicyBatchSetRequest,
    AclPolicyDeleteRequest, AclPolicyGetRequest, AclPolicyListRequest, AclPolicyListResponse, AclPolicyListStub,
    AclPolicyResponse, AclPolicySetRequest,
};
pub use replication::{AclReplicationStatus, AclReplicationType};
pub use role::{
    AclRole, AclRoleBatchDeleteRequest, AclRoleBatchGetRequest, AclRoleBatchResponse, AclRoleBatchSetRequest,
    AclRoleDeleteRequest, AclRoleGetRequest, AclRoleListRequest, AclRoleListResponse, AclRoleResponse,
    AclRoleSetRequest,
};
pub use token::{
    AclInitialTokenBootstrapRequest, AclToken, AclTokenBatchDeleteRequest, AclTokenBatchGetRequest,
    AclTokenBatchResponse, AclTokenBatchSetRequest, AclTokenBootstrapRequest, AclTokenDeleteRequest,
    AclTokenGetRequest, AclTokenIdType, AclTokenListRequest, AclTokenListResponse, AclTokenListStub, AclTokenResponse,
    AclTokenSetRequest, ExpandedTokenInfo,
};
