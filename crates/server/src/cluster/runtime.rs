//! Runtimes with a dedicated thread, so that Raft and the accept loop never wait behind clients' calls, and metrics of their saturation.
use std::{
    io,
    sync::LazyLock,
    thread,
    time::{Duration, Instant},
};

use proconsul_raft::RaftRuntime;
use proconsul_types::internal::metric::{self, Metric};
use tokio::{
    runtime::{Builder, Handle},
    sync::oneshot,
};

/// Period over which the saturation of a thread is measured.
pub(super) const SATURATION_PERIOD: Duration = Duration::from_secs(1);

/// Records the part of `elapsed` in which a thread was busy.
pub(super) fn record_saturation(metric: &Metric, busy: Duration, elapsed: Duration) {
    metrics::histogram!(metric.name).record(busy.div_duration_f64(elapsed).min(1.0));
}

/// Returns the time until the next multiple of a period. Periodic tasks that wait for this share one wakeup of the process, which costs
/// more than they do.
pub(super) fn until_multiple_of(period: Duration) -> Duration {
    static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);
    rest_of_period(EPOCH.elapsed(), period)
}

fn rest_of_period(elapsed: Duration, period: Duration) -> Duration {
    period - Duration::from_nanos((elapsed.as_nanos() % period.as_nanos()) as u64)
}

/// A runtime with one dedicated thread. Its tasks end when this is dropped.
pub(super) struct DedicatedRuntime {
    pub(super) handle: Handle,
    _alive: oneshot::Sender<()>,
}

impl DedicatedRuntime {
    pub(super) fn start(name: &str) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().thread_name(format!("{name}-disk")).build()?;
        let (handle, (alive, dropped)) = (runtime.handle().clone(), oneshot::channel());
        thread::Builder::new().name(name.to_owned()).spawn(move || runtime.block_on(dropped))?;
        Ok(Self { handle, _alive: alive })
    }
}

/// Records the saturation of Raft's thread for as long as it runs.
pub(super) fn report_saturation(runtime: &RaftRuntime) {
    let busy_time = runtime.busy_time();
    runtime.handle().spawn(async move {
        loop {
            let (began, busy_before) = (Instant::now(), busy_time());
            tokio::time::sleep(SATURATION_PERIOD).await;
            record_saturation(
                &metric::RAFT_THREAD_MAIN_SATURATION,
                busy_time().saturating_sub(busy_before),
                began.elapsed(),
            );
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_that_begin_to_wait_at_different_times_are_due_together_and_never_at_once() {
        let due_ms =
            |began| began + rest_of_period(Duration::from_millis(began), Duration::from_secs(1)).as_millis() as u64;
        assert_eq!([7_000, 7_001, 7_999].map(due_ms), [8_000; 3]);
    }
}
