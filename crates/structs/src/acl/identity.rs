//! What a token or a role can be granted: links to policies and roles, service and node identities, and templated policies.

use proconsul_msgpack::{GoStr, Wire};

use crate::List;

/// A reference from a token or role to a policy or role. A request may give the ID or the name; the stored link uses the ID.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct AclLink {
    /// ID of the linked policy or role, a UUID.
    #[wire("ID", carrier)]
    pub id: GoStr,
    /// Name of the linked policy or role. A reply has the current name, which is looked up by the ID.
    pub name: GoStr,
}

/// An ACL service identity, which grants the permissions that a service needs to register itself and its proxy, and to discover other
/// services.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct AclServiceIdentity {
    /// The service.
    #[wire(carrier)]
    pub service_name: GoStr,
    /// Datacenters in which the identity is valid. Nil or empty means all datacenters, or, for a local token, the token's datacenter.
    pub datacenters: List<GoStr>,
}

/// An ACL node identity, which grants the permissions that an agent needs to register its node and to discover services.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct AclNodeIdentity {
    /// The node.
    #[wire(carrier)]
    pub node_name: GoStr,
    /// The only datacenter in which the identity is valid.
    pub datacenter: GoStr,
}

/// Permissions from a built-in policy template, with its variables filled in.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct AclTemplatedPolicy {
    /// The template's ID. If it is empty in a request, the template is looked up by name.
    #[wire("TemplateID")]
    pub template_id: GoStr,
    /// The template's name: `builtin/service`, `builtin/node`, `builtin/dns`...
    #[wire(carrier)]
    pub template_name: GoStr,
    /// Values of the template's variables. Nil for templates that have no variables.
    pub template_variables: Option<AclTemplatedPolicyVariables>,
    /// Datacenters in which the templated policy is valid. Nil or empty means all datacenters.
    pub datacenters: List<GoStr>,
}

/// Values of the variables of an ACL policy template.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct AclTemplatedPolicyVariables {
    /// The name that the template grants permissions for, such as a service name or a node name.
    pub name: GoStr,
}
