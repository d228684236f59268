//! Caches service instances in their *forms*: the structures in which responses contain them.
//!
//! The state store holds compact rows, and building a form from them takes about as long as encoding it. Queries by service name
//! repeat, so they take their forms from this cache. A form also keeps its addresses while it is cached, by which
//! [`Fragments`](super::fragments::Fragments) finds its encoding. Reads of a node or of the whole catalog build forms and drop them.
use std::{hash::BuildHasher, sync::Arc};

use foldhash::fast::RandomState;
use parking_lot::Mutex;
use proconsul_state::{HealthBuilder, StoredCheck, StoredInstance, Tables};
use proconsul_structs::{Shared, health::CheckServiceNode, service::ServiceNode};

use super::generations::{Cached, Generations};

/// Estimated size in bytes of the forms in one cache, at most.
const FORMS_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Estimated size in bytes of the largest form that is cached.
const FORM_BYTES_MAX: usize = 256 * 1024;

/// Form in which a response shows an instance.
pub(crate) trait Form: Clone {
    /// True if it includes the checks that count for the instance.
    const HAS_CHECKS: bool;

    /// Builds the form.
    fn build(builder: &mut HealthBuilder<'_>, instance: &StoredInstance) -> Self;
}

impl Form for CheckServiceNode {
    const HAS_CHECKS: bool = true;

    fn build(builder: &mut HealthBuilder<'_>, instance: &StoredInstance) -> Self {
        builder.build(instance)
    }
}

impl Form for Shared<ServiceNode> {
    const HAS_CHECKS: bool = false;

    fn build(_: &mut HealthBuilder<'_>, instance: &StoredInstance) -> Self {
        instance.row().into()
    }
}

/// Cached forms of one kind.
pub(crate) struct FormCache<T> {
    hasher: RandomState,
    /// Entries by the address of their instance.
    entries: Mutex<Generations<Entry<T>>>,
}

/// A form with the rows that it was built from. Rows are immutable, and no other row can get their addresses while they are held here.
struct Entry<T> {
    hash: u64,
    instance: Arc<StoredInstance>,
    checks: Box<[Arc<StoredCheck>]>,
    /// A [version](Tables::checks_version) of the node's checks in which these are the instance's checks. It spares a search for them.
    version: u64,
    bytes: usize,
    form: T,
}

impl<T> Cached for Entry<T> {
    fn key_hash(&self) -> u64 {
        self.hash
    }

    fn bytes(&self) -> usize {
        self.bytes
    }
}

impl<T: Form> FormCache<T> {
    pub(crate) fn new() -> Self {
        Self { hasher: RandomState::default(), entries: Mutex::new(Generations::new(FORMS_BYTES_MAX)) }
    }

    /// Returns the forms of instances of these tables, from the cache where possible.
    pub(crate) fn list(&self, at: &Tables, instances: &[&Arc<StoredInstance>]) -> Vec<T> {
        let mut builder = HealthBuilder::new(at);
        instances.iter().map(|instance| self.get(at, &mut builder, instance)).collect()
    }

    fn get(&self, at: &Tables, builder: &mut HealthBuilder<'_>, instance: &Arc<StoredInstance>) -> T {
        proconsul_budget::spend(1);
        let version = if T::HAS_CHECKS { at.checks_version(instance) } else { 0 };
        let hash = self.hasher.hash_one(Arc::as_ptr(instance).addr());
        let has_key = |entry: &Entry<T>| Arc::ptr_eq(&entry.instance, instance);
        let if_current = |entry: &mut Entry<T>| (entry.version == version).then(|| entry.form.clone());
        if let Some(form) = self.entries.lock().with_entry(hash, has_key, if_current).flatten() {
            return form;
        }
        let checks: Box<[_]> = if T::HAS_CHECKS { at.checks_of(instance).cloned().collect() } else { Box::default() };
        // The version also changes with the checks of other instances on the node.
        let if_same_checks = |entry: &mut Entry<T>| {
            entry.checks.iter().map(Arc::as_ptr).eq(checks.iter().map(Arc::as_ptr)).then(|| {
                entry.version = version;
                entry.form.clone()
            })
        };
        if let Some(form) = self.entries.lock().with_entry(hash, has_key, if_same_checks).flatten() {
            return form;
        }
        let form = T::build(builder, instance);
        let bytes = instance.built_bytes() + checks.iter().map(|check| check.built_bytes()).sum::<usize>();
        if bytes <= FORM_BYTES_MAX {
            let entry = Entry { hash, instance: Arc::clone(instance), checks, version, bytes, form: form.clone() };
            self.entries.lock().insert(entry, has_key);
        }
        form
    }
}

#[cfg(test)]
mod tests {
    use proconsul_state::{Entry as LogEntry, Peer, WatchSet};
    use proconsul_structs::{catalog::RegisterRequest, check::HealthCheck, service::NodeService};

    use super::*;

    /// Registers an instance of `web` on a node with one check, and returns its form.
    fn register(
        tables: &mut Tables,
        cache: &FormCache<CheckServiceNode>,
        node: &str,
        output: &str,
    ) -> CheckServiceNode {
        let service = NodeService { id: "web".into(), service: "web".into(), ..NodeService::default() };
        let check =
            HealthCheck { node: node.into(), check_id: "c".into(), output: output.into(), ..HealthCheck::default() };
        let request =
            RegisterRequest { node: node.into(), service: Some(service), check: Some(check), ..Default::default() };
        tables.advance(tables.catalog_index(Peer::LOCAL) + 1, &LogEntry::Register(Box::new(request)));
        let instance = tables.stored_instance(Peer::LOCAL, node.as_bytes(), b"web").expect("it is registered");
        cache.list(tables, &[instance]).remove(0)
    }

    fn is_reused(one: &CheckServiceNode, other: &CheckServiceNode) -> bool {
        one.service.as_ref().zip(other.service.as_ref()).is_some_and(|(one, other)| Arc::ptr_eq(&one.0, &other.0))
    }

    #[test]
    fn a_form_is_reused_until_one_of_its_rows_changes() {
        let (mut tables, cache) = (Tables::new(), FormCache::new());
        let first = register(&mut tables, &cache, "n", "up");
        assert!(is_reused(&first, &register(&mut tables, &cache, "n", "up")));
        let changed = register(&mut tables, &cache, "n", "down");
        assert_ne!(changed, first);
        let service = NodeService { id: "db".into(), service: "db".into(), ..NodeService::default() };
        let check =
            HealthCheck { node: "n".into(), check_id: "d".into(), service_id: "db".into(), ..Default::default() };
        let neighbour =
            RegisterRequest { node: "n".into(), service: Some(service), check: Some(check), ..Default::default() };
        tables.advance(100, &LogEntry::Register(Box::new(neighbour)));
        assert_eq!(tables.node_checks(Peer::LOCAL, b"n", &mut WatchSet::off()).1.len(), 2);
        assert!(is_reused(&changed, &register(&mut tables, &cache, "n", "down")));
        assert_eq!(tables.check_service_nodes(Peer::LOCAL, b"web", &mut WatchSet::off()).1, [changed]);
    }

    #[test]
    fn the_cache_is_bounded_and_keeps_used_entries() {
        let (mut tables, cache) = (Tables::new(), FormCache::new());
        let (often, long) = (register(&mut tables, &cache, "often", ""), "x".repeat(FORM_BYTES_MAX / 2));
        for node in 0..300 {
            register(&mut tables, &cache, &node.to_string(), &long);
            assert!(is_reused(&often, &register(&mut tables, &cache, "often", "")));
        }
        let cached = cache.entries.lock();
        assert!(cached.entries().map(|it| it.bytes).sum::<usize>() <= FORMS_BYTES_MAX);
    }
}
