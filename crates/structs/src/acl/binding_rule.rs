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
    /// Kind of thing that a binding rule links a token to.
    pub enum BindType {
        /// The identity of a service.
        Service = "service",
        /// The identity of a node.
        Node = "node",
        /// A role, if there is a role with that name.
        Role = "role",
        /// A policy, if there is a policy with that name.
        Policy = "policy",
        /// A template that is built in.
        TemplatedPolicy = "templated-policy",
    }
}

/// A rule of an auth method: tokens for identities that match get this link.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclBindingRule {
    /// Its id, a UUID. Empty in a request: a new one.
    #[wire("ID")]
    pub id: GoStr,
    /// Description for people.
    #[wire(carrier)]
    pub description: GoStr,
    /// The auth method. It cannot be changed.
    pub auth_method: GoStr,
    /// Filter expression that the facts about the identity must match. Empty: all do.
    pub selector: GoStr,
    /// Kind of thing that the token is linked to.
    pub bind_type: BindType,
    /// Its name, with `${...}` where a fact about the identity is to be filled in.
    pub bind_name: GoStr,
    /// For templates: the values to fill in, written like the name.
    pub bind_vars: Option<AclTemplatedPolicyVariables>,
    /// Raft indexes of its creation and its last change.
    #[wire(embed)]
    pub raft_index: RaftIndex,
}

/// `ACL.BindingRuleSet`: stores a binding rule.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclBindingRuleSetRequest {
    /// The rule; with an id, it must exist.
    pub binding_rule: AclBindingRule,
    /// Datacenter that handles the request. Empty: the local datacenter.
    pub datacenter: GoStr,
    /// Token of the caller.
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
    /// Token of the caller.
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
    /// Common options.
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
    /// Common options.
    #[wire(embed)]
    pub query_options: QueryOptions,
}

/// Answer of `ACL.BindingRuleList`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclBindingRuleListResponse {
    /// The rules.
    pub binding_rules: List<Shared<AclBindingRule>>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Answer of `ACL.BindingRuleRead`.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclBindingRuleResponse {
    /// The rule; nil when there is none.
    pub binding_rule: Option<Shared<AclBindingRule>>,
    /// Facts of the query.
    #[wire(embed)]
    pub query_meta: QueryMeta,
}

/// Raft entry: stores binding rules.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclBindingRuleBatchSetRequest {
    /// The rules.
    pub binding_rules: List<Shared<AclBindingRule>>,
}

/// Raft entry: removes binding rules.
#[derive(Wire, Clone, Debug, Default, PartialEq)]
pub struct AclBindingRuleBatchDeleteRequest {
    /// Their ids.
    #[wire("BindingRuleIDs")]
    pub binding_rule_ids: List<GoStr>,
}

rpc_info!(query: AclBindingRuleGetRequest, AclBindingRuleListRequest);
rpc_info!(write: AclBindingRuleSetRequest, AclBindingRuleDeleteRequest);
has_query_meta!(AclBindingRuleResponse, AclBindingRuleListResponse);
