//! An index of rules, sorted by resource and name for binary search.
use std::{cmp::Ordering, sync::Arc};

use proconsul_types::internal::fold::fold;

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
    /// Position of each group's first slot, and the end of the last group. Positions have 32 bits, because every node identity and every
    /// service identity has an index, and a policy of 2 MiB has fewer than a million rules.
    starts: [u32; GROUPS + 1],
    /// Lower-case copies of the rules that have upper-case letters and whose resource ignores case. The `line` of a copy is the position of
    /// its original in `slots`.
    folded: Option<Box<Index>>,
}

#[derive(Debug)]
struct Slot {
    rule: Arc<Rule>,
    /// [`Name::head`] of the rule.
    head: u64,
    /// Position in its group of the longest other rule whose name this one's begins with.
    within: Option<u32>,
}

impl Slot {
    fn name(&self) -> &[u8] {
        self.rule.name.as_bytes()
    }

    fn order(&self, name: Name<'_>) -> Ordering {
        self.head.cmp(&name.head).then_with(|| self.name().cmp(name.bytes))
    }

    /// Length of the longest prefix that the rule's name has in common with `name`.
    fn shared(&self, name: Name<'_>) -> usize {
        match self.head ^ name.head {
            0 => self.name().iter().zip(name.bytes).take_while(|(one, other)| one == other).count(),
            bits => (bits.leading_zeros() as usize / 8).min(self.name().len()).min(name.bytes.len()),
        }
    }
}

/// Name that is looked up.
#[derive(Clone, Copy)]
pub(crate) struct Name<'a> {
    /// First eight bytes, big-endian and padded with zeros. Names with different heads sort as these do, so that a search seldom
    /// reads a rule.
    head: u64,
    bytes: &'a [u8],
}

impl<'a> Name<'a> {
    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        let padded = || bytes.iter().rfold(0, |head, byte| head >> 8 | u64::from(*byte) << 56);
        Self { head: bytes.first_chunk().copied().map_or_else(padded, u64::from_be_bytes), bytes }
    }
}

impl Index {
    /// Sorts rules. Among rules with the same key, only the highest-ranking rule stays.
    pub(crate) fn new(rules: Vec<Arc<Rule>>) -> Self {
        let index = Self::sorted(rules);
        let copy = |(line, rule): (usize, &Arc<Rule>)| {
            let name = fold(rule.name.as_bytes());
            (rule.resource.ignores_case() && *name != *rule.name.as_bytes())
                .then(|| Arc::new(Rule { name: String::from_utf8_lossy(&name).into(), line, ..**rule }))
        };
        let copies: Vec<_> = index.rules().enumerate().filter_map(copy).collect();
        Self { folded: (!copies.is_empty()).then(|| Box::new(Self::sorted(copies))), ..index }
    }

    fn sorted(mut rules: Vec<Arc<Rule>>) -> Self {
        rules.sort_by(|one, other| key(one).cmp(&key(other)));
        rules.dedup_by(|later, kept| {
            let is_repeated = key(later) == key(kept);
            if is_repeated && later.rank.beats(kept.rank) {
                std::mem::swap(later, kept);
            }
            is_repeated
        });
        let start = |group| rules.partition_point(|rule| group_of(rule.resource, rule.is_prefix) < group) as u32;
        let starts = std::array::from_fn(start);
        let mut slots = Vec::with_capacity(rules.len());
        for rule in rules {
            let name = Name::new(rule.name.as_bytes());
            let within =
                covering(&slots[starts[group_of(rule.resource, rule.is_prefix)] as usize..], name).map(|at| at as u32);
            slots.push(Slot { head: name.head, rule, within });
        }
        Self { slots: slots.into(), starts, folded: None }
    }

    /// Memory of the index, without its rules.
    pub(crate) fn bytes(&self) -> usize {
        let copies = self.folded.iter().flat_map(|folded| folded.rules());
        size_of_val(&*self.slots) + copies.map(|copy| size_of::<(Slot, Rule)>() + copy.name.len()).sum::<usize>()
    }

    /// True if a rule whose resource ignores case has an upper-case letter.
    pub(crate) fn has_upper_case(&self) -> bool {
        self.folded.is_some()
    }

    /// Returns the closest lower-case rule and the closest other rule for a lower-case name. Each is a pair of the rule in lower case and
    /// the rule as it is written.
    pub(crate) fn closest_in_any_case(&self, resource: Resource, name: Name<'_>) -> [Option<(&Rule, &Rule)>; 2] {
        let copy = self.folded.as_ref().and_then(|folded| folded.closest(resource, name));
        [self.closest(resource, name).map(|rule| (rule, rule)), copy.map(|copy| (copy, &*self.slots[copy.line].rule))]
    }

    pub(crate) fn rules(&self) -> impl Iterator<Item = &Arc<Rule>> {
        self.slots.iter().map(|slot| &slot.rule)
    }

    pub(crate) fn get(&self, (resource, is_prefix, name): Key<'_>) -> Option<&Rule> {
        exact(self.group(resource, is_prefix), Name::new(name))
    }

    /// The rule for exactly this name, else the longest prefix rule that covers it.
    #[inline]
    pub(crate) fn closest(&self, resource: Resource, name: Name<'_>) -> Option<&Rule> {
        exact(self.group(resource, false), name).or_else(|| self.longest_prefix(resource, name))
    }

    /// The longest prefix rule that covers a name.
    #[inline]
    pub(crate) fn longest_prefix(&self, resource: Resource, name: Name<'_>) -> Option<&Rule> {
        let group = self.group(resource, true);
        let end = group.partition_point(|slot| slot.order(name).is_le());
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
        &self.slots[self.starts[group] as usize..self.starts[group + 1] as usize]
    }
}

#[inline]
fn exact<'a>(group: &'a [Slot], name: Name<'_>) -> Option<&'a Rule> {
    Some(&group[group.binary_search_by(|slot| slot.order(name)).ok()?].rule)
}

/// Position of the longest prefix of `name` among the slots of a group that sort up to it. Each such prefix is also a prefix of the last
/// slot.
#[inline]
fn covering(before: &[Slot], name: Name<'_>) -> Option<usize> {
    let shared = before.last()?.shared(name);
    let enclosing = |at: &usize| before[*at].within.map(|at| at as usize);
    std::iter::successors(Some(before.len() - 1), enclosing).find(|at| before[*at].name().len() <= shared)
}
