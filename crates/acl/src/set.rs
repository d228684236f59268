//! Decides whether the combined policies of a token allow an access. Source: Consul 1.21.4, `acl`.
use std::sync::Arc;

use proconsul_types::internal::fold::fold;

use crate::{
    Level, Policy, Resource, Rule,
    index::{Index, Key, Name, key},
};

/// Most policies that are searched one by one. A larger set gets a merged index.
const SEARCHED_MAX: usize = 8;

/// Access that a caller wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Question<'a> {
    /// Kind of thing.
    pub resource: Resource,
    /// Level that is needed.
    pub level: Level,
    /// Names that it is needed on. A resource without names ignores it.
    pub scope: Scope<'a>,
}

/// Names that a question is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope<'a> {
    /// This one. For intentions, `*` means any to read and all to write.
    Name(&'a [u8]),
    /// All that begin so.
    Prefix(&'a [u8]),
    /// At least one, whichever.
    Any,
}

/// Answer of the rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision<'a> {
    /// This rule grants the access.
    Allow(&'a Rule),
    /// This rule grants less.
    Deny(&'a Rule),
    /// No rule covers the access: the default policy decides, see [`Question::follows_default`].
    Default,
}

impl Question<'_> {
    /// True if a default policy of `allow` grants the access. ACLs are managed only by a rule.
    pub fn follows_default(&self) -> bool {
        self.resource != Resource::Acl
    }
}

/// Policies of a token. They are shared with other sets, so that a change of one policy compiles only that.
#[derive(Debug, Default)]
pub struct PolicySet {
    policies: Box<[Arc<Policy>]>,
    /// All rules in one index, if the policies are more than [`SEARCHED_MAX`].
    merged: Option<[Arc<Policy>; 1]>,
    /// See [`Index::has_upper_case`].
    has_upper_case: bool,
}

impl PolicySet {
    /// Combines policies.
    pub fn new(policies: Vec<Arc<Policy>>) -> Self {
        let all = || policies.iter().flat_map(|policy| policy.0.rules()).cloned().collect();
        let merged = (policies.len() > SEARCHED_MAX).then(|| [Arc::new(Policy(Index::new(all())))]);
        let has_upper_case = policies.iter().any(|policy| policy.0.has_upper_case());
        Self { policies: policies.into(), merged, has_upper_case }
    }

    /// Memory of the set in bytes, without the policies that it shares with other sets.
    pub fn own_bytes(&self) -> usize {
        size_of_val(&*self.policies) + self.merged.iter().flatten().map(|merged| merged.0.bytes()).sum::<usize>()
    }

    /// Decides on an access. A rule for the exact name counts before the longest prefix. Among rules for the same name or
    /// prefix `deny` wins, then the highest level.
    ///
    /// A rule grants access only in its own spelling. If the resource [ignores case](Resource::ignores_case), the rule restricts all
    /// spellings, except a lower-case name that has an exact rule. Only a name with upper-case or non-ASCII letters causes an allocation.
    pub fn decide(&self, Question { resource, level, scope }: Question<'_>) -> Decision<'_> {
        let whole = |resource| self.at((resource, false, b""));
        let any =
            || self.find_below(resource, b"", |rule| rule.level >= level).or_else(|| self.at((resource, true, b"")));
        let all = |prefix| {
            self.find_below(resource, prefix, |rule| rule.level < level)
                .or_else(|| self.longest_prefix(resource, Name::new(prefix)))
        };
        let rule = match (resource, scope) {
            (Resource::Mesh | Resource::Peering, _) => whole(resource).or_else(|| whole(Resource::Operator)),
            _ if !resource.has_names() => whole(resource),
            (Resource::Intention, Scope::Name(b"*")) if level == Level::Write => all(b""),
            (Resource::Intention, Scope::Name(b"*")) | (_, Scope::Any) => any(),
            (_, Scope::Prefix(prefix)) => all(prefix),
            (_, Scope::Name(name)) => match self.closest(resource, Name::new(name)) {
                own if !resource.ignores_case() || own.is_some_and(|rule| rule.level < level) => own,
                own => self.closest_in_any_case(resource, name, own).filter(|rule| rule.level < level).or(own),
            },
        };
        match rule {
            Some(rule) if rule.level >= level => Decision::Allow(rule),
            Some(rule) => Decision::Deny(rule),
            None => Decision::Default,
        }
    }

    /// True if the rules grant everything, whatever the default policy.
    pub fn is_management(&self) -> bool {
        let everything = |resource| Question { resource, level: Level::Write, scope: Scope::Prefix(b"") };
        Resource::ALL.iter().all(|resource| matches!(self.decide(everything(*resource)), Decision::Allow(_)))
    }

    /// Position of the policy that has a rule of this set's decisions.
    pub fn policy_of(&self, rule: &Rule) -> Option<usize> {
        self.policies.iter().position(|policy| policy.0.get(key(rule)).is_some_and(|own| std::ptr::eq(own, rule)))
    }

    fn indexes(&self) -> impl Iterator<Item = &Index> {
        self.merged.as_ref().map_or(&*self.policies, |merged| merged).iter().map(|policy| &policy.0)
    }

    fn at(&self, key: Key<'_>) -> Option<&Rule> {
        self.indexes().filter_map(|index| index.get(key)).reduce(stronger)
    }

    fn closest(&self, resource: Resource, name: Name<'_>) -> Option<&Rule> {
        let mut closest = None;
        for index in self.indexes() {
            if let Some(rule) = index.closest(resource, name) {
                closest = Some(closest.map_or(rule, |earlier| stronger(earlier, rule)));
            }
        }
        closest
    }

    /// Returns the rule that would decide if all names were in lower case; `None` if `own`, the closest rule in the name's spelling, decides
    /// alone.
    #[inline]
    fn closest_in_any_case(&self, resource: Resource, name: &[u8], own: Option<&Rule>) -> Option<&Rule> {
        let is_exact = own.is_some_and(|rule| !rule.is_prefix);
        let is_plain = || name.iter().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase());
        if !self.has_upper_case && (is_exact || is_plain()) {
            return None;
        }
        let folded = fold(name);
        if is_exact && *folded == *name {
            return None;
        }
        let name = Name::new(&folded);
        let found = self.indexes().flat_map(|index| index.closest_in_any_case(resource, name)).flatten();
        found.reduce(|earlier, later| if overrules(later.0, earlier.0) { later } else { earlier }).map(|(_, rule)| rule)
    }

    fn longest_prefix(&self, resource: Resource, name: Name<'_>) -> Option<&Rule> {
        self.indexes().filter_map(|index| index.longest_prefix(resource, name)).reduce(stronger)
    }

    /// Finds a rule for names that begin with `prefix`, among those that no other policy overrules.
    fn find_below(&self, resource: Resource, prefix: &[u8], is_wanted: impl Fn(&Rule) -> bool) -> Option<&Rule> {
        let wanted = self.indexes().flat_map(|index| index.below(resource, prefix)).filter(|rule| is_wanted(rule));
        wanted.filter_map(|rule| self.at(key(rule))).find(|rule| is_wanted(rule))
    }
}

/// Chooses between two rules that cover one name.
fn stronger<'a>(earlier: &'a Rule, later: &'a Rule) -> &'a Rule {
    if overrules(later, earlier) { later } else { earlier }
}

fn overrules(later: &Rule, earlier: &Rule) -> bool {
    let [had, has] = [earlier, later].map(|rule| (rule.name.len(), !rule.is_prefix));
    has > had || has == had && later.rank.beats(earlier.rank)
}
