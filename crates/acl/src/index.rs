//! Rules sorted for look-ups.
use std::{cmp::Ordering, sync::Arc};

use crate::{Resource, Rule};

/// Resource, true for a prefix, and the name or prefix.
pub(crate) type Key<'a> = (Resource, bool, &'a [u8]);

pub(crate) fn key(rule: &Rule) -> Key<'_> {
    (rule.resource, rule.is_prefix, rule.name.as_bytes())
}

/// Number of groups: the exact rules of each resource, and its prefix rules.
const GROUPS: usize = 2 * Resource::ALL.len();

fn group_of(resource: Resource, is_prefix: bool) -> usize {
    2 * resource as usize + usize::from(is_prefix)
}

/// Rules in the order of their keys, one for each key.
#[derive(Debug, Default)]
pub(crate) struct Index {
    slots: Box<[Slot]>,
    /// Position of each group's first slot, and the end of the last group.
    starts: [usize; GROUPS + 1],
}

#[derive(Debug)]
struct Slot {
    rule: Arc<Rule>,
    /// Position in its group of the longest other rule whose name this one's begins with.
    within: Option<usize>,
}

impl Slot {
    fn name(&self) -> &[u8] {
        self.rule.name.as_bytes()
    }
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
        let starts =
            std::array::from_fn(|group| rules.partition_point(|rule| group_of(rule.resource, rule.is_prefix) < group));
        let mut slots = Vec::with_capacity(rules.len());
        for rule in rules {
            let within = covering(&slots[starts[group_of(rule.resource, rule.is_prefix)]..], rule.name.as_bytes());
            slots.push(Slot { rule, within });
        }
        Self { slots: slots.into(), starts }
    }

    pub(crate) fn rules(&self) -> impl Iterator<Item = &Arc<Rule>> {
        self.slots.iter().map(|slot| &slot.rule)
    }

    #[inline]
    pub(crate) fn get(&self, (resource, is_prefix, name): Key<'_>) -> Option<&Rule> {
        let group = self.group(resource, is_prefix);
        Some(&group[group.binary_search_by(|slot| order(slot.name(), name)).ok()?].rule)
    }

    /// The longest prefix rule that covers a name.
    #[inline]
    pub(crate) fn longest_prefix(&self, resource: Resource, name: &[u8]) -> Option<&Rule> {
        let group = self.group(resource, true);
        let end = group.partition_point(|slot| order(slot.name(), name).is_le());
        Some(&group[covering(&group[..end], name)?].rule)
    }

    /// Rules whose name or prefix begins with `prefix`.
    pub(crate) fn below(&self, resource: Resource, prefix: &[u8]) -> impl Iterator<Item = &Rule> {
        [false, true].into_iter().flat_map(move |is_prefix| {
            let group = self.group(resource, is_prefix);
            let from = &group[group.partition_point(|slot| slot.name() < prefix)..];
            from.iter().take_while(move |slot| slot.name().starts_with(prefix)).map(|slot| &*slot.rule)
        })
    }

    fn group(&self, resource: Resource, is_prefix: bool) -> &[Slot] {
        let group = group_of(resource, is_prefix);
        &self.slots[self.starts[group]..self.starts[group + 1]]
    }
}

/// Compares two names. Different first bytes need no call of `memcmp`.
fn order(one: &[u8], other: &[u8]) -> Ordering {
    one.first().cmp(&other.first()).then_with(|| one.cmp(other))
}

/// Position of the longest prefix of `name` among the slots of a group that sort up to it. Each such prefix is one of the last slot too.
fn covering(before: &[Slot], name: &[u8]) -> Option<usize> {
    let shared = before.last()?.name().iter().zip(name).take_while(|(one, other)| one == other).count();
    std::iter::successors(Some(before.len() - 1), |at| before[*at].within).find(|at| before[*at].name().len() <= shared)
}
