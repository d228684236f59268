//! Prints a token in its expanded form, with the rules of all its policies.
use std::collections::HashMap;

use proconsul_acl::Template;
use proconsul_msgpack::GoStr;
use proconsul_services::acl::synthetic_policy;
use proconsul_structs::{
    List,
    acl::{AclLink, AclNodeIdentity, AclPolicy, AclServiceIdentity, AclTemplatedPolicy, AclToken, ExpandedTokenInfo},
};

use super::text_output::{TextOutput, node, service, variable};

/// Adds the rules of a token, the rules of its roles, and the server's defaults.
pub(super) fn describe(out: &mut TextOutput, token: &AclToken, expanded: &ExpandedTokenInfo) {
    (out.width, out.step) = (0, "\t");
    let policies: HashMap<_, _> = expanded.expanded_policies.iter().flatten().map(|it| (&*it.id, &**it)).collect();
    let roles: HashMap<_, _> = expanded.expanded_roles.iter().flatten().map(|it| (&*it.id, it)).collect();
    linked(out, &token.policies, &policies);
    identities(out, &token.service_identities, &token.node_identities, &token.templated_policies);
    out.section("Roles", &token.roles, |out, link| {
        let Some(role) = roles.get(&*link.id.to_ascii_lowercase()) else { return };
        out.under(format!("Role Name: {}", role.name), |out| {
            out.field("ID", &role.id);
            out.field("Description", &role.description);
            linked(out, &role.policies, &policies);
            identities(out, &role.service_identities, &role.node_identities, &role.templated_policies);
        });
    });
    out.line("=== End of Authorizer Layer 0: Token ===");
    defaults(out, expanded);
}

fn linked(out: &mut TextOutput, links: &List<AclLink>, policies: &HashMap<&[u8], &AclPolicy>) {
    out.section("Policies", links, |out, link| {
        let Some(policy) = policies.get(&*link.id.to_ascii_lowercase()) else { return };
        out.under(format!("Policy Name: {}", policy.name), |out| {
            out.field("ID", &policy.id);
            rules(out, &policy.description, &policy.rules.to_str_lossy());
        });
    });
}

fn identities(
    out: &mut TextOutput,
    services: &List<AclServiceIdentity>,
    nodes: &List<AclNodeIdentity>,
    templated: &List<AclTemplatedPolicy>,
) {
    out.section("Service Identities", services, |out, it| {
        out.under(format!("Name: {}", service(it)), |out| synthetic(out, &Template::SERVICE, &it.service_name));
    });
    out.section("Node Identities", nodes, |out, it| {
        out.under(format!("Name: {}", node(it)), |out| synthetic(out, &Template::NODE, &it.node_name));
    });
    out.section("Templated Policies", templated, |out, policy| {
        out.under(&policy.template_name, |out| {
            out.parameters(policy);
            if let Some(template) = Template::named(&policy.template_name) {
                synthetic(out, template, &variable(&policy.template_variables).cloned().unwrap_or_default());
            }
        });
    });
}

fn synthetic(out: &mut TextOutput, template: &Template, name: &GoStr) {
    let policy = synthetic_policy(template, name, None);
    rules(out, &policy.description, policy.rules.to_str_lossy().trim_start());
}

fn rules(out: &mut TextOutput, description: &GoStr, rules: &str) {
    out.field("Description", description);
    out.under("Rules:", |out| out.line(rules));
    out.gap();
}

fn defaults(out: &mut TextOutput, expanded: &ExpandedTokenInfo) {
    out.line("=== Start of Authorizer Layer 2: Agent Configuration Defaults (Inherited) ===");
    out.field("Description", "Settings of the server that responded; each agent has separate settings");
    out.field("Resolved By Agent", format!("{:?}", expanded.resolved_by_agent.to_str_lossy()));
    out.gap();
    for (label, value, meaning) in [
        ("Default", &expanded.agent_acl_default_policy, "acl.default_policy decides where no rule matches"),
        (
            "Down",
            &expanded.agent_acl_down_policy,
            "acl.down_policy decides while the primary datacenter is unreachable",
        ),
    ] {
        out.under(format!("{label} Policy: {value}"), |out| out.field("Description", meaning));
        out.gap();
    }
}
