//! `Internal.CatalogOverview`.
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use parking_lot::Mutex;
use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_rights::denied;
use proconsul_state::{Peer, Snapshot, WatchSet};
use proconsul_structs::{
    check::{CRITICAL, PASSING, WARNING},
    internal::{CatalogSummary, HealthSummary},
    query::DcSpecificRequest,
};

use crate::{Access, Caller};

/// Cache of the newest overview, valid until the catalog changes: computing one reads the whole catalog.
///
/// Consul computes an overview with each round of its metrics, and answers with that. This one is never stale.
#[derive(Default)]
pub(super) struct Overviews {
    newest: Mutex<(u64, Arc<CatalogSummary>)>,
}

impl Overviews {
    /// Returns the method's function: it answers from the cache, or computes the overview anew.
    pub(super) fn answer(
        self,
    ) -> impl Fn(Caller<'_>, DcSpecificRequest) -> Result<CatalogSummary, Fault> + Send + Sync {
        move |Caller { context, rights }, _| {
            // Consul's refusal names no token here.
            if !rights.allows(Access::OperatorRead) {
                return Err(denied(Some(&GoStr::EMPTY), Access::OperatorRead));
            }
            let at = context.store.snapshot();
            let index = at.catalog_index(Peer::LOCAL);
            // The catalog is not scanned under the lock: other callers would block their threads on it.
            let (cached_at, mut summary) = self.newest.lock().clone();
            if cached_at != index {
                summary = Arc::new(overview(&at));
                *self.newest.lock() = (index, Arc::clone(&summary));
            }
            Ok(CatalogSummary::clone(&summary))
        }
    }
}

/// Health of a node, an instance or a check, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    #[default]
    Passing,
    Warning,
    Critical,
}

impl Health {
    /// Health that a check's status stands for. `None` for an unknown status, which does not count.
    fn of(status: &[u8]) -> Option<Self> {
        [(PASSING, Self::Passing), (WARNING, Self::Warning), (CRITICAL, Self::Critical)]
            .into_iter()
            .find_map(|(word, health)| (status == word.as_bytes()).then_some(health))
    }
}

/// Counts nodes, instances and checks by their health, which is the status of their worst check.
fn overview(at: &Snapshot) -> CatalogSummary {
    let off = &mut WatchSet::off();
    let mut checks: BTreeMap<GoStr, HealthSummary> = BTreeMap::new();
    let (mut of_nodes, mut of_instances) = (HashMap::new(), HashMap::new());
    for check in at.stored_checks(Peer::LOCAL) {
        let health = Health::of(check.status());
        add(&mut checks, &check.name().into(), health);
        let Some(health) = health else { continue };
        let worst: &mut Health = if check.service_id().is_empty() {
            of_nodes.entry(check.node_name()).or_default()
        } else {
            of_instances.entry((check.node_name(), check.service_id())).or_default()
        };
        *worst = health.max(*worst);
    }
    let mut services = BTreeMap::new();
    for row in at.stored_instances(Peer::LOCAL) {
        let health = of_instances.get(&(row.node_name(), row.id())).copied().unwrap_or_default();
        add(&mut services, row.name(), Some(health));
    }
    let mut nodes = BTreeMap::new();
    for node in &at.nodes(Peer::LOCAL, off).1 {
        add(&mut nodes, &GoStr::EMPTY, Some(of_nodes.get(node.node.as_bytes()).copied().unwrap_or_default()));
    }
    let [nodes, services, checks] = [nodes, services, checks].map(rows);
    CatalogSummary { nodes, services, checks }
}

fn add(to: &mut BTreeMap<GoStr, HealthSummary>, name: &GoStr, health: Option<Health>) {
    let row =
        to.entry(name.clone()).or_insert_with(|| HealthSummary { name: name.clone(), ..HealthSummary::default() });
    row.total += 1;
    match health {
        Some(Health::Passing) => row.passing += 1,
        Some(Health::Warning) => row.warning += 1,
        Some(Health::Critical) => row.critical += 1,
        None => {}
    }
}

/// Rows in the order of names; nil if there are none.
fn rows(counted: BTreeMap<GoStr, HealthSummary>) -> Option<Vec<HealthSummary>> {
    (!counted.is_empty()).then(|| counted.into_values().collect())
}
