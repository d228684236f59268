//! Instances that a query asks for: by health, metadata and tags.
use std::{borrow::Cow, collections::HashSet};

use proconsul_msgpack::GoStr;
use proconsul_state::{InstanceSelector, Peer, Tables, WatchSet, satisfies};
use proconsul_structs::{
    List, Map,
    check::{CRITICAL, PASSING},
    health::CheckServiceNode,
    prepared_query::ServiceQuery,
};
use proconsul_types::internal::fold::fold;

use crate::methods::{catalog::list, forms::FormCache};

/// Finds a query's instances. As in Consul, the list is nil without any instance or match of metadata, else it may be empty.
pub(super) fn instances(
    at: &Tables,
    forms: &FormCache<CheckServiceNode>,
    query: &ServiceQuery,
    connect: bool,
) -> List<CheckServiceNode> {
    let selector = if connect || query.connect { InstanceSelector::Connect } else { InstanceSelector::ALL };
    let (_, found) = at.health_instances(Peer::named(&query.peer), &query.service, selector, &mut WatchSet::off());
    let mut found = list(forms.list(at, &found))?;
    keep_healthy(&mut found, query);
    found = with_meta(found, &query.node_meta, |one| one.node.as_ref().map(|node| &node.meta))?;
    found = with_meta(found, &query.service_meta, |one| one.service.as_ref().map(|service| &service.meta))?;
    if let Some(tags @ [_, ..]) = query.tags.as_deref() {
        keep_tagged(&mut found, tags);
    }
    Some(found)
}

fn keep_healthy(found: &mut Vec<CheckServiceNode>, query: &ServiceQuery) {
    let ignored: HashSet<_> = query.ignore_check_ids.iter().flatten().collect();
    let is_good = |status: &GoStr| if query.only_passing { *status == PASSING } else { *status != CRITICAL };
    found.retain(|one| one.checks.iter().flatten().all(|it| is_good(&it.status) || ignored.contains(&it.check_id)));
}

fn with_meta(
    mut found: Vec<CheckServiceNode>,
    wanted: &Map<GoStr>,
    meta_of: fn(&CheckServiceNode) -> Option<&Map<GoStr>>,
) -> List<CheckServiceNode> {
    let Some(pairs) = wanted.as_ref().filter(|pairs| !pairs.is_empty()) else { return Some(found) };
    found.retain(|one| meta_of(one).is_some_and(|meta| satisfies(meta, pairs)));
    list(found)
}

/// Keeps the instances with every plain tag, and with no tag that has a `!` in front. Letter case does not count.
fn keep_tagged(found: &mut Vec<CheckServiceNode>, tags: &[GoStr]) {
    type Tags<'a> = HashSet<Cow<'a, [u8]>>;
    let required: Tags<'_> = tags.iter().filter(|tag| !tag.starts_with(b"!")).map(|tag| fold(tag)).collect();
    let excluded: Tags<'_> = tags.iter().filter_map(|tag| tag.strip_prefix(b"!")).map(fold).collect();
    found.retain(|one| {
        let own: Tags<'_> = one.service.iter().flat_map(|it| it.tags.iter().flatten()).map(|tag| fold(tag)).collect();
        own.is_superset(&required) && own.is_disjoint(&excluded)
    });
}
