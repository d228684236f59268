//! Records that every cluster has.

use proconsul_structs::acl::AclPolicy;

/// Accessor id of the token that stands for callers without one.
pub const ANONYMOUS_ACCESSOR: &str = "00000000-0000-0000-0000-000000000002";
/// Secret id of that token.
pub const ANONYMOUS_SECRET: &str = "anonymous";

/// Resources of a built-in policy, in the order of its text.
const RESOURCES: [&str; 12] =
    ["acl", "agent", "event", "key", "keyring", "node", "operator", "mesh", "peering", "query", "service", "session"];

/// Policy that gives one level of access to everything. It cannot be deleted, and only its name and description can change.
#[derive(Clone, Copy, Debug)]
pub struct BuiltinPolicy {
    /// Id, the same in every cluster.
    pub id: &'static str,
    /// Name at its creation.
    pub name: &'static str,
    level: &'static str,
    /// The level in the words of the description.
    access: &'static str,
}

impl BuiltinPolicy {
    /// Policy of management tokens.
    pub const MANAGEMENT: Self = Self {
        id: "00000000-0000-0000-0000-000000000001",
        name: "global-management",
        level: "write",
        access: "read and write",
    };
    /// Every built-in policy.
    pub const ALL: [Self; 2] = [
        Self::MANAGEMENT,
        Self {
            id: "00000000-0000-0000-0000-000000000002",
            name: "builtin/global-read-only",
            level: "read",
            access: "read-only",
        },
    ];

    /// Finds a built-in policy by its id.
    pub fn with_id(id: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|policy| policy.id.as_bytes() == id)
    }

    /// Record without a hash. Consul's servers compare its rules byte for byte with their own.
    pub fn record(self) -> AclPolicy {
        AclPolicy {
            id: self.id.into(),
            name: self.name.into(),
            description: format!("A built-in policy that grants {} access to all Consul features", self.access).into(),
            rules: RESOURCES.map(|resource| rule(resource, self.level)).concat().into(),
            ..AclPolicy::default()
        }
    }
}

fn rule(resource: &str, level: &str) -> String {
    match resource {
        "acl" | "keyring" | "operator" | "mesh" | "peering" => format!("\n{resource} = \"{level}\""),
        "service" => format!("\nservice_prefix \"\" {{\n\tpolicy = \"{level}\"\n\tintentions = \"{level}\"\n}}"),
        _ => format!("\n{resource}_prefix \"\" {{\n\tpolicy = \"{level}\"\n}}"),
    }
}
