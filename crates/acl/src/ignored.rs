//! Rejects a new policy that has a restriction which Consul would accept and then ignore: a denial, or an exception from a wider grant.
//!
//! Any other ignored part is accepted. Consul's Helm chart, for example, writes the unknown key `intention`, and blocks of namespaces.
use std::collections::HashMap;

use proconsul_hcl::{Form, Item, Name, Value, Written};
use proconsul_types::internal::GoQuoted;

use crate::{
    Level, Resource, RulesError,
    language::{Labelled, block_name},
};

/// Blocks of Consul Enterprise and of other versions of Consul. They have no effect here, but one text may be written for both.
const FOREIGN_BLOCKS: [&str; 6] =
    ["namespace", "namespace_prefix", "partition", "partition_prefix", "identity", "identity_prefix"];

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
    let others = items.iter().filter(|item| !is_block(&item.name));
    let (foreign, mut own): (Vec<_>, Vec<_>) =
        others.partition(|item| FOREIGN_BLOCKS.iter().any(|block| is_named(&item.name, block)));
    check_keys(foreign.into_iter(), &[], "move that rule out of the block")?;
    check_keys(own.iter().copied(), &keys, &remedy)?;

    // Beside a prefix that may be written, a misspelt block with `read` is probably meant to protect a part of that prefix.
    let is_prefix = |name: &Name| is_block(name) && name.text.to_ascii_lowercase().ends_with("_prefix");
    let has_wide_grant = items.iter().any(|item| is_prefix(&item.name) && has_level(&item.value, Level::Write));
    own.retain(|item| has_wide_grant && !matches!(item.value.form, Form::Scalar(_)));
    match own.iter().find(|item| has_level(&item.value, Level::Read) || has_level(&item.value, Level::List)) {
        Some(item) => Err(ignored(&item.name, &format!("is unknown, so it restricts no prefix rule: {remedy}"))),
        None => Ok(()),
    }
}

/// Checks the labels and the body of one rule.
pub(crate) fn check_rule(resource: Resource, (label, more, value): Labelled<'_>) -> Result<(), RulesError> {
    if !has_level(value, Level::Deny) {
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
        let (key, denies) = (keys.iter().find(|key| is_named(name, key)), has_level(value, Level::Deny));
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

/// Returns true if a value has this level in any letter case, at any depth. The parser limits that depth.
fn has_level(value: &Written, level: Level) -> bool {
    match &value.form {
        Form::Scalar(Value::Text(word)) => word.eq_ignore_ascii_case(level.as_str()),
        Form::Scalar(_) => false,
        Form::List(elements) => elements.iter().any(|element| has_level(element, level)),
        Form::Items(items) => items.iter().any(|item| has_level(&item.value, level)),
    }
}

fn is_named(name: &Name, word: &str) -> bool {
    name.text.eq_ignore_ascii_case(word)
}

fn ignored(name: &Name, problem: &str) -> RulesError {
    RulesError::Ignored(format!("At {}: {} {problem}", name.at, GoQuoted(&name.text)))
}
