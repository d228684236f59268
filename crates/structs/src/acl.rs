//! Access control: tokens get their permissions from policies and roles. Auth methods and binding rules issue tokens to callers that
//! prove their identity.
//!
//! Each kind of record comes with the requests and replies of its methods, and with the Raft log entries that the leader writes. Requests
//! name a datacenter, and log entries do not.

mod auth_method; // auth methods, which check proofs of identity
mod authorize; // checks of a token's permissions by a server
mod binding_rule; // binding rules, which grant permissions at a login
mod identity; // links, service and node identities, and templated policies
mod login; // login and logout
mod policy; // named sets of rules
mod replication; // the status of ACL replication
mod role; // named sets of policies and identities
mod token; // tokens, which identify callers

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
