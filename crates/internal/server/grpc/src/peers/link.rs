//! State that the streams of one peering share. It outlives them, so that a peer cannot reset its limits by opening a new stream.
use std::sync::Arc;

use parking_lot::Mutex;
use proconsul_peering::{Budget, Progress};
use tokio::{
    sync::{Semaphore, oneshot},
    time::sleep,
};

use super::{End, now};

/// Accepted streams of one peering: the present one, and ended ones whose last messages the peer has not read.
const ACCEPTED_MAX: usize = 8;

pub(crate) struct Link {
    /// Held by the one stream or clean-up that writes the peer's data, until its last entry is applied.
    pub(super) turn: tokio::sync::Mutex<()>,
    pub(super) progress: Mutex<Option<Progress>>,
    pub(super) budget: Mutex<Budget>,
    /// See [`ACCEPTED_MAX`].
    pub(crate) accepted: Arc<Semaphore>,
    interrupt: Mutex<Option<oneshot::Sender<End>>>,
}

impl Default for Link {
    fn default() -> Self {
        let (turn, progress, budget, interrupt) = Default::default();
        Self { turn, progress, budget, interrupt, accepted: Arc::new(Semaphore::new(ACCEPTED_MAX)) }
    }
}

impl Link {
    /// Ends the present stream. The future ends at the caller's own interruption.
    pub(crate) fn take_over(&self) -> impl Future<Output = End> + use<> {
        let (sender, receiver) = oneshot::channel();
        drop(self.interrupt.lock().replace(sender));
        async { receiver.await.unwrap_or(End::Restart("a newer stream of the peering has replaced this one")) }
    }

    pub(super) fn interrupt(&self, end: End) {
        if let Some(sender) = self.interrupt.lock().take() {
            let _ended_already = sender.send(end);
        }
    }

    pub(super) fn note(&self, change: impl FnOnce(&mut Progress)) {
        change(self.progress.lock().get_or_insert_default());
    }

    /// Waits until the budget allows more work.
    pub(super) async fn paced(&self) {
        let pause = self.budget.lock().pause(now().instant);
        match pause {
            Some(pause) => sleep(pause).await,
            None => tokio::task::consume_budget().await,
        }
    }
}
