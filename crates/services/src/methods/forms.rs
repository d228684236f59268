//! Cache of instances in the forms that responses show.
//!
//! The state store holds compact rows, and building a form from them takes about as long as encoding it. Queries by service name
//! repeat, so they take their forms from this cache. A form also keeps its addresses while it is cached, by which
//! [`Fragments`](super::fragments::Fragments) finds its encoding. Reads of a node or of the whole catalog build forms and drop them.
use std::{collections::HashMap, mem, sync::Arc};

use foldhash::fast::RandomState;
use parking_lot::Mutex;
use proconsul_state::{HealthBuilder, StoredCheck, StoredInstance, Tables};
use proconsul_structs::{Shared, health::CheckServiceNode, service::ServiceNode};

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
pub(crate) struct FormCache<T>(Mutex<Generations<T>>);

/// Entries by the address of their instance.
type Entries<T> = HashMap<usize, Entry<T>, RandomState>;

struct Generations<T> {
    /// Entries used since the last change of generations.
    young: Entries<T>,
    /// Entries of the generation before. They are dropped when the young ones reach half of [`FORMS_BYTES_MAX`].
    old: Entries<T>,
    /// Size of the young entries.
    bytes: usize,
}

/// A form with the rows that it was built from. Rows are immutable, and no other row can get their addresses while they are held here.
struct Entry<T> {
    instance: Arc<StoredInstance>,
    checks: Box<[Arc<StoredCheck>]>,
    /// A [version](Tables::checks_version) of the node's checks in which these are the instance's checks. It spares a search for them.
    version: u64,
    bytes: usize,
    form: T,
}

impl<T: Form> FormCache<T> {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(Generations { young: Entries::default(), old: Entries::default(), bytes: 0 }))
    }

    /// Returns the forms of instances of these tables, from the cache where possible.
    pub(crate) fn list(&self, at: &Tables, instances: &[&Arc<StoredInstance>]) -> Vec<T> {
        let mut builder = HealthBuilder::new(at);
        instances.iter().map(|instance| self.get(at, &mut builder, instance)).collect()
    }

    fn get(&self, at: &Tables, builder: &mut HealthBuilder<'_>, instance: &Arc<StoredInstance>) -> T {
        proconsul_budget::spend(1);
        let version = if T::HAS_CHECKS { at.checks_version(instance) } else { 0 };
        if let Some(entry) = self.0.lock().find(instance).filter(|entry| entry.version == version) {
            return entry.form.clone();
        }
        let checks: Box<[_]> = if T::HAS_CHECKS { at.checks_of(instance).cloned().collect() } else { Box::default() };
        if let Some(entry) = self.0.lock().find(instance)
            && entry.checks.iter().map(Arc::as_ptr).eq(checks.iter().map(Arc::as_ptr))
        {
            // Only checks of other instances on the node have changed.
            entry.version = version;
            return entry.form.clone();
        }
        let form = T::build(builder, instance);
        let bytes = instance.built_bytes() + checks.iter().map(|check| check.built_bytes()).sum::<usize>();
        if bytes <= FORM_BYTES_MAX {
            self.0.lock().insert(Entry { instance: Arc::clone(instance), checks, version, bytes, form: form.clone() });
        }
        form
    }
}

impl<T> Generations<T> {
    /// Returns the entry of an instance, and moves it to the young generation.
    fn find(&mut self, instance: &Arc<StoredInstance>) -> Option<&mut Entry<T>> {
        let address = Arc::as_ptr(instance).addr();
        if !self.young.contains_key(&address) {
            let entry = self.old.remove(&address)?;
            self.insert(entry);
        }
        self.young.get_mut(&address)
    }

    fn insert(&mut self, entry: Entry<T>) {
        if self.bytes + entry.bytes > FORMS_BYTES_MAX / 2 {
            (self.old, self.bytes) = (mem::take(&mut self.young), 0);
        }
        self.bytes += entry.bytes;
        let replaced = self.young.insert(Arc::as_ptr(&entry.instance).addr(), entry);
        self.bytes -= replaced.map_or(0, |entry| entry.bytes);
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
        let cached = cache.0.lock();
        assert!(cached.young.values().chain(cached.old.values()).map(|it| it.bytes).sum::<usize>() <= FORMS_BYTES_MAX);
    }
}
