//! Recently reset streams, for the admin listener and the metrics.
use std::{collections::VecDeque, time::Instant};

use parking_lot::Mutex;
use proconsul_admin::view::ResetView;
use proconsul_netrpc::{
    internal::{ResetCause, StreamReset},
    server::Connection,
};
use proconsul_types::internal::metric;

use crate::admin::millis;

/// Maximum reset streams that are kept; the oldest are dropped first.
pub(crate) const RESETS_KEPT: usize = 128;

/// The latest [`RESETS_KEPT`] streams that yamux sessions reset.
#[derive(Debug)]
pub(crate) struct StreamResets(Mutex<VecDeque<Kept>>);

#[derive(Debug)]
struct Kept {
    at: Instant,
    conn: u64,
    peer: String,
    reset: StreamReset,
}

impl StreamResets {
    /// Creates an empty list. The metric has a series for each cause from now on, so that the first reset shows as a change.
    pub(crate) fn new() -> Self {
        for cause in ResetCause::ALL {
            count(cause, 0);
        }
        Self(Mutex::default())
    }

    /// Counts and keeps a stream that `connection` reset.
    pub(crate) fn note(&self, connection: &Connection, reset: &StreamReset) {
        count(reset.cause, 1);
        let peer = connection.peer().to_string();
        let mut kept = self.0.lock();
        if kept.len() == RESETS_KEPT {
            kept.pop_front();
        }
        kept.push_back(Kept { at: Instant::now(), conn: connection.id(), peer, reset: *reset });
    }

    /// Reset streams, the latest first.
    pub(crate) fn list(&self, now: Instant) -> Vec<ResetView> {
        self.0.lock().iter().rev().map(|kept| kept.view(now)).collect()
    }
}

fn count(cause: ResetCause, resets: u64) {
    metrics::counter!(metric::RPC_STREAM_RESET.name, "cause" => cause.label()).increment(resets);
}

impl Kept {
    fn view(&self, now: Instant) -> ResetView {
        let mut view = ResetView::default();
        view.conn = self.conn;
        view.peer.clone_from(&self.peer);
        view.stream = self.reset.stream.into();
        view.cause = self.reset.cause.label().into();
        view.detail = self.reset.cause.to_string();
        view.bytes = self.reset.bytes as u64;
        view.idle_ms = millis(self.reset.idle);
        view.ago_ms = millis(now.saturating_duration_since(self.at));
        view
    }
}
