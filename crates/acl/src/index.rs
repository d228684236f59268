//! Rules sorted for look-ups.
use std::sync::Arc;

use crate::{Resource, Rule};

/// Resource, true for a prefix, and the name or prefix.
pub(crate) type Key<'a> = (Resource, bool, &'a [u8]);

pub(crate) fn key(rule: &Rule) -> Key<'_> {
    (rule.resource, rule.is_prefix, rule.name.as_bytes())
}

/// Rules in the order of their keys, one for each key.
#[derive(Debug, Default)]
pub(crate) struct Index(Box<[Slot]>);

#[derive(Debug)]
struct Slot {
    rule: Arc<Rule>,
    /// Position of the longest prefix rule that covers this prefix rule.
    within: Option<usize>,
}

impl Index {
    /// Sorts rules. Of those with one key, that of the highest rank stays.
    pub(crate) fn new(mut rules: Vec<Arc<Rule>>) -> Self {
        rules.sort_by(|one, other| key(one).cmp(&key(other)));
        rules.dedup_by(|later, kept| {
            let is_repeated = key(later) == key(kept);
            if is_repeated && later.rank.beats(kept.rank) {
                std::mem::swap(later, kept);
            }
            is_repeated
        });
        let mut slots = Vec::with_capacity(rules.len());
        for rule in rules {
            let within = covering(&slots, rule.resource, rule.name.as_bytes());
            slots.push(Slot { rule, within });
        }
        Self(slots.into())
    }

    pub(crate) fn rules(&self) -> impl Iterator<Item = &Arc<Rule>> {
        self.0.iter().map(|slot| &slot.rule)
    }

    pub(crate) fn get(&self, wanted: Key<'_>) -> Option<&Rule> {
        let found = self.0.binary_search_by(|slot| key(&slot.rule).cmp(&wanted)).ok()?;
        Some(&self.0[found].rule)
    }

    /// The longest prefix rule that covers a name.
    pub(crate) fn longest_prefix(&self, resource: Resource, name: &[u8]) -> Option<&Rule> {
        let end = self.0.partition_point(|slot| key(&slot.rule) <= (resource, true, name));
        Some(&self.0[covering(&self.0[..end], resource, name)?].rule)
    }

    /// Rules whose name or prefix begins with `prefix`.
    pub(crate) fn below(&self, resource: Resource, prefix: &[u8]) -> impl Iterator<Item = &Rule> {
        [false, true].into_iter().flat_map(move |is_prefix| {
            let start = self.0.partition_point(|slot| key(&slot.rule) < (resource, is_prefix, prefix));
            self.0[start..].iter().map(|slot| &*slot.rule).take_while(move |rule| {
                (rule.resource, rule.is_prefix) == (resource, is_prefix) && rule.name.as_bytes().starts_with(prefix)
            })
        })
    }
}

/// Position of the longest prefix rule that covers `name`, among the slots that sort up to it. Every such rule covers the last of
/// these too.
fn covering(before: &[Slot], resource: Resource, name: &[u8]) -> Option<usize> {
    let last = before.last().filter(|slot| slot.rule.is_prefix && slot.rule.resource == resource)?;
    let shared = last.rule.name.bytes().zip(name).take_while(|(one, other)| one == *other).count();
    std::iter::successors(Some(before.len() - 1), |at| before[*at].within)
        .find(|at| before[*at].rule.name.len() <= shared)
}
