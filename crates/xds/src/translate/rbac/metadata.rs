//! The two forms of a rule on dynamic metadata, where the JWT filter leaves its claims.
//!
//! Rules are built with the field `metadata`, which every Envoy knows and newer ones deprecate.
use proconsul_envoy::{
    matcher::MetadataMatcher,
    rbac::{MetadataSource, Permission, Principal, Rbac, SourcedMetadata, permission::Rule, principal::Identifier},
};

/// The first Envoy that gets `sourced_metadata`. Older ones get what Consul 1.21 sends them.
pub(super) const SOURCED_SINCE: [u32; 3] = [1, 35, 0];

/// Replaces each `metadata` by a `sourced_metadata` of the same meaning.
pub(super) fn use_sourced(rules: &mut Rbac) {
    for policy in rules.policies.values_mut() {
        policy.principals.iter_mut().for_each(in_principal);
        policy.permissions.iter_mut().for_each(in_permission);
    }
}

fn in_principal(principal: &mut Principal) {
    match &mut principal.identifier {
        Some(Identifier::AndIds(set) | Identifier::OrIds(set)) => set.ids.iter_mut().for_each(in_principal),
        Some(Identifier::NotId(inner)) => in_principal(inner),
        Some(Identifier::Metadata(matcher)) => {
            principal.identifier = Some(Identifier::SourcedMetadata(sourced(matcher)))
        }
        _ => {}
    }
}

fn in_permission(permission: &mut Permission) {
    match &mut permission.rule {
        Some(Rule::AndRules(set) | Rule::OrRules(set)) => set.rules.iter_mut().for_each(in_permission),
        Some(Rule::NotRule(inner)) => in_permission(inner),
        Some(Rule::Metadata(matcher)) => permission.rule = Some(Rule::SourcedMetadata(sourced(matcher))),
        _ => {}
    }
}

fn sourced(matcher: &mut MetadataMatcher) -> SourcedMetadata {
    SourcedMetadata { metadata_matcher: Some(std::mem::take(matcher)), metadata_source: MetadataSource::Dynamic.into() }
}
