//! Records of the authority.
use std::sync::Arc;

use proconsul_msgpack::{GoStr, Time};
use proconsul_netrpc::Fault;
use proconsul_state::{Tables, WatchSet};
use proconsul_structs::{
    Secret,
    connect_ca::{CaConfiguration, CaConsulProviderState, CaRoot, IndexedCaRoots},
    query::QueryMeta,
};

use super::{fault, provider::Provider};
use crate::Services;

const NOT_INITIALIZED: &str = "CA has not finished initializing";

/// Returns the trust domain: `<cluster id>.consul`.
///
/// # Errors
/// The cluster has no authority yet.
pub fn trust_domain(tables: &Tables, watches: &mut WatchSet) -> Result<String, Fault> {
    domain_of(tables.record(&[], watches).1.as_deref())
}

/// Returns the answer of `ConnectCA.Roots`: the trust domain, and all roots without their private parts.
///
/// # Errors
/// The cluster has no authority yet.
pub fn roots(tables: &Tables, watches: &mut WatchSet) -> Result<IndexedCaRoots, Fault> {
    let stored = StoredCa::read(tables, watches);
    let public = |root: &Arc<CaRoot>| CaRoot {
        root_cert: with_line_end(&root.root_cert).into(),
        signing_cert: GoStr::EMPTY,
        signing_key: Secret::default(),
        rotated_out_at: Time::ZERO,
        ..CaRoot::clone(root)
    };
    let index = stored.roots_index.max(stored.config()?.raft_index.modify_index);
    Ok(IndexedCaRoots {
        trust_domain: stored.trust_domain()?.into(),
        active_root_id: stored.active().map(|root| root.id.clone()).unwrap_or_default(),
        roots: Some(stored.roots.iter().map(|root| public(root).into()).collect()),
        query_meta: QueryMeta { index, ..QueryMeta::default() },
    })
}

/// Configuration, roots and keys of the authority in one snapshot.
#[derive(Clone, Debug)]
pub struct StoredCa {
    /// Trusted roots, by id.
    pub roots: Vec<Arc<CaRoot>>,
    pub(super) roots_index: u64,
    config: Option<Arc<CaConfiguration>>,
    states: Vec<Arc<CaConsulProviderState>>,
}

impl StoredCa {
    /// Reads and watches the records.
    pub fn read(tables: &Tables, watches: &mut WatchSet) -> Self {
        let (roots_index, roots) = tables.records(watches);
        Self { roots, roots_index, config: tables.record(&[], watches).1, states: tables.records(watches).1 }
    }

    /// Reads the records of the newest snapshot.
    pub fn current(services: &Services) -> Self {
        Self::read(&services.context.store.snapshot(), &mut WatchSet::off())
    }

    /// Waits until the store has other records than these.
    pub async fn outdated(&self, services: &Services) {
        loop {
            let (snapshot, mut watches) = (services.context.store.snapshot(), WatchSet::new());
            if !self.is_same(&Self::read(&snapshot, &mut watches)) {
                return;
            }
            services.changed(snapshot, watches).await;
        }
    }

    /// Returns the root that new leaves lead to.
    pub fn active(&self) -> Option<&CaRoot> {
        self.roots.iter().map(Arc::as_ref).find(|root| root.active)
    }

    /// As [`trust_domain`].
    ///
    /// # Errors
    /// The cluster has no authority yet.
    pub fn trust_domain(&self) -> Result<String, Fault> {
        domain_of(self.config.as_deref())
    }

    /// True if no record was written in between. Values are not compared: a configuration with a NaN would differ from itself.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        fn same<R>(ours: &[Arc<R>], theirs: &[Arc<R>]) -> bool {
            ours.iter().map(Arc::as_ptr).eq(theirs.iter().map(Arc::as_ptr))
        }
        same(&self.roots, &other.roots)
            && same(self.config.as_slice(), other.config.as_slice())
            && same(&self.states, &other.states)
    }

    pub(super) fn config(&self) -> Result<&CaConfiguration, Fault> {
        self.config.as_deref().ok_or_else(|| fault(NOT_INITIALIZED))
    }

    /// Finds the record with a provider's key and certificate. Vault has none.
    pub(super) fn state(&self, provider: &Provider, is_primary: bool) -> Option<&CaConsulProviderState> {
        let mut ids = std::iter::once(provider.state_id(is_primary)).chain(provider.former_state_ids(is_primary));
        let state = ids.find_map(|id| self.states.iter().find(|state| state.id == id))?;
        (provider.vault.is_none() && !state.root_cert.is_empty()).then_some(state)
    }
}

pub(super) fn domain_of_cluster(id: &GoStr) -> String {
    format!("{id}.consul").to_lowercase()
}

fn domain_of(config: Option<&CaConfiguration>) -> Result<String, Fault> {
    let id = config.map(|config| &config.cluster_id).filter(|id| !id.is_empty());
    id.map(domain_of_cluster).ok_or_else(|| fault(NOT_INITIALIZED))
}

/// Ends a PEM text with a line end, so that another can follow it.
pub(super) fn with_line_end(pem: &GoStr) -> String {
    if pem.is_empty() || pem.ends_with(b"\n") { pem.to_string() } else { format!("{pem}\n") }
}
