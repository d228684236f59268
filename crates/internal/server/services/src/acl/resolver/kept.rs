//! Caches the permissions of each token until any ACL record changes.
use std::{
    sync::atomic::{AtomicU64, Ordering::SeqCst},
    time::SystemTime,
};

use parking_lot::RwLock;
use proconsul_msgpack::Time;

use super::secrets::{BySecret, SecretRef};
use crate::Rights;

/// Tokens whose permissions are kept, at most. A random eighth makes room then.
const KEPT_TOKENS_MAX: usize = 200_000;

/// Permissions of the tokens in use. Outdated entries stay for a while, as they keep the policies compiled that have not changed.
#[derive(Default)]
pub(super) struct KeptRights {
    entries: RwLock<BySecret<Kept>>,
    /// Number of changes of ACL records.
    epoch: AtomicU64,
}

/// Permissions of one token.
pub(super) struct Kept {
    pub(super) rights: Rights,
    /// Epoch before the store was read.
    pub(super) epoch: u64,
    /// False if the permissions may end without a change of the store.
    pub(super) is_reusable: bool,
    pub(super) expires: Option<Time>,
}

impl KeptRights {
    pub(super) fn epoch(&self) -> u64 {
        self.epoch.load(SeqCst)
    }

    /// Makes every entry outdated.
    pub(super) fn outdate(&self) {
        self.epoch.fetch_add(1, SeqCst);
    }

    pub(super) fn find(&self, secret: SecretRef<'_>) -> Option<Rights> {
        let entries = self.entries.read();
        let kept = entries.get(&secret)?;
        (kept.is_reusable && kept.epoch == self.epoch() && !is_past(kept.expires)).then(|| kept.rights.clone())
    }

    pub(super) fn keep(&self, secret: SecretRef<'_>, kept: Kept) {
        let mut entries = self.entries.write();
        if entries.len() >= KEPT_TOKENS_MAX {
            entries.retain(|_, _| fastrand::u8(..8) != 0);
        }
        let replaced = entries.insert(secret.to_key(), kept);
        drop(entries);
        drop(replaced); // not under the lock: it may hold the last reference to a large policy
    }

    /// Drops a random eighth of the entries.
    pub(super) fn evict_some(&self) {
        let dropped: Vec<_> = self.entries.write().extract_if(|_, _| fastrand::u8(..8) == 0).collect();
        drop(dropped);
    }

    /// Drops the entries of epochs before this one, and the entries that no call can reuse. On a client agent the epoch stands still, and
    /// all entries are of the second kind.
    pub(super) fn drop_before(&self, epoch: u64) {
        let dropped: Vec<_> =
            self.entries.write().extract_if(|_, kept| kept.epoch < epoch || !kept.is_reusable).collect();
        drop(dropped);
    }
}

/// True if a token with this expiration time has expired.
pub(super) fn is_past(expires: Option<Time>) -> bool {
    expires.is_some_and(|at| !at.is_zero() && at.unix() < Time::from(SystemTime::now()).unix())
}
