//! Counts the readers' handles of a materialized view, and detects when the view has been unused for long enough to stop its subscription.
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

/// Counts the readers of a materialized view (a local copy of server state), so that its subscription can stop when it has none.
#[derive(Debug)]
pub(super) struct HandleCount {
    handles: watch::Sender<usize>,
    /// Time at which the last handle was dropped.
    idle_since: Mutex<Instant>,
    /// If true, the view stays subscribed for an idle timeout after its last handle is dropped. Otherwise it stops at once.
    stays: AtomicBool,
}

/// A reader's counted reference to a materialized view. The view is in use for as long as any such handle exists.
#[derive(Debug)]
pub(super) struct Handle(Arc<HandleCount>);

impl HandleCount {
    pub(super) fn new(stays: bool) -> Arc<Self> {
        let idle_since = Mutex::new(Instant::now());
        Arc::new(Self { handles: watch::Sender::new(0), idle_since, stays: AtomicBool::new(stays) })
    }

    pub(super) fn handle(self: &Arc<Self>) -> Handle {
        self.handles.send_modify(|count| *count += 1);
        Handle(Arc::clone(self))
    }

    /// Returns the time since which the materialized view has had no reader, or `None` while it has one.
    pub(super) fn idle_since(&self) -> Option<Instant> {
        let handles = self.handles.borrow();
        (*handles == 0).then(|| *self.idle_since.lock())
    }

    /// Makes the materialized view stop its subscription as soon as it has no reader, without waiting for its idle timeout.
    pub(super) fn stay_no_longer(&self) {
        self.stays.store(false, Relaxed);
        self.handles.send_modify(|_| {}); // wakes whoever waits in `idle`
    }

    /// Waits until the view has had no handle for `ttl`. If its idle timeout is disabled, this returns as soon as there is no handle.
    pub(super) async fn idle(&self, ttl: Duration) {
        let mut changes = self.handles.subscribe();
        loop {
            let count = *changes.borrow_and_update();
            let changed = changes.changed(); // the sender is in `self`, so this is never an error
            if count > 0 {
                let _ = changed.await;
            } else if !self.stays.load(Relaxed) || timeout(ttl, changed).await.is_err() {
                return;
            }
        }
    }
}

impl Clone for Handle {
    fn clone(&self) -> Self {
        self.0.handle()
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        *self.0.idle_since.lock() = Instant::now();
        self.0.handles.send_modify(|count| *count -= 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn a_view_is_idle_when_it_had_no_handle_for_its_time() {
        let usage = HandleCount::new(true);
        let handle = usage.handle();
        let began = Instant::now();
        let uses = async {
            let other = handle.clone();
            drop(handle);
            tokio::time::sleep(TTL * 2).await;
            drop(other);
            tokio::time::sleep(TTL / 2).await;
            drop(usage.handle());
        };
        tokio::join!(usage.idle(TTL), uses);
        assert_eq!(began.elapsed(), TTL * 2 + TTL / 2 + TTL);
        assert_eq!(usage.idle_since().map(|since| since.elapsed()), Some(TTL));
    }

    #[tokio::test(start_paused = true)]
    async fn a_view_that_does_not_stay_ends_with_its_last_handle() {
        let usage = HandleCount::new(true);
        let began = Instant::now();
        let ends = async {
            tokio::time::sleep(TTL / 2).await;
            usage.stay_no_longer();
        };
        tokio::join!(usage.idle(TTL), ends);
        assert_eq!(began.elapsed(), TTL / 2);
    }
}
