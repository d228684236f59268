//! Finds the parts of a policy that Consul accepts and then ignores. Such a part may be a denial, so a new policy must have none.
use std::collections::HashSet;

use proconsul_hcl::{Form, Item, Name, Value};
use proconsul_types::internal::GoQuoted;

use crate::{
    Resource, RulesError,
    language::{Labelled, block_name},
};

/// Blocks of Consul Enterprise and of other versions of Consul. They have no effect here, but one text may be written for both.
const FOREIGN_BLOCKS: [&str; 7] =
    ["namespace", "namespace_prefix", "partition", "partition_prefix", "identity", "identity_prefix", SENTINEL];

/// The block of Consul Enterprise that stands inside a rule.
const SENTINEL: &str = "sentinel";

/// Checks that the whole text is read. In JSON, a missing comma silently ends the object.
pub(crate) fn check_syntax(text: &str) -> Result<(), RulesError> {
    proconsul_hcl::strict_items(text).map(drop).map_err(|error| RulesError::Ignored(format!("At {error}")))
}

/// Checks the names at the top of a policy, and the levels of the resources without names.
pub(crate) fn check_resources(items: &[Item]) -> Result<(), RulesError> {
    let (named, plain): (Vec<_>, Vec<_>) = Resource::ALL.iter().partition(|resource| resource.has_names());
    let with_blocks = named.into_iter().filter(|resource: &Resource| *resource != Resource::Intention);
    let blocks: Vec<_> = with_blocks.flat_map(|it| [block_name(it, false), block_name(it, true)]).collect();
    let keys: Vec<_> = plain.into_iter().map(Resource::as_str).collect();
    let is_block =
        |name: &Name| blocks.iter().map(String::as_str).chain(FOREIGN_BLOCKS).any(|block| is_named(name, block));
    let remedy = format!("use one of {}, {}", blocks.join(", "), keys.join(", "));
    check_keys(items.iter().filter(|item| !is_block(&item.name)), &keys, &remedy)
}

/// Checks the labels and the body of one rule.
pub(crate) fn check_rule(resource: Resource, (label, more, value): Labelled<'_>) -> Result<(), RulesError> {
    if let Some(extra) = more.first() {
        return Err(ignored(extra, "is a second label: write one rule for each name"));
    }
    let Form::Items(body) = &value.form else {
        return Err(ignored(label, "is read as the rule's name: give the rule a label, such as \"\""));
    };
    let keys: &[&str] = if resource == Resource::Service { &["policy", "intentions"] } else { &["policy"] };
    let remedy = format!("this rule takes only {}", keys.join(" and "));
    check_keys(body.iter().filter(|item| !is_named(&item.name, SENTINEL)), keys, &remedy)
}

/// Checks that each item is one of `keys`, is set only once, and has its level in lower case.
fn check_keys<'a>(items: impl Iterator<Item = &'a Item>, keys: &[&str], remedy: &str) -> Result<(), RulesError> {
    let mut seen = HashSet::new();
    for Item { name, value, .. } in items {
        let Some(key) = keys.iter().find(|key| is_named(name, key)) else {
            return Err(ignored(name, &format!("is unknown: {remedy}")));
        };
        if !seen.insert(key) {
            return Err(ignored(name, "is set twice, and only the last value counts: remove one"));
        }
        if let Form::Scalar(Value::Text(level)) = &value.form
            && level.bytes().any(|byte| byte.is_ascii_uppercase())
        {
            let lower = level.to_ascii_lowercase();
            return Err(ignored(
                name,
                &format!("is {level:?}, which loses against every other level: write {lower:?}"),
            ));
        }
    }
    Ok(())
}

fn is_named(name: &Name, word: &str) -> bool {
    name.text.eq_ignore_ascii_case(word)
}

fn ignored(name: &Name, problem: &str) -> RulesError {
    RulesError::Ignored(format!("At {}: {} {problem}", name.at, GoQuoted(&name.text)))
}
