//! Breaking changes of protobuf messages. Users of an older version exchange encoded messages with us, both ways.
use std::ops::RangeInclusive;

use anyhow::{Context, Result};
use prost_reflect::DescriptorPool;

use self::facts::Facts;

mod facts;

/// Lists what was removed or changed between two encoded descriptor sets. The only addition that counts is a required field.
///
/// # Errors
/// An input that is no descriptor set.
pub(super) fn compare(before: &[u8], after: &[u8]) -> Result<Vec<String>> {
    let read = |bytes: &[u8], which: &str| {
        DescriptorPool::decode(bytes).map(|pool| Facts::of(&pool)).with_context(|| format!("descriptors {which}"))
    };
    let changes = changes(&read(before, "before")?, &read(after, "after")?);
    Ok(changes.into_iter().map(|change| format!("{change}: that breaks who uses proto-public")).collect())
}

/// One line for each fact that was removed or changed.
fn changes(before: &Facts, after: &Facts) -> Vec<String> {
    let mut changes = Vec::new();
    let mut gone: Vec<&str> = Vec::new();
    for (about, fact) in &before.fixed {
        match after.fixed.get(about) {
            Some(now) if now == fact => {}
            Some(now) => changes.push(format!("{about} was {fact} and is {now}")),
            // The removal of the whole is reported already.
            None if gone.iter().any(|whole| about.strip_prefix(whole).is_some_and(|rest| rest.starts_with(' '))) => {}
            None => {
                changes.push(format!("{about} was {fact} and is gone"));
                gone.push(about);
            }
        }
    }
    for (key @ (about, purpose), ranges) in &before.ranges {
        let Some(now) = after.ranges.get(key) else { continue };
        let lost = ranges.iter().filter_map(|range| first_outside(range, now));
        changes.extend(lost.map(|number| format!("{about} number {number} was {purpose} and no longer is")));
    }
    changes
}

/// Returns the lowest number of `range` that none of `others` contains.
fn first_outside(range: &RangeInclusive<i64>, others: &[RangeInclusive<i64>]) -> Option<i64> {
    let mut number = *range.start();
    while let Some(other) = others.iter().find(|other| other.contains(&number)) {
        number = other.end() + 1;
    }
    range.contains(&number).then_some(number)
}

#[cfg(test)]
mod tests;
