//! What a token or a role can be granted: links to policies and roles, service and node identities, and templated policies.

use proconsul_msgpack::{GoStr, Wire};

use crate::List;

/// A link to a policy or a role: by id once it is stored, by either in a request.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct AclLink {
    /// Its id, a UUID.
    #[wire("ID", carrier)]
    pub id: GoStr,
    /// Its name. In a reply it is the present one; it is not stored.
    pub name: GoStr,
}

/// The permissions that a service needs to register itself and its proxy, and to find others.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct AclServiceIdentity {
    /// The service.
    #[wire(carrier)]
    pub service_name: GoStr,
    /// Datacenters in which they hold. Nil or empty: all; for a local token: the token's datacenter.
    pub datacenters: List<GoStr>,
}

/// The permissions that a node's agent needs to register the node, and to find services.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct AclNodeIdentity {
    /// The node.
    #[wire(carrier)]
    pub node_name: GoStr,
    /// The one datacenter in which they hold.
    pub datacenter: GoStr,
}

/// Permissions from a built-in policy template, with its variables filled in.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct AclTemplatedPolicy {
    /// The template's id. Empty in a request: by name.
    #[wire("TemplateID")]
    pub template_id: GoStr,
    /// The template's name: `builtin/service`, `builtin/node`, `builtin/dns`...
    #[wire(carrier)]
    pub template_name: GoStr,
    /// Values to fill in. Nil for templates that want nothing.
    pub template_variables: Option<AclTemplatedPolicyVariables>,
    /// Datacenters in which they hold. Nil or empty: all.
    pub datacenters: List<GoStr>,
}

/// Values to fill in to a template.
#[derive(Wire, Clone, Debug, Default, PartialEq, Eq)]
pub struct AclTemplatedPolicyVariables {
    /// A name: of the service, of the node...
    pub name: GoStr,
}
