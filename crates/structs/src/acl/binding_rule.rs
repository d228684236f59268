//! Binding rules, which decide the roles, policies and identities of the token that a login creates.

use proconsul_msgpack::{GoStr, Wire};

use super::AclTemplatedPolicyVariables;
use crate::{
    List, Shared,
    query::{QueryMeta, QueryOptions, WriteRequest},
    raft::RaftIndex,
    rpc::{has_query_meta, rpc_info},
    text_set::text_set,
};

text_set! {
    /// What a binding rule attaches to the token that a login creates.
    pub enum BindType {
        /// A service identity.
        Service = "service",
        /// A node identity.
        Node = "node",
        /// The login's token gets the ACL role that the binding rule's `bind_name` names, if that role exists.
        Role = "role",
        /// The login's token gets the ACL policy that the binding rule's `bind_name` names, if that policy exists.
        Policy = "policy",
        /// A templated policy, which is generated from a built-in template.
        TemplatedPolicy = "templated-policy",
    }
}

/// An ACL binding rule. If a login through its auth method matches the selector, the new token gets the role, policy or identity that the
/// rule names.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclBindingRule {
    /// The binding rule's ID, a UUID. Leave it empty in a request to create a new rule.
    #[wire("ID")]
    pub id: GoStr,
    /// Human-readable description.
    #[wire(carrier)]
    pub description: GoStr,
    /// Name of the auth method that the rule belongs to. It cannot be changed.
    pub auth_method: GoStr,
    /// Filter expression that the attributes of the authenticated identity must match. An empty selector matches every identity.
    pub selector: GoStr,
    /// What the rule attaches to the token, such as a role or a service identity.
    pub bind_type: BindType,
    /// Name of the role, policy or identity to attach. `${...}` placeholders are replaced with attributes of the authenticated identity.
    pub bind_name: GoStr,
    /// For a templated policy: the template's variables. They may contain the same `${...}` placeholders as `bind_name`.
    pub bind_vars: Option<AclTemplatedPolicyVariables>,
    /// Raft indexes at which this record was created and last modified.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// `ACL.BindingRuleSet`: stores a binding rule.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclBindingRuleSetRequest {
    /// The binding rule to store. If it has an ID, a rule with that ID must already exist.
    pub binding_rule: AclBindingRule,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// `ACL.BindingRuleDelete`: removes a binding rule. The reply is true.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclBindingRuleDeleteRequest {
    /// The rule's id.
    #[wire("BindingRuleID")]
    pub binding_rule_id: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// The caller's ACL token.
    #[wire(embed)]
    pub write_request: WriteRequest,
}

/// `ACL.BindingRuleRead`: one binding rule.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclBindingRuleGetRequest {
    /// The rule's id.
    #[wire("BindingRuleID")]
    pub binding_rule_id: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// `ACL.BindingRuleList`: all binding rules, or the rules of one auth method.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclBindingRuleListRequest {
    /// Only rules of this auth method. Empty: all.
    pub auth_method: GoStr,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Common read options, such as the ACL token, the consistency mode and the blocking query parameters.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Reply of `ACL.BindingRuleList`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclBindingRuleListResponse {
    /// The rules.
    pub binding_rules: List<Shared<AclBindingRule>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Reply of `ACL.BindingRuleRead`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclBindingRuleResponse {
    /// The rule; nil when there is none.
    pub binding_rule: Option<Shared<AclBindingRule>>,
    /// Query metadata, such as the index to use in the next blocking query and whether a leader is known.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Raft log entry that stores binding rules.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclBindingRuleBatchSetRequest {
    /// The rules.
    pub binding_rules: List<Shared<AclBindingRule>>,
}

/// Raft log entry that removes binding rules.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclBindingRuleBatchDeleteRequest {
    /// IDs of the binding rules to delete.
    #[wire("BindingRuleIDs")]
    pub binding_rule_ids: List<GoStr>,
}

rpc_info!(query: AclBindingRuleGetRequest, AclBindingRuleListRequest);
rpc_info!(write: AclBindingRuleSetRequest, AclBindingRuleDeleteRequest);
has_query_meta!(AclBindingRuleResponse, AclBindingRuleListResponse);
