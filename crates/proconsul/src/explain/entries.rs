//! Config entries behind the steps of a chain. A compiled chain no longer shows its redirects and inner splitters.
use std::{
    collections::{HashMap, HashSet},
    iter::successors,
};

use proconsul_msgpack::GoStr;
use proconsul_structs::config_entry::{ConfigEntry, ConfigEntryKind as Kind};
use proconsul_types::fold::fold;

/// Kinds of the entries from which chains are compiled.
pub(super) const KINDS: [Kind; 5] =
    [Kind::ProxyDefaults, Kind::ServiceDefaults, Kind::ServiceRouter, Kind::ServiceSplitter, Kind::ServiceResolver];

/// Most redirects, and most nested splitters, that are named for one step.
const TRAIL_MAX: usize = 16;

/// Entries by kind and folded name.
pub(super) struct Entries(HashMap<(Kind, GoStr), ConfigEntry>);

/// SplitPath from a splitter to one of its compiled splits.
pub(super) struct SplitPath<'a> {
    /// Labels of the splitters that are passed, the outermost first.
    pub(super) splitters: Vec<String>,
    /// Service that the last of them names.
    pub(super) service: &'a GoStr,
}

impl Entries {
    pub(super) fn new(all: Vec<ConfigEntry>) -> Self {
        Self(all.into_iter().map(|entry| ((entry.kind(), GoStr::from(&*fold(entry.name()))), entry)).collect())
    }

    fn get(&self, kind: Kind, name: &[u8]) -> Option<&ConfigEntry> {
        self.0.get(&(kind, GoStr::from(&*fold(name))))
    }

    /// Label of an entry, if it exists.
    pub(super) fn label(&self, kind: Kind, name: &[u8]) -> Option<String> {
        self.get(kind, name).map(|entry| format!("{}/{}", entry.kind(), entry.name()))
    }

    /// Labels of the resolvers that traffic for a service passes.
    pub(super) fn resolvers(&self, service: &GoStr) -> Vec<String> {
        let passed = successors(Some(service), |name| match self.get(Kind::ServiceResolver, name)? {
            ConfigEntry::ServiceResolver(resolver) => resolver.redirect.as_ref().map(|to| &to.service),
            _ => None,
        });
        let mut seen = HashSet::new();
        let passed = passed.take(TRAIL_MAX).take_while(|name| seen.insert(*name));
        passed.filter_map(|name| self.label(Kind::ServiceResolver, name)).collect()
    }

    /// Ways to the `count` compiled splits of a service, in their order. `None`: the entries give another number, because some
    /// are hidden, have changed or are nested too deeply.
    pub(super) fn split_paths<'a>(&'a self, service: &'a GoStr, count: usize) -> Option<Vec<SplitPath<'a>>> {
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
                let may_split = service != path.service && split.service_subset.is_empty();
                pending.push((SplitPath { splitters: path.splitters.clone(), service }, may_split));
            }
        }
        (paths.len() == count).then_some(paths)
    }
}
