//! The guard that a connection holds for a parked query. Dropping it removes the query.
use std::sync::Arc;

use proconsul_netrpc::Parked;

use super::parked::{ParkedQueries, Ticket};

/// Removes the query from the table of parked queries when it is dropped: the client has gone, or has its answer.
pub(super) struct ParkedGuard {
    pub(super) parked_queries: Arc<ParkedQueries>,
    pub(super) ticket: Ticket,
}

impl Parked for ParkedGuard {
    fn done(self: Box<Self>, _ok: bool) {}
}

impl Drop for ParkedGuard {
    fn drop(&mut self) {
        self.parked_queries.leave(self.ticket);
    }
}
