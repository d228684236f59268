//! `acl.dry_run`: reports of the accesses that a default policy of `deny` would refuse.
use std::{
    collections::{HashMap, HashSet},
    hash::BuildHasher,
};

use foldhash::fast::RandomState;
use metrics::Counter;
use parking_lot::Mutex;
use proconsul_msgpack::GoStr;
use proconsul_types::internal::metric;

use crate::Access;

/// Names that are logged for one token and permission in a period, at most. All are counted.
const DRY_RUN_NAMES_MAX: usize = 20;

/// Pairs of token and permission that are logged in a period, at most.
const DRY_RUN_PAIRS_MAX: usize = 1000;

/// Bytes of a name that are logged.
const NAME_BYTES_MAX: usize = 256;

#[derive(Default)]
pub(super) struct DryRun {
    state: Mutex<State>,
    hasher: RandomState,
}

#[derive(Default)]
struct State {
    counters: HashMap<&'static str, Counter, RandomState>,
    /// Hashes of the logged names, by the hash of accessor id and permission.
    logged: HashMap<u64, HashSet<u64, RandomState>, RandomState>,
}

impl DryRun {
    /// Counts an access, and logs it the first time in a period.
    pub(super) fn report(&self, accessor: Option<&GoStr>, access: Access<'_>) {
        if self.count(accessor, access) {
            let accessor_id = accessor.map_or("anonymous".into(), GoStr::to_str_lossy);
            let name = access.subject().map(|name| String::from_utf8_lossy(&name[..name.len().min(NAME_BYTES_MAX)]));
            let (permission, name) = (access.permission(), name.as_deref());
            tracing::warn!(%accessor_id, %permission, name, "acl.dry_run: default_policy deny would refuse this");
        }
    }

    /// Begins a period, in which accesses are logged again.
    pub(super) fn forget(&self) {
        self.state.lock().logged.clear();
    }

    /// True if the access is to be logged.
    fn count(&self, accessor: Option<&GoStr>, access: Access<'_>) -> bool {
        let permission = access.permission();
        let pair = self.hasher.hash_one((accessor, permission));
        let State { counters, logged } = &mut *self.state.lock();
        let counter = || metrics::counter!(metric::ACL_DRY_RUN_DENIED.name, "permission" => permission);
        counters.entry(permission).or_insert_with(counter).increment(1);
        if logged.len() >= DRY_RUN_PAIRS_MAX && !logged.contains_key(&pair) {
            return false;
        }
        let names = logged.entry(pair).or_default();
        names.len() < DRY_RUN_NAMES_MAX && names.insert(self.hasher.hash_one(access))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_with_many_names_hides_no_other_token() {
        let dry_run = DryRun::default();
        let is_logged = |accessor: &str, key: usize| {
            dry_run.count(Some(&accessor.into()), Access::KeyRead(&key.to_string().into()))
        };
        assert_eq!((0..5000).filter(|key| is_logged("noisy", *key)).count(), DRY_RUN_NAMES_MAX);
        assert!(is_logged("quiet", 0));
        assert!(!is_logged("quiet", 0));
        dry_run.forget();
        assert!(is_logged("quiet", 0));
    }
}
