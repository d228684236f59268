//! Expiry of a TTL check.
use std::time::Duration;

use parking_lot::Mutex;
use proconsul_msgpack::GoStr;
use tokio::{
    sync::Notify,
    time::{Instant, sleep_until},
};

use super::{Status, runner::Reporter};

/// Timer of a TTL check, shared by its task and its handle.
#[derive(Debug)]
pub(super) struct TtlTimer {
    ttl: Duration,
    output_bytes_max: usize,
    /// Time of the expiry, and output of the last update.
    last_update: Mutex<(Instant, GoStr)>,
    /// The task waits for it only after an expiry, so an update in time wakes nobody.
    refreshed: Notify,
}

impl TtlTimer {
    pub(super) fn new(ttl: Duration, output_bytes_max: usize) -> Self {
        let last_update = Mutex::new((Instant::now() + ttl, GoStr::default()));
        Self { ttl, output_bytes_max, last_update, refreshed: Notify::new() }
    }

    /// Restarts the timer, and returns the output to store.
    pub(super) fn refresh(&self, output: &[u8]) -> GoStr {
        let output: GoStr = match output.split_at_checked(self.output_bytes_max) {
            Some((kept, [_, ..])) => {
                [kept, format!(" ... (captured {} of {} bytes)", kept.len(), output.len()).as_bytes()].concat().into()
            }
            _ => output.into(),
        };
        *self.last_update.lock() = (Instant::now() + self.ttl, output.clone());
        self.refreshed.notify_one();
        output
    }

    pub(super) async fn run(&self, reporter: Reporter) {
        let mut reported_expiry = None;
        loop {
            // The epoch is read first: a refresh after this line makes the report stale.
            let epoch = reporter.epoch();
            let (expiry, output) = self.last_update.lock().clone();
            if Instant::now() < expiry {
                sleep_until(expiry).await;
            } else if reported_expiry == Some((expiry, epoch)) {
                self.refreshed.notified().await;
            } else {
                reported_expiry = Some((expiry, epoch));
                tracing::warn!(check = ?reporter.check_id(), "check missed its TTL and is now critical");
                let note: &[u8] = if output.is_empty() { b"" } else { b" (last output before timeout follows): " };
                reporter.deliver(epoch, Status::Critical, [b"TTL expired", note, &output].concat().into());
            }
        }
    }
}
