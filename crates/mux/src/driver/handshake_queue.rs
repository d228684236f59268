//! Keeps a flood of TLS handshakes from delaying the calls of established connections.
//!
//! A handshake takes a few hundred microseconds of CPU time, and the runtime runs ready tasks in order. If 10,000 agents connect at
//! once, a call would wait for all of their handshakes. So a handshake must acquire a semaphore permit before it starts, and holds the
//! permit until the other ready tasks have run. Further handshakes wait for a permit in order of arrival. A permit is never held while
//! waiting for the client.
use std::time::Duration;

use tokio::{runtime::Handle, sync::Semaphore, time::Instant};

use super::brief_yield::yield_briefly;

/// Number of handshakes that each worker thread may start before the other ready tasks get to run. That is about 10 ms of work.
const HANDSHAKES_PER_ROUND: usize = 32;

/// A semaphore that limits how many TLS handshakes of one port run before the runtime's other tasks get to run.
pub(super) struct HandshakeQueue {
    places: Semaphore,
    places_total: usize,
}

impl HandshakeQueue {
    /// Creates a queue for handshakes that run on `runtime`.
    pub(super) fn new(runtime: &Handle) -> Self {
        let places_total = HANDSHAKES_PER_ROUND * runtime.metrics().num_workers();
        Self { places: Semaphore::new(places_total), places_total }
    }

    /// Waits for a permit, and runs `work`. Returns the result of `work`, and how long the wait for the permit took.
    pub(super) async fn run<T>(&self, work: impl FnOnce() -> T) -> (T, Duration) {
        let arrived = Instant::now();
        // The semaphore is never closed.
        let _place = self.places.acquire().await;
        let waited = arrived.elapsed();
        let result = work();
        // Hold the permit while other tasks run. One yield is enough for the tasks in this worker's local queue. Under load, however,
        // ready tasks overflow into the runtime's global queue, from which a busy worker takes only one task for every two local tasks.
        // Draining it needs two yields for each queued task, and those yields are divided among all permits.
        let overflow = Handle::current().metrics().global_queue_depth();
        for _ in 0..=2 * overflow / self.places_total {
            yield_briefly().await;
        }
        (result, waited)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    };

    use tokio::task::JoinSet;

    use super::*;

    #[test]
    fn a_call_behind_a_flood_of_handshakes_waits_for_one_round_of_them() {
        const FLOOD: usize = 1000;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .event_interval(u32::MAX)
            .build()
            .expect("a runtime");
        let (queue, begun) = (Arc::new(HandshakeQueue::new(runtime.handle())), Arc::new(AtomicUsize::new(0)));
        runtime.block_on(async {
            let mut handshakes = JoinSet::new();
            for _ in 0..FLOOD {
                let (queue, begun) = (Arc::clone(&queue), Arc::clone(&begun));
                handshakes.spawn(async move { queue.run(|| begun.fetch_add(1, Relaxed)).await });
            }
            let seen = Arc::clone(&begun);
            assert_eq!(tokio::spawn(async move { seen.load(Relaxed) }).await.expect("a count"), HANDSHAKES_PER_ROUND);
            handshakes.join_all().await;
        });
        assert_eq!(begun.load(Relaxed), FLOOD);
    }

    #[test]
    fn a_call_in_the_shared_queue_of_the_runtime_is_not_overtaken_by_the_flood() {
        const FLOOD: usize = 3000;
        // These scheduler intervals match the `proconsul` binary's. Tasks that are spawned from outside the runtime go to its global
        // queue.
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().event_interval(7).global_queue_interval(3).build().expect("a runtime");
        let (queue, begun) = (Arc::new(HandshakeQueue::new(runtime.handle())), Arc::new(AtomicUsize::new(0)));
        for _ in 0..FLOOD {
            let (queue, begun) = (Arc::clone(&queue), Arc::clone(&begun));
            runtime.spawn(async move { queue.run(|| begun.fetch_add(1, Relaxed)).await });
        }
        let before_the_call = runtime.block_on(runtime.spawn(async move { begun.load(Relaxed) })).expect("a count");
        assert!(before_the_call <= FLOOD / 10, "{before_the_call}");
    }
}
