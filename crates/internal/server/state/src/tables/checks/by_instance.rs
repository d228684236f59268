//! A node's checks, ordered by their instances.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::StoredCheck;
use crate::compact::{Derived, RowChange, Sorted, compare_folded};

/// The checks of one node, by service id and check id. They are kept in the node's group of the index by check id, so that a write
/// copies one path of a radix tree for both orders.
#[derive(Clone, Default)]
pub(in crate::tables) struct ChecksByInstance {
    rows: Sorted<StoredCheck>,
    /// Number of this version of the checks, unique in the process. It serves caches, and is no part of the replicated state.
    pub(super) version: u64,
}

impl ChecksByInstance {
    /// Returns the checks with this service id, which is empty for the checks of the node itself.
    pub(super) fn of<'a>(checks: Option<&'a Self>, service_id: &[u8]) -> impl Iterator<Item = &'a Arc<StoredCheck>> {
        let probe = move |check: &StoredCheck| compare_folded(check.service_id(), service_id);
        let from =
            checks.map(|checks| if service_id.is_empty() { checks.rows.rows() } else { checks.rows.rows_from(&probe) });
        from.unwrap_or_default().take_while(move |check| probe(check).is_eq())
    }
}

impl Derived<StoredCheck> for ChecksByInstance {
    fn update(&mut self, change: RowChange<'_, StoredCheck>) {
        static NEXT_VERSION: AtomicU64 = AtomicU64::new(1);
        self.rows.replace(StoredCheck::by_instance_and_id, change);
        self.version = NEXT_VERSION.fetch_add(1, Relaxed);
    }
}
