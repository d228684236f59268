//! Methods of the service `ACL`: tokens, policies, roles and logins.

use proconsul_msgpack::GoStr;

use super::methods;
use crate::{acl::*, query::DcSpecificRequest};

methods! { "ACL" {
    /// Bootstraps the ACL system by creating the initial management token.
    BootstrapTokens(AclInitialTokenBootstrapRequest) -> AclToken;
    /// Exchanges an external credential, such as a JWT, for an ACL token.
    Login(AclLoginRequest) -> AclToken;
    /// Deletes the caller's token, which a login created.
    Logout(AclLogoutRequest) -> bool;
    /// Checks the permissions of the caller's token.
    Authorize(RemoteAclAuthorizationRequest) -> Vec<AclAuthorizationResponse>;
    /// Reads the status of ACL replication from the primary datacenter.
    ReplicationStatus(DcSpecificRequest) -> AclReplicationStatus;
    /// Reads one token, by its accessor ID or its secret ID.
    TokenRead(AclTokenGetRequest) -> AclTokenResponse;
    /// Lists tokens, optionally filtered by policy, role, auth method or service identity.
    TokenList(AclTokenListRequest) -> AclTokenListResponse;
    /// Reads several tokens, for replication.
    TokenBatchRead(AclTokenBatchGetRequest) -> AclTokenBatchResponse;
    /// Stores a token.
    TokenSet(AclTokenSetRequest) -> AclToken;
    /// Clones a token's permissions into a new token. Only the request's accessor ID and description are used.
    TokenClone(AclTokenSetRequest) -> AclToken;
    /// Removes a token. The reply is its accessor id.
    TokenDelete(AclTokenDeleteRequest) -> GoStr;
    /// Reads one policy, by id or by name.
    PolicyRead(AclPolicyGetRequest) -> AclPolicyResponse;
    /// Lists all policies, without their rules.
    PolicyList(AclPolicyListRequest) -> AclPolicyListResponse;
    /// Reads several policies, for replication.
    PolicyBatchRead(AclPolicyBatchGetRequest) -> AclPolicyBatchResponse;
    /// Reads the requested policies that the caller's token is linked to.
    PolicyResolve(AclPolicyBatchGetRequest) -> AclPolicyBatchResponse;
    /// Stores a policy.
    PolicySet(AclPolicySetRequest) -> AclPolicy;
    /// Removes a policy. The reply is its name.
    PolicyDelete(AclPolicyDeleteRequest) -> GoStr;
    /// Reads one role, by id or by name.
    RoleRead(AclRoleGetRequest) -> AclRoleResponse;
    /// Lists all roles, or the roles that are linked to a given policy.
    RoleList(AclRoleListRequest) -> AclRoleListResponse;
    /// Reads several roles, for replication.
    RoleBatchRead(AclRoleBatchGetRequest) -> AclRoleBatchResponse;
    /// Reads the requested roles that the caller's token is linked to.
    RoleResolve(AclRoleBatchGetRequest) -> AclRoleBatchResponse;
    /// Stores a role.
    RoleSet(AclRoleSetRequest) -> AclRole;
    /// Removes a role. The reply is its name.
    RoleDelete(AclRoleDeleteRequest) -> GoStr;
    /// Reads one binding rule.
    BindingRuleRead(AclBindingRuleGetRequest) -> AclBindingRuleResponse;
    /// Lists binding rules of all auth methods or of one auth method.
    BindingRuleList(AclBindingRuleListRequest) -> AclBindingRuleListResponse;
    /// Stores a binding rule.
    BindingRuleSet(AclBindingRuleSetRequest) -> AclBindingRule;
    /// Removes a binding rule.
    BindingRuleDelete(AclBindingRuleDeleteRequest) -> bool;
    /// Reads one auth method.
    AuthMethodRead(AclAuthMethodGetRequest) -> AclAuthMethodResponse;
    /// Lists all auth methods, without their configuration.
    AuthMethodList(AclAuthMethodListRequest) -> AclAuthMethodListResponse;
    /// Stores an auth method.
    AuthMethodSet(AclAuthMethodSetRequest) -> AclAuthMethod;
    /// Removes an auth method, with its binding rules and tokens.
    AuthMethodDelete(AclAuthMethodDeleteRequest) -> bool;
} }
