//! Workers that evaluate the queued entries, oldest first, and the timer that ends waits.
//!
//! Each [`Cost`] has one worker. So an entry waits for at most one evaluation of each other entry in its class, however often their data
//! changes. It never waits for an entry of a costlier class.
use std::{
    sync::Arc,
    time::{self, Duration},
};

use futures_util::future::join_all;
use proconsul_budget::{CONNECTION_TURN_UNITS, spent};
use tokio::{
    task::{spawn_blocking, yield_now},
    time::{Instant, sleep_until},
};

use super::{Cost, ParkedQueries, Ticket, evaluation::Answers};

/// Number of entries evaluated before their answers are sent. The worker on the runtime yields then.
const EVALUATED_PER_TURN: usize = 64;

/// Number of waits ended before the timer yields.
const ENDED_PER_TURN: usize = 1024;

/// Time after which a worker gives its thread back and asks for one again. A server that stops waits no longer for it.
const THREAD_SLICE: Duration = Duration::from_millis(50);

/// Time at which the next wait ends.
enum Ends {
    /// Some waits have ended just now, and more may be over.
    Now,
    /// The next wait ends then.
    At(Instant),
    /// No query waits.
    Never,
}

impl ParkedQueries {
    /// Evaluates entries whose watches changed, and ends waits that are over, until the future is dropped. One such future runs
    /// for each `ParkedQueries`.
    pub async fn run(self: Arc<Self>) {
        tokio::join!(self.run_timer(), join_all(Cost::ALL.map(|cost| self.run_worker(cost))));
    }

    async fn run_worker(self: &Arc<Self>, cost: Cost) {
        loop {
            self.queued[cost as usize].notified().await;
            if cost == Cost::Cheap {
                while self.evaluate_some(cost) {
                    yield_now().await;
                }
            } else {
                while self.evaluate_on_thread(cost).await {}
            }
        }
    }

    /// Evaluates entries of a class for one [`THREAD_SLICE`]. Returns true if more may be queued.
    async fn evaluate_on_thread(self: &Arc<Self>, cost: Cost) -> bool {
        let parked_queries = Arc::clone(self);
        let slice = spawn_blocking(move || {
            let began = time::Instant::now();
            while parked_queries.evaluate_some(cost) {
                if began.elapsed() >= THREAD_SLICE {
                    return true;
                }
            }
            false
        });
        // A query's own panic is caught where it is evaluated. Any other is a bug that must not leave the queue unserved.
        slice.await.unwrap_or_else(|error| error.try_into_panic().is_ok_and(|panic| std::panic::resume_unwind(panic)))
    }

    /// Evaluates the oldest entries of a class for about one turn, and sends their answers. Returns true if more may be queued.
    fn evaluate_some(&self, cost: Cost) -> bool {
        let (mut answers, first_unit) = (Answers::default(), spent());
        let mut has_more = true;
        for _ in 0..EVALUATED_PER_TURN {
            has_more = self.evaluate_oldest(cost, &mut answers);
            if !has_more || cost >= Cost::High || spent().wrapping_sub(first_unit) >= CONNECTION_TURN_UNITS {
                break;
            }
        }
        answers.send();
        has_more
    }

    async fn run_timer(&self) {
        loop {
            match self.end_waits(Instant::now()) {
                Ends::Now => yield_now().await,
                Ends::Never => self.earlier_end.notified().await,
                Ends::At(next) => tokio::select! {
                    () = self.earlier_end.notified() => {}
                    () = sleep_until(next) => {}
                },
            }
        }
    }

    /// Queues the entries of some waits that are over. Their waiters stay parked until the answer is there, so that they are still
    /// freed when their clients go.
    fn end_waits(&self, now: Instant) -> Ends {
        let now = now.saturating_duration_since(self.origin).as_millis();
        let mut state = self.state.lock();
        let mut ended = 0;
        while ended < ENDED_PER_TURN
            && state.waits.first().is_some_and(|(until, ..)| u128::from(*until) <= now)
            && let Some((_, entry, waiter)) = state.waits.pop_first()
        {
            ended += 1;
            let stamp =
                state.entries.get(entry as usize).and_then(|entry| entry.waiters.get(waiter)).map(|it| it.stamp);
            if let Some(stamp) = stamp {
                state.expired.entry(entry).or_default().push(Ticket { entry, waiter, stamp });
                state.mark(entry);
            }
        }
        if ended > 0 {
            self.wake_workers(&state);
            return Ends::Now;
        }
        state.waits.first().map_or(Ends::Never, |(next, ..)| Ends::At(self.origin + Duration::from_millis(*next)))
    }
}
