//! Wakes the calls that wait for an event at one server.
use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::{Notify, futures::OwnedNotified};

use crate::ServerId;

/// A wake-up signal for each server on which some task is waiting.
#[derive(Default)]
pub(crate) struct ServerSignals(Mutex<BTreeMap<ServerId, Arc<Notify>>>);

impl ServerSignals {
    /// Returns a future that resolves at the next signal for this server. Signals from before this call are not remembered.
    pub(crate) fn wait(&self, server: ServerId) -> OwnedNotified {
        Arc::clone(self.0.lock().entry(server).or_default()).notified_owned()
    }

    /// Wakes the tasks that are waiting for a signal about this server, and returns their number.
    pub(crate) fn signal(&self, server: ServerId) -> usize {
        let Some(signal) = self.0.lock().remove(&server) else { return 0 };
        let waiters = Arc::strong_count(&signal) - 1;
        signal.notify_waiters();
        waiters
    }

    /// Drops the signals that have no waiter.
    pub(crate) fn prune(&self) {
        self.0.lock().retain(|_, signal| Arc::strong_count(signal) > 1);
    }
}
