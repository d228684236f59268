//! Intentions as callers see them: one for each source of a `service-intentions` entry.
//!
//! Lists are in the order in which they are evaluated. A store from before Consul 1.9 has intentions in a table of their own;
//! reads use that table until a leader has [migrated](by_id::migrated) it.
pub mod by_id; // Consul's legacy intentions, which have IDs
mod decision; // finds the intention that decides on a connection

use std::{cmp::Reverse, collections::HashSet, sync::Arc};

pub use decision::Decisions;
use proconsul_msgpack::GoStr;
use proconsul_state::{Tables, WatchSet};
use proconsul_structs::{
    List, Shared,
    config_entry::{ConfigEntry, ServiceIntentions},
    gateway::GatewayServiceKind,
    intention::{Intention, IntentionPermission, SourceIntention},
};
use proconsul_types::internal::fold;

use crate::{
    REPEATED_BYTES_MAX,
    refusal::{Verdict, Within, each, items, require},
    syntax::{bounded_regex, bounded_regexes},
};

/// Name of the only namespace and of the only partition.
pub const DEFAULT: &str = "default";

const WILDCARD: &str = "*";
const KIND: &[u8] = b"service-intentions";

/// Index of the store's intentions, and a list of intentions.
pub type Listed = (u64, Vec<Shared<Intention>>);

/// Sort of destinations whose intentions are wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// Services, registered or not.
    Service,
    /// Destinations outside the mesh, which `service-defaults` define.
    Destination,
}

/// Lists all intentions.
pub fn all(at: &Tables, watches: &mut WatchSet) -> Listed {
    unmigrated(at, watches, |_| true).unwrap_or_else(|| {
        let (index, entries) = at.config_entries_of_kind(KIND, watches);
        (index, select(typed(&entries), |_| true))
    })
}

/// Finds an intention by the id that the older API gave it. The list has one at most.
pub fn with_id(at: &Tables, id: &GoStr, watches: &mut WatchSet) -> Listed {
    unmigrated(at, watches, |old| old.id == *id).unwrap_or_else(|| {
        let (index, entries) = at.config_entries_of_kind(KIND, watches);
        (index, select(typed(&entries), |source| !id.is_empty() && source.legacy_id == *id))
    })
}

/// Finds the intention with exactly these names. The list has one at most.
pub fn with_names(
    at: &Tables,
    (peer, source): (&GoStr, &GoStr),
    destination: &GoStr,
    watches: &mut WatchSet,
) -> Listed {
    let has_names =
        |old: &Intention| fold::same(&old.source_name, source) && fold::same(&old.destination_name, destination);
    unmigrated(at, watches, has_names).unwrap_or_else(|| {
        let (index, entry) = at.record(&[KIND, destination], watches);
        (index, select(typed(entry.as_slice()), |it| it.peer == *peer && it.name == *source))
    })
}

/// Lists the intentions that cover a destination.
pub fn to_destination(at: &Tables, name: &GoStr, watches: &mut WatchSet) -> Listed {
    unmigrated(at, watches, |old| covers(&old.destination_ns, &old.destination_name, name)).unwrap_or_else(|| {
        let (index, entries) = entries_covering(at, name, watches);
        (index, select(typed(&entries), |_| true))
    })
}

/// Lists the intentions that cover a local source.
pub fn from_source(at: &Tables, name: &GoStr, target: Target, watches: &mut WatchSet) -> Listed {
    unmigrated(at, watches, |old| covers(&old.source_ns, &old.source_name, name)).unwrap_or_else(|| {
        let (index, mut entries) = at.intentions_with_source(name, watches);
        let own: HashSet<_> = entries.iter().map(Arc::as_ptr).collect();
        let (_, of_all) = at.intentions_with_source(WILDCARD.as_bytes(), watches);
        entries.extend(of_all.into_iter().filter(|entry| !own.contains(&Arc::as_ptr(entry))));
        (index, from_source_among(at, &entries, name, target))
    })
}

/// Lists the intentions that cover both a local source and a service.
pub fn between(at: &Tables, source: &GoStr, destination: &GoStr) -> Vec<Shared<Intention>> {
    let watches = &mut WatchSet::off();
    match unmigrated(at, watches, |old| {
        covers(&old.source_ns, &old.source_name, source)
            && covers(&old.destination_ns, &old.destination_name, destination)
    }) {
        Some((_, old)) => old,
        None => from_source_among(at, &entries_covering(at, destination, watches).1, source, Target::Service),
    }
}

/// Converts an intention to the source that an entry holds for it. Its precedence is set when the entry is normalized.
pub fn source_of(intention: Intention) -> SourceIntention {
    SourceIntention {
        name: intention.source_name,
        action: intention.action,
        permissions: intention.permissions,
        precedence: 0,
        legacy_id: intention.id,
        source_type: intention.source_type,
        description: intention.description,
        legacy_meta: intention.meta,
        legacy_create_time: Some(intention.created_at),
        legacy_update_time: Some(intention.updated_at),
        peer: intention.source_peer,
        sameness_group: intention.source_sameness_group,
    }
}

/// Checks the size of the regular expressions in permissions.
///
/// # Errors
/// One exceeds [`REGEX_STEPS_MAX`](crate::REGEX_STEPS_MAX).
pub fn check_patterns(permissions: &List<IntentionPermission>) -> Verdict {
    each("Permissions", ".HTTP ", permissions, |permission| {
        let Some(http) = &permission.http else { return Ok(()) };
        each("Header", " ", &http.header, |header| bounded_regex(&header.regex))?;
        bounded_regex(&http.path_regex)
    })
}

/// Checks the size of all regular expressions in the sources of one entry.
///
/// # Errors
/// Together they exceed [`ENTRY_REGEX_STEPS_MAX`](crate::ENTRY_REGEX_STEPS_MAX).
pub fn check_all_patterns<'a>(sources: impl IntoIterator<Item = &'a SourceIntention>) -> Verdict {
    let matches = sources.into_iter().flat_map(|source| items(&source.permissions)).filter_map(|it| it.http.as_ref());
    bounded_regexes(matches.flat_map(|http| items(&http.header).iter().map(|it| &it.regex).chain([&http.path_regex])))
}

/// Checks the size of an entry's `JWT` and `Meta`, which each of its intentions shows.
///
/// # Errors
/// For all sources together they exceed [`REPEATED_BYTES_MAX`].
pub fn check_repetition(entry: &ServiceIntentions) -> Verdict {
    let (size, sources) =
        (proconsul_msgpack::to_vec(&(&entry.jwt, &entry.meta)).within("")?.len(), items(&entry.sources).len());
    require!(
        size.saturating_mul(sources) <= REPEATED_BYTES_MAX,
        "JWT and Meta of {size} bytes are too large for {sources} sources"
    );
    Ok(())
}

/// Selects from the older table, if that is in use.
fn unmigrated(at: &Tables, watches: &mut WatchSet, is_wanted: impl Fn(&Intention) -> bool) -> Option<Listed> {
    if at.intentions_are_entries(watches) {
        return None;
    }
    let (index, all) = by_id::stored(at, watches);
    (!all.is_empty()).then(|| (index, all.into_iter().filter(|one| is_wanted(one)).collect()))
}

fn covers(namespace: &GoStr, pattern: &GoStr, name: &GoStr) -> bool {
    by_id::applies(namespace) && (pattern == WILDCARD || fold::same(pattern, name))
}

fn entries_covering(at: &Tables, destination: &GoStr, watches: &mut WatchSet) -> (u64, Vec<Arc<ConfigEntry>>) {
    let (index, own) = at.record(&[KIND, destination], watches);
    let of_all = at.record(&[KIND, WILDCARD.as_bytes()], watches).1.filter(|_| destination != WILDCARD);
    (index, own.into_iter().chain(of_all).collect())
}

fn from_source_among(
    at: &Tables,
    entries: &[Arc<ConfigEntry>],
    name: &GoStr,
    target: Target,
) -> Vec<Shared<Intention>> {
    let is_target = |name: &GoStr| match at.backend_kind(name) {
        GatewayServiceKind::Destination => target == Target::Destination,
        _ => target == Target::Service || name == WILDCARD,
    };
    let mut found = Vec::new();
    for name in std::iter::once(name.clone()).chain((name != WILDCARD).then(|| WILDCARD.into())) {
        // Consul finds an entry by its local source, and then lists the peers' sources of that name too.
        let is_it = |source: &SourceIntention| source.name == name && source.peer.is_empty();
        let naming = typed(entries).filter(|entry| items(&entry.sources).iter().any(is_it) && is_target(&entry.name));
        found.extend(select(naming, |source| source.name == name));
    }
    by_precedence(found)
}

fn typed(entries: &[Arc<ConfigEntry>]) -> impl Iterator<Item = &ServiceIntentions> {
    entries
        .iter()
        .filter_map(|entry| if let ConfigEntry::ServiceIntentions(entry) = &**entry { Some(&**entry) } else { None })
}

fn select<'a>(
    entries: impl Iterator<Item = &'a ServiceIntentions>,
    is_wanted: impl Fn(&SourceIntention) -> bool,
) -> Vec<Shared<Intention>> {
    let pairs = entries.flat_map(|entry| items(&entry.sources).iter().map(move |source| (entry, source)));
    by_precedence(
        pairs.filter(|(_, source)| is_wanted(source)).map(|(entry, source)| intention(entry, source).into()).collect(),
    )
}

fn by_precedence(mut intentions: Vec<Shared<Intention>>) -> Vec<Shared<Intention>> {
    fn key(it: &Intention) -> (Reverse<i64>, [bool; 2], [&GoStr; 5]) {
        (
            Reverse(it.precedence),
            [it.destination_ns == WILDCARD, it.source_ns == WILDCARD],
            [&it.source_peer, &it.source_ns, &it.source_name, &it.destination_ns, &it.destination_name],
        )
    }
    intentions.sort_by(|one, other| key(one).cmp(&key(other)));
    intentions
}

fn intention(entry: &ServiceIntentions, source: &SourceIntention) -> Intention {
    let (has_id, source) = (!source.legacy_id.is_empty(), source.clone());
    let intention = Intention {
        id: source.legacy_id,
        description: source.description,
        source_ns: DEFAULT.into(),
        source_name: source.name,
        source_peer: source.peer,
        source_sameness_group: source.sameness_group,
        source_type: source.source_type,
        destination_ns: DEFAULT.into(),
        destination_name: entry.name.clone(),
        action: source.action,
        permissions: source.permissions,
        jwt: entry.jwt.clone(),
        meta: if has_id { source.legacy_meta } else { entry.meta.clone() },
        precedence: source.precedence,
        created_at: source.legacy_create_time.unwrap_or_default(),
        updated_at: source.legacy_update_time.unwrap_or_default(),
        raft_index: entry.raft_index,
        ..Intention::default()
    };
    Intention { hash: has_id.then(|| by_id::digest(&intention).into()), ..intention }
}
