//! Finds the config entries that produced each step of a discovery chain.
//!
//! The compiler follows redirects and flattens nested splitters, so a compiled chain no longer shows them. This module
//! repeats both walks over the config entries. For example, the splitter `web` sends 50 % to `web` and 50 % to `api`;
//! the splitter `api` sends 80 % to `api` and 20 % to `old`; and the resolver `old` redirects to `new`. The chain has
//! only three flat splits, and the entries behind them are:
//!
//! | compiled split | splitters | resolvers |
//! |---|---|---|
//! | 50 % to `web` | `web` | |
//! | 40 % to `api` | `web`, `api` | |
//! | 10 % to `new` | `web`, `api` | `old` |
use std::{
    collections::{HashMap, HashSet},
    iter::successors,
};

use proconsul_msgpack::GoStr;
use proconsul_structs::__private::folded;
use proconsul_structs::config_entry::{ConfigEntry, ConfigEntryKind as Kind};

/// Kinds of the entries from which chains are compiled.
pub(super) const KINDS: [Kind; 5] =
    [Kind::ProxyDefaults, Kind::ServiceDefaults, Kind::ServiceRouter, Kind::ServiceSplitter, Kind::ServiceResolver];

/// Limit on the redirects, and on the nested splitters, that are listed for one step.
const TRAIL_MAX: usize = 16;

/// Config entries by kind and lower-case name.
pub(super) struct Entries(HashMap<(Kind, GoStr), ConfigEntry>);

/// Path from a service's splitter, through nested splitters, to one compiled split.
pub(super) struct SplitPath<'a> {
    /// Labels of the splitters on the path, the outermost first.
    pub(super) splitters: Vec<String>,
    /// Service to which the innermost splitter sends the traffic, before any redirect.
    pub(super) service: &'a GoStr,
}

impl Entries {
    pub(super) fn new(all: Vec<ConfigEntry>) -> Self {
        Self(all.into_iter().map(|entry| ((entry.kind(), folded(entry.name())), entry)).collect())
    }

    fn get(&self, kind: Kind, name: &[u8]) -> Option<&ConfigEntry> {
        self.0.get(&(kind, folded(name)))
    }

    /// Returns the label `kind/name` of an entry, if the entry exists.
    pub(super) fn label(&self, kind: Kind, name: &[u8]) -> Option<String> {
        self.get(kind, name).map(|entry| format!("{}/{}", entry.kind(), entry.name()))
    }

    /// Returns the labels of a service's resolver and of the resolvers that its redirects lead to. The walk stops when
    /// a name repeats, as it does after a redirect to another subset of the same service.
    pub(super) fn resolvers(&self, service: &GoStr) -> Vec<String> {
        let passed = successors(Some(service), |name| match self.get(Kind::ServiceResolver, name)? {
            ConfigEntry::ServiceResolver(resolver) => resolver.redirect.as_ref().map(|to| &to.service),
            _ => None,
        });
        let mut seen = HashSet::new();
        let passed = passed.take(TRAIL_MAX).take_while(|name| seen.insert(*name));
        passed.filter_map(|name| self.label(Kind::ServiceResolver, name)).collect()
    }

    /// Returns the path to each of the `count` compiled splits of a service, in the order of the chain.
    ///
    /// Paths are matched to splits by position alone. So this returns `None` if the entries yield another number of
    /// paths, which happens if the token may not read some entries, if they changed after the chain was compiled, or if
    /// they nest too deeply.
    pub(super) fn split_paths<'a>(&'a self, service: &'a GoStr, count: usize) -> Option<Vec<SplitPath<'a>>> {
        // A depth-first walk, like the compiler's. Splits are pushed in reverse, so that they are popped in their written order.
        let (mut paths, mut pending) = (Vec::new(), vec![(SplitPath { splitters: Vec::new(), service }, true)]);
        while let Some((mut path, may_split)) = pending.pop().filter(|_| paths.len() <= count) {
            let entry =
                self.get(Kind::ServiceSplitter, path.service).filter(|_| may_split && path.splitters.len() < TRAIL_MAX);
            let Some(ConfigEntry::ServiceSplitter(splitter)) = entry else {
                paths.push(path);
                continue;
            };
            path.splitters.extend(self.label(Kind::ServiceSplitter, path.service));
            for split in splitter.splits.as_ref().filter(|all| !all.is_empty())?.iter().rev() {
                let service = if split.service.is_empty() { path.service } else { &split.service };
                // A split to the splitter's own service, or to a subset, goes straight to a resolver.
                let may_split = service != path.service && split.service_subset.is_empty();
                pending.push((SplitPath { splitters: path.splitters.clone(), service }, may_split));
            }
        }
        (paths.len() == count).then_some(paths)
    }
}
