//! Text of a token with all its rules.
use std::collections::HashMap;

use proconsul_acl::Template;
use proconsul_msgpack::GoStr;
use proconsul_services::acl::synthetic_policy;
use proconsul_structs::{
    List,
    acl::{AclLink, AclNodeIdentity, AclPolicy, AclServiceIdentity, AclTemplatedPolicy, AclToken, ExpandedTokenInfo},
};

use super::sheet::{Sheet, node, service, variable};

/// Adds the rules of a token, those of its roles, and the server's defaults.
pub(super) fn describe(sheet: &mut Sheet, token: &AclToken, expanded: &ExpandedTokenInfo) {
    (sheet.width, sheet.step) = (0, "\t");
    let policies: HashMap<_, _> = expanded.expanded_policies.iter().flatten().map(|it| (&*it.id, &**it)).collect();
    let roles: HashMap<_, _> = expanded.expanded_roles.iter().flatten().map(|it| (&*it.id, it)).collect();
    linked(sheet, &token.policies, &policies);
    identities(sheet, &token.service_identities, &token.node_identities, &token.templated_policies);
    sheet.section("Roles", &token.roles, |sheet, link| {
        let Some(role) = roles.get(&*link.id.to_ascii_lowercase()) else { return };
        sheet.under(format!("Role Name: {}", role.name), |sheet| {
            sheet.field("ID", &role.id);
            sheet.field("Description", &role.description);
            linked(sheet, &role.policies, &policies);
            identities(sheet, &role.service_identities, &role.node_identities, &role.templated_policies);
        });
    });
    sheet.line("=== End of Authorizer Layer 0: Token ===");
    defaults(sheet, expanded);
}

fn linked(sheet: &mut Sheet, links: &List<AclLink>, policies: &HashMap<&[u8], &AclPolicy>) {
    sheet.section("Policies", links, |sheet, link| {
        let Some(policy) = policies.get(&*link.id.to_ascii_lowercase()) else { return };
        sheet.under(format!("Policy Name: {}", policy.name), |sheet| {
            sheet.field("ID", &policy.id);
            rules(sheet, &policy.description, &policy.rules.to_str_lossy());
        });
    });
}

fn identities(
    sheet: &mut Sheet,
    services: &List<AclServiceIdentity>,
    nodes: &List<AclNodeIdentity>,
    templated: &List<AclTemplatedPolicy>,
) {
    sheet.section("Service Identities", services, |sheet, it| {
        sheet.under(format!("Name: {}", service(it)), |sheet| synthetic(sheet, &Template::SERVICE, &it.service_name));
    });
    sheet.section("Node Identities", nodes, |sheet, it| {
        sheet.under(format!("Name: {}", node(it)), |sheet| synthetic(sheet, &Template::NODE, &it.node_name));
    });
    sheet.section("Templated Policies", templated, |sheet, policy| {
        sheet.under(&policy.template_name, |sheet| {
            sheet.parameters(policy);
            if let Some(template) = Template::named(&policy.template_name) {
                synthetic(sheet, template, &variable(&policy.template_variables).cloned().unwrap_or_default());
            }
        });
    });
}

fn synthetic(sheet: &mut Sheet, template: &Template, name: &GoStr) {
    let policy = synthetic_policy(template, name, None);
    rules(sheet, &policy.description, policy.rules.to_str_lossy().trim_start());
}

fn rules(sheet: &mut Sheet, description: &GoStr, rules: &str) {
    sheet.field("Description", description);
    sheet.under("Rules:", |sheet| sheet.line(rules));
    sheet.gap();
}

fn defaults(sheet: &mut Sheet, expanded: &ExpandedTokenInfo) {
    sheet.line("=== Start of Authorizer Layer 2: Agent Configuration Defaults (Inherited) ===");
    sheet.field("Description", "Settings of the server that answered; each agent has its own");
    sheet.field("Resolved By Agent", format!("{:?}", expanded.resolved_by_agent.to_str_lossy()));
    sheet.gap();
    for (label, value, meaning) in [
        ("Default", &expanded.agent_acl_default_policy, "acl.default_policy decides where no rule matches"),
        (
            "Down",
            &expanded.agent_acl_down_policy,
            "acl.down_policy decides while the primary datacenter gives no answer",
        ),
    ] {
        sheet.under(format!("{label} Policy: {value}"), |sheet| sheet.field("Description", meaning));
        sheet.gap();
    }
}
