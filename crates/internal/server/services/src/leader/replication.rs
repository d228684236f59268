//! Rounds in which the leader of a secondary datacenter copies records from the primary one.
use std::{future::Future, time::Duration};

use metrics::Gauge;
use proconsul_netrpc::Fault;
use proconsul_structs::query::QueryOptions;
use proconsul_types::internal::backoff::RetryBackoff;
use proconsul_types::internal::metric::Metric;
use tokio::time::{Instant, sleep, sleep_until};

use crate::Services;

/// Average time between two rounds, at least.
const ROUND_PERIOD: Duration = Duration::from_secs(1);
/// Rounds that may follow each other at once after a quiet time.
const ROUND_BURST: u32 = 5;
/// Least time between two log entries of one round, which leaves the log to clients too.
const WRITE_PERIOD: Duration = Duration::from_millis(10);
/// Pause after a first failure. It doubles with each further one.
const BACKOFF_FIRST: Duration = Duration::from_secs(1);
/// Longest pause after a failure.
const BACKOFF_MAX: Duration = Duration::from_secs(64);

/// Replication of one kind of records.
pub(crate) struct Replication {
    /// Name of the records in the log, in the plural.
    pub(crate) what: &'static str,
    /// Gauge that is 1 while the last round has succeeded.
    pub(crate) status: &'static Metric,
    /// Gauge of the primary datacenter's index that is reached.
    pub(crate) index: &'static Metric,
}

impl Replication {
    /// Runs rounds until it is dropped. A round takes the primary datacenter's index that the round before returned, and 0 at the start
    /// and after a failure. It waits for a later index by a blocking query.
    pub(crate) async fn run<Round>(self, mut round: impl FnMut(u64) -> Round)
    where
        Round: Future<Output = Result<u64, Fault>>,
    {
        let gauges = Gauges { status: metrics::gauge!(self.status.name), index: metrics::gauge!(self.index.name) };
        let (mut pace, mut reached, mut backoff) =
            (Pace::of_rounds(), 0, RetryBackoff::new(BACKOFF_FIRST, BACKOFF_MAX));
        tracing::info!(what = self.what, "replication from the primary datacenter starts");
        loop {
            pace.wait().await;
            match round(reached).await {
                Ok(index) => {
                    gauges.status.set(1.0);
                    gauges.index.set(index as f64);
                    reached = index;
                    backoff.reset();
                }
                Err(fault) => {
                    gauges.status.set(0.0);
                    let again_in = backoff.next_pause();
                    tracing::warn!(what = self.what, %fault, ?again_in, "a round of replication failed");
                    sleep(again_in).await;
                    reached = 0;
                }
            }
        }
    }
}

/// Options of a round's query: the replication token, any server of the primary datacenter, and a wait for an index above `reached`.
pub(crate) fn query_options(services: &Services, reached: u64) -> QueryOptions {
    let token = services.acl.tokens().replication.clone();
    QueryOptions { token, allow_stale: true, min_query_index: reached, ..QueryOptions::default() }
}

/// Rate limit of one task.
pub(crate) struct Pace {
    period: Duration,
    /// Time by which a burst may run ahead of the rate.
    lead: Duration,
    /// Time of the next step at the even rate.
    due: Instant,
}

impl Pace {
    /// Rate of the log entries of one round.
    pub(crate) fn of_writes() -> Self {
        Self { period: WRITE_PERIOD, lead: Duration::ZERO, due: Instant::now() }
    }

    /// Rate of rounds.
    pub(crate) fn of_rounds() -> Self {
        Self { period: ROUND_PERIOD, lead: ROUND_PERIOD * (ROUND_BURST - 1), due: Instant::now() }
    }

    /// Waits until the next step is allowed. The first one is allowed at once.
    pub(crate) async fn wait(&mut self) {
        if self.due > Instant::now() + self.lead {
            sleep_until(self.due - self.lead).await;
        }
        self.due = self.due.max(Instant::now()) + self.period;
    }
}

/// Gauges of a replication, which are zero on a server that no longer leads.
struct Gauges {
    status: Gauge,
    index: Gauge,
}

impl Drop for Gauges {
    fn drop(&mut self) {
        self.status.set(0.0);
        self.index.set(0.0);
    }
}

#[cfg(test)]
mod tests {
    use proconsul_types::internal::metric;

    use super::*;

    /// Second and argument of each round within `seconds`. `succeeds` takes the number of a round, which is also its index.
    async fn rounds(seconds: u64, succeeds: impl Fn(u64) -> bool) -> Vec<(u64, u64)> {
        let (began, mut seen) = (Instant::now(), Vec::new());
        let replication = Replication {
            what: "roles",
            status: &metric::LEADER_REPLICATION_ACL_ROLES_STATUS,
            index: &metric::LEADER_REPLICATION_ACL_ROLES_INDEX,
        };
        let running = replication.run(|reached| {
            seen.push((began.elapsed().as_secs(), reached));
            let number = seen.len() as u64;
            std::future::ready(if succeeds(number) { Ok(number) } else { Err(Fault::answer("down")) })
        });
        tokio::time::timeout(Duration::from_millis(seconds * 1000 + 500), running).await.expect_err("it never ends");
        seen
    }

    #[tokio::test(start_paused = true)]
    async fn a_burst_is_followed_by_one_round_a_second() {
        assert_eq!(rounds(2, |_| true).await, [(0, 0), (0, 1), (0, 2), (0, 3), (0, 4), (1, 5), (2, 6)]);
    }

    #[tokio::test(start_paused = true)]
    async fn pauses_after_failures_double_up_to_a_bound() {
        let seconds: Vec<_> = rounds(200, |_| false).await.into_iter().map(|(second, _)| second).collect();
        assert_eq!(seconds, [0, 1, 3, 7, 15, 31, 63, 127, 191]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_success_resets_the_pause_and_a_failure_the_index() {
        assert_eq!(rounds(4, |number| number == 3).await, [(0, 0), (1, 0), (3, 0), (3, 3), (4, 0)]);
    }
}
