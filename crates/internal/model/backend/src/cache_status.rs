//! The way in which a backend's cache served a call.
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

/// Source of a reply that a cache could have served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CacheStatus {
    /// The call waited for a server.
    Miss,
    /// The reply was in the cache, and is this old. A reply that is kept up to date has the age zero.
    Hit(Duration),
}

/// Slot in which a backend reports the [`CacheStatus`] of one call. A backend without a cache leaves it empty. Clones share the slot.
#[derive(Clone, Debug, Default)]
pub struct CacheReport(Arc<OnceLock<CacheStatus>>);

impl CacheReport {
    /// Reports the status. Only the first report counts.
    pub fn set(&self, status: CacheStatus) {
        self.0.get_or_init(|| status);
    }

    /// Returns the status, if the backend has reported one.
    pub fn get(&self) -> Option<CacheStatus> {
        self.0.get().copied()
    }
}
