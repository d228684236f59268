//! Templated policies. Service and node identities are templated policies too.
use crate::{
    Level::{self, Read, Write},
    Policy,
    Resource::{self, Acl, Agent, Key, Mesh, Node, Query, Service},
    Rule,
    rule::Rank,
};

/// Built-in policy, perhaps with a name to fill in.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Template {
    /// `TemplateName`.
    pub name: &'static str,
    /// `TemplateID`.
    pub id: &'static str,
    /// It needs the variable `Name`.
    pub takes_name: bool,
    /// Purpose, in a sentence.
    pub description: &'static str,
    /// The third part follows the variable in the rule's name; `None`: the rule covers all names.
    grants: &'static [(Resource, Level, Option<&'static str>)],
}

/// Every template, by name. Source: Consul 1.21.4.
pub static TEMPLATES: &[Template] = &[
    Template {
        name: "builtin/api-gateway",
        id: "00000000-0000-0000-0000-000000000008",
        takes_name: true,
        description: "Lets an API gateway register itself, and read the catalog and the settings of the mesh.",
        grants: &[(Mesh, Read, None), (Node, Read, None), (Service, Read, None), (Service, Write, Some(""))],
    },
    Template {
        name: "builtin/dns",
        id: "00000000-0000-0000-0000-000000000005",
        takes_name: false,
        description: "Lets DNS queries read nodes, services and prepared queries.",
        grants: &[(Node, Read, None), (Service, Read, None), (Query, Read, None)],
    },
    Template::NODE,
    Template {
        name: "builtin/nomad-client",
        id: "00000000-0000-0000-0000-000000000009",
        takes_name: false,
        description: "Lets a Nomad client register services, and read agents, nodes and keys.",
        grants: &[(Agent, Read, None), (Node, Read, None), (Service, Write, None), (Key, Read, None)],
    },
    Template {
        name: "builtin/nomad-server",
        id: "00000000-0000-0000-0000-000000000006",
        takes_name: false,
        description: "Lets a Nomad server manage ACLs, register services, and read agents and nodes.",
        grants: &[(Acl, Write, None), (Agent, Read, None), (Node, Read, None), (Service, Write, None)],
    },
    Template::SERVICE,
];

impl Template {
    /// Permissions of a node identity.
    pub const NODE: Self = Self {
        name: "builtin/node",
        id: "00000000-0000-0000-0000-000000000004",
        takes_name: true,
        description: "Lets an agent register its node, and read services.",
        grants: &[(Node, Write, Some("")), (Service, Read, None)],
    };

    /// Permissions of a service identity.
    pub const SERVICE: Self = Self {
        name: "builtin/service",
        id: "00000000-0000-0000-0000-000000000003",
        takes_name: true,
        description: "Lets a service register itself and its sidecar proxy, and read the catalog.",
        grants: &[
            (Service, Write, Some("")),
            (Service, Write, Some("-sidecar-proxy")),
            (Service, Read, None),
            (Node, Read, None),
        ],
    };

    /// Finds a template by its `TemplateName`.
    pub fn named(name: &[u8]) -> Option<&'static Self> {
        TEMPLATES.iter().find(|template| template.name.as_bytes() == name)
    }

    /// Policy for a name. The name is never parsed, so that it cannot add rules.
    pub fn policy(&self, name: &str) -> Policy {
        let implied = self.rules(name).filter(|rule| rule.resource == Service).map(|rule| rule.implied_intentions());
        Policy::of(self.rules(name).chain(implied).collect())
    }

    /// Rules for a name, in HCL.
    pub fn text(&self, name: &str) -> String {
        self.rules(name).map(|rule| format!("\n{rule:#}")).collect()
    }

    fn rules(&self, name: &str) -> impl Iterator<Item = Rule> {
        self.grants.iter().map(move |&(resource, level, suffix)| Rule {
            resource,
            is_prefix: resource.has_names() && suffix.is_none(),
            name: suffix.map(|suffix| format!("{name}{suffix}")).unwrap_or_default().into(),
            level,
            line: 0,
            rank: Rank::of(level),
        })
    }
}
