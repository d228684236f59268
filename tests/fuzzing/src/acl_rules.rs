//! ACL rules.
use std::sync::Arc;

use proconsul_acl::{Decision, Level, Policy, PolicySet, Question, Resource, Scope};

/// Reads rules. Accepted ones read the same when they are stored, and the index finds the rule that a scan finds.
pub fn acl_rules(data: &[u8]) {
    let stored = Policy::parse_stored(data);
    let Ok(policy) = Policy::parse(data).map(Arc::new) else { return };
    assert!(stored.is_ok_and(|stored| stored.rules().eq(policy.rules())));
    let set = PolicySet::new(vec![Arc::clone(&policy)]);
    for asked in policy.rules().filter(|rule| rule.resource.has_names() && rule.resource != Resource::Intention) {
        let (resource, name) = (asked.resource, format!("{}b", asked.name));
        let covering = || {
            policy.rules().filter(|rule| {
                rule.resource == resource
                    && if rule.is_prefix { name.starts_with(&*rule.name) } else { name == *rule.name }
            })
        };
        let found = match set.decide(Question { resource, level: Level::Read, scope: Scope::Name(name.as_bytes()) }) {
            // A rule in another letter case may only deny.
            Decision::Deny(rule) if resource.ignores_case() && !covering().any(|own| own == rule) => continue,
            Decision::Allow(rule) | Decision::Deny(rule) => Some(rule),
            Decision::Default => None,
        };
        assert_eq!(found, covering().max_by_key(|rule| (!rule.is_prefix, rule.name.len())));
    }
}
