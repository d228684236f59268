//! Expanded form of a token: its roles, and every policy that it has in any way.
use proconsul_acl::Template;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_rights::synthetic_policy;
use proconsul_state::WatchSet;
use proconsul_structs::{
    List, Shared,
    acl::{
        AclLink, AclNodeIdentity, AclPolicy, AclRole, AclServiceIdentity, AclTemplatedPolicy, AclToken,
        ExpandedTokenInfo,
    },
};

use super::{AclSettings, DownPolicy, grants::keep_first, stored::Stored};
use crate::{View, methods::go_list::nil_if_empty};

/// Lists stored policies first, then the policies of identities, then templated policies.
pub(super) fn expand(
    View { at, context, .. }: View<'_>,
    settings: &AclSettings,
    token: &AclToken,
    watches: &mut WatchSet,
) -> Result<ExpandedTokenInfo, Fault> {
    let roles = AclRole::batch(at, &ids([&token.roles]), watches)?;
    let links = [&token.policies].into_iter().chain(roles.iter().map(|role| &role.policies));
    let mut policies = AclPolicy::batch(at, &ids(links), watches)?;
    let inherited = roles.iter().flat_map(|role| of_identities(&role.service_identities, &role.node_identities));
    policies.extend(last_of_each(of_identities(&token.service_identities, &token.node_identities).chain(inherited)));
    let inherited = roles.iter().flat_map(|role| &role.templated_policies);
    policies.extend(last_of_each(token.templated_policies.iter().chain(inherited).flatten().filter_map(of_templated)));
    Ok(ExpandedTokenInfo {
        expanded_policies: nil_if_empty(policies),
        expanded_roles: nil_if_empty(roles),
        agent_acl_default_policy: if settings.default_allow { "allow" } else { "deny" }.into(),
        agent_acl_down_policy: name_of(settings.down_policy).into(),
        resolved_by_agent: context.node.clone(),
        ..ExpandedTokenInfo::default()
    })
}

fn ids<'a>(links: impl IntoIterator<Item = &'a List<AclLink>>) -> List<GoStr> {
    let mut ids = nil_if_empty(links.into_iter().flatten().flatten().map(|link| link.id.clone()));
    keep_first(&mut ids, GoStr::clone);
    ids
}

fn last_of_each(policies: impl DoubleEndedIterator<Item = AclPolicy>) -> impl Iterator<Item = Shared<AclPolicy>> {
    let mut policies = nil_if_empty(policies.rev());
    keep_first(&mut policies, |policy| policy.id.clone());
    policies.into_iter().flatten().rev().map(Shared::from)
}

fn of_identities(
    services: &List<AclServiceIdentity>,
    nodes: &List<AclNodeIdentity>,
) -> impl DoubleEndedIterator<Item = AclPolicy> {
    let of_service =
        |it: &AclServiceIdentity| synthetic_policy(&Template::SERVICE, &it.service_name, it.datacenters.clone());
    let of_node =
        |it: &AclNodeIdentity| synthetic_policy(&Template::NODE, &it.node_name, Some(vec![it.datacenter.clone()]));
    services.iter().flatten().map(of_service).chain(nodes.iter().flatten().map(of_node))
}

fn of_templated(policy: &AclTemplatedPolicy) -> Option<AclPolicy> {
    let name = policy.template_variables.clone().unwrap_or_default().name;
    Some(synthetic_policy(Template::named(&policy.template_name)?, &name, policy.datacenters.clone()))
}

fn name_of(policy: DownPolicy) -> &'static str {
    match policy {
        DownPolicy::Allow => "allow",
        DownPolicy::Deny => "deny",
        DownPolicy::ExtendCache => "extend-cache",
        DownPolicy::AsyncCache => "async-cache",
    }
}
