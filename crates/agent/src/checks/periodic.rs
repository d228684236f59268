//! Repeats a probe at its interval.
use std::{sync::Arc, time::Duration};

use proconsul_structs::GoDuration;
use tokio::time::{Instant, sleep_until};

use super::{CheckSpec, INTERVAL_MIN, probe::Probe, runner::Reporter, thresholds::Thresholds};
use crate::outbound::tls::TlsClient;

/// Runs begin at multiples of this time. Checks that are due at about the same time then share one wakeup of the process, which
/// costs more than a check does.
const TICK: Duration = Duration::from_millis(100);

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
        loop {
            sleep_until(epoch + nearest_tick(epoch.elapsed() + pause)).await;
            pause = interval;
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

fn nearest_tick(time: Duration) -> Duration {
    let time = time + TICK / 2;
    time - Duration::from_nanos(u64::from(time.subsec_nanos() % TICK.subsec_nanos()))
}
