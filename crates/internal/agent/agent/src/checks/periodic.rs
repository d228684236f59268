//! Repeats a probe at its interval.
use std::{sync::Arc, time::Duration};

use proconsul_structs::GoDuration;
use tokio::time::{Instant, sleep_until};

use super::{CheckSpec, INTERVAL_MIN, probe::Probe, runner::Reporter, thresholds::Thresholds};
use crate::outbound::tls::TlsClient;

/// Runs begin at multiples of this time. Checks that are due at about the same time then share one wakeup of the process, which
/// costs more than a check does.
const TICK: Duration = Duration::from_millis(100);

/// The same for the later runs of a check whose interval is at least [`LONG_INTERVAL_MIN`] and a multiple of this time.
const LONG_TICK: Duration = Duration::from_secs(1);

/// Ten long ticks, so that the checks of one interval still spread their load on a target.
const LONG_INTERVAL_MIN: Duration = Duration::from_secs(10);

/// Returns the task of a periodic check. `epoch` is the time from which all checks count their ticks.
pub(super) fn task(
    spec: &CheckSpec,
    probe: Probe,
    tls: Arc<TlsClient>,
    epoch: Instant,
    mut reporter: Reporter,
) -> impl Future<Output = ()> + Send + use<> {
    let interval = spec.definition.interval.positive().unwrap_or_default();
    if interval < INTERVAL_MIN {
        tracing::warn!(check = ?spec.id, minimum_interval = %GoDuration::from(INTERVAL_MIN), "check has an interval below the minimum");
    }
    let interval = interval.max(INTERVAL_MIN);
    let mut thresholds = Thresholds::new(&spec.definition);
    let first_run_within = spec.first_run_within.map_or(interval, |within| within.min(interval));
    async move {
        let mut pause = first_run_within.mul_f64(fastrand::f64());
        let mut tick = TICK;
        loop {
            sleep_until(epoch + nearest_multiple(epoch.elapsed() + pause, tick)).await;
            pause = interval;
            tick = tick_of(interval);
            // Between runs the task holds no state of a connection.
            let outcome = Box::pin(probe.run(&tls)).await;
            match if outcome.skips_thresholds { Some(outcome.status) } else { thresholds.count(outcome.status) } {
                Some(status) => reporter.report(status, outcome.output.into()),
                None => {
                    tracing::debug!(check = ?reporter.check_id(), result = outcome.status.as_str(), "check has not reached its threshold")
                }
            }
        }
    }
}

fn tick_of(interval: Duration) -> Duration {
    if interval >= LONG_INTERVAL_MIN && interval.subsec_nanos() == 0 { LONG_TICK } else { TICK }
}

/// Rounds a time to a tick, which divides a second.
fn nearest_multiple(time: Duration, tick: Duration) -> Duration {
    let time = time + tick / 2;
    time - Duration::from_nanos((u128::from(time.subsec_nanos()) % tick.as_nanos()) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_checks_with_long_intervals_of_whole_seconds_run_at_whole_seconds() {
        for (interval_ms, due_ms, begins_ms) in
            [(10_000, 12_449, 12_000), (60_000, 12_500, 13_000), (9_000, 12_449, 12_400), (10_500, 12_450, 12_500)]
        {
            let [interval, due, begins] = [interval_ms, due_ms, begins_ms].map(Duration::from_millis);
            assert_eq!(nearest_multiple(due, tick_of(interval)), begins, "{interval:?}");
        }
    }
}
