//! Finds the denials that Consul accepts and then ignores, so that a new policy has none.
//!
//! Any other ignored part is accepted. Consul's Helm chart, for example, writes the unknown key `intention`, and blocks of namespaces.
use std::collections::HashMap;

use proconsul_hcl::{Form, Item, Name, Value, Written};
use proconsul_types::internal::GoQuoted;

use crate::{
    Level, Resource, RulesError,
    language::{Labelled, block_name},
};

/// Checks that the whole text is read. In JSON, a missing comma silently ends the object, and the rest may have a denial.
pub(crate) fn check_syntax(text: &str) -> Result<(), RulesError> {
    proconsul_hcl::strict_items(text).map(drop).map_err(|error| RulesError::Ignored(format!("At {error}")))
}

/// Checks the names at the top of a policy, and the levels of the resources without names.
pub(crate) fn check_resources(items: &[Item]) -> Result<(), RulesError> {
    let (named, plain): (Vec<_>, Vec<_>) = Resource::ALL.iter().partition(|resource| resource.has_names());
    let with_blocks = named.into_iter().filter(|resource: &Resource| *resource != Resource::Intention);
    let blocks: Vec<_> = with_blocks.flat_map(|it| [block_name(it, false), block_name(it, true)]).collect();
    let keys: Vec<_> = plain.into_iter().map(Resource::as_str).collect();
    let is_block = |name: &Name| blocks.iter().any(|block| is_named(name, block));
    let remedy = format!("use one of {}, {}", blocks.join(", "), keys.join(", "));
    check_keys(items.iter().filter(|item| !is_block(&item.name)), &keys, &remedy)
}

/// Checks the labels and the body of one rule.
pub(crate) fn check_rule(resource: Resource, (label, more, value): Labelled<'_>) -> Result<(), RulesError> {
    if !has_denial(value) {
        return Ok(());
    }
    if let Some(extra) = more.first() {
        return Err(ignored(extra, "is a second label: write one rule for each name"));
    }
    let Form::Items(body) = &value.form else {
        return Err(ignored(label, "is read as the rule's name: give the rule a label, such as \"\""));
    };
    let keys: &[&str] = if resource == Resource::Service { &["policy", "intentions"] } else { &["policy"] };
    let remedy = format!("this rule takes only {}", keys.join(" and "));
    check_keys(body.iter(), keys, &remedy)
}

/// Checks that each item with a denial is one of `keys`, is not overridden, and has its level in lower case.
fn check_keys<'a>(
    items: impl DoubleEndedIterator<Item = &'a Item>,
    keys: &[&str],
    remedy: &str,
) -> Result<(), RulesError> {
    let deny = Level::Deny.as_str();
    // The last value of a key counts, so the items are read backwards.
    let mut denies_in_the_end = HashMap::new();
    for Item { name, value, .. } in items.rev() {
        let (key, denies) = (keys.iter().find(|key| is_named(name, key)), has_denial(value));
        let problem = match (key.map(|key| *denies_in_the_end.entry(key).or_insert(denies)), &value.form) {
            _ if !denies => continue,
            (None, _) => format!("is unknown, so its denial has no effect: {remedy}"),
            (Some(false), _) => "is set twice, and only the last value counts: remove one".to_owned(),
            (Some(true), Form::Scalar(Value::Text(level))) if level != deny => {
                format!("is {level:?}, which loses against every other level in Consul: write {deny:?}")
            }
            (Some(true), _) => continue,
        };
        return Err(ignored(name, &problem));
    }
    Ok(())
}

/// Returns true if a value has the level `deny` in any letter case, at any depth. The parser limits that depth.
fn has_denial(value: &Written) -> bool {
    match &value.form {
        Form::Scalar(Value::Text(level)) => level.eq_ignore_ascii_case(Level::Deny.as_str()),
        Form::Scalar(_) => false,
        Form::List(elements) => elements.iter().any(has_denial),
        Form::Items(items) => items.iter().any(|item| has_denial(&item.value)),
    }
}

fn is_named(name: &Name, word: &str) -> bool {
    name.text.eq_ignore_ascii_case(word)
}

fn ignored(name: &Name, problem: &str) -> RulesError {
    RulesError::Ignored(format!("At {}: {} {problem}", name.at, GoQuoted(&name.text)))
}
