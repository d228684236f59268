//! Prepares a query for parking. Its request is normalized, so that identical queries share an entry even if their wait times differ.
use std::{num::NonZeroU64, sync::Arc};

use proconsul_msgpack::internal::without_defaults_and;
use proconsul_netrpc::{Park, Parked, ReplyTo};
use proconsul_state::WatchSet;
use tokio::time::Instant;

use super::{Cost, ErasedQuery, ParkedQueries};

/// Query that is about to be parked.
pub(in crate::blocking) struct Parking {
    pub(super) parked_queries: Arc<ParkedQueries>,
    pub(super) query: Arc<dyn ErasedQuery>,
    pub(super) method: u16,
    /// Request without fields at their defaults, see [`sparse`].
    pub(super) body: Box<[u8]>,
    pub(super) past: u64,
    pub(super) until: Instant,
    /// Index of the evaluated snapshot, and the watches. `None` if the query joins an entry that was evaluated before.
    pub(super) looked: Option<(u64, WatchSet)>,
    pub(super) content: Option<NonZeroU64>,
    pub(super) also: u64,
    pub(super) cost: Cost,
}

/// Facts from the evaluation of a query before it is parked.
pub(in crate::blocking) struct FirstEvaluation {
    /// Index of the snapshot.
    pub(in crate::blocking) at: u64,
    /// Fingerprint of the answer, if it has one.
    pub(in crate::blocking) content: Option<NonZeroU64>,
    /// Second index, or zero if there is none.
    pub(in crate::blocking) also: u64,
    pub(in crate::blocking) watches: WatchSet,
    pub(in crate::blocking) cost: Cost,
}

impl Parking {
    /// Creates a query whose first evaluation found nothing new.
    pub(in crate::blocking) fn new(
        parked_queries: Arc<ParkedQueries>,
        query: Arc<dyn ErasedQuery>,
        (method, body): (u16, &[u8]),
        past: u64,
        until: Instant,
        first: FirstEvaluation,
    ) -> Self {
        let body = sparse(body).map_or_else(|| Box::from(body), Vec::into_boxed_slice);
        let FirstEvaluation { at, content, also, watches, cost } = first;
        Self { parked_queries, query, method, body, past, until, looked: Some((at, watches)), content, also, cost }
    }
}

/// Removes fields at their defaults and the wait time from a request, so that identical queries are recognized however long they
/// wait. `None` if there is nothing to remove.
pub(super) fn sparse(body: &[u8]) -> Option<Vec<u8>> {
    without_defaults_and(&[b"MaxQueryTime"], body)
}

impl Park for Parking {
    fn park(self: Box<Self>, to: ReplyTo) -> Box<dyn Parked> {
        let parked_queries = Arc::clone(&self.parked_queries);
        parked_queries.park(*self, to)
    }
}

/// Handle of a query that was answered instead of parked.
pub(super) struct Gone;

impl Parked for Gone {
    fn done(self: Box<Self>, _ok: bool) {}
}
