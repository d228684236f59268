//! The metrics of a process, published as its `telemetry` block says.
use std::{
    io,
    sync::{Arc, Weak},
    thread,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use parking_lot::{Mutex, RwLock};
use serde_json::Value;
use tokio::sync::watch;

use crate::{
    InstallError, MemoryRecorder, MetricsSettings,
    interval::{Baseline, INTERVAL, Interval},
    machine::{self, HostGauges},
    names::Names,
    sinks::{FLUSH_INTERVAL, Sinks},
};

/// Reason why metrics cannot start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TelemetryError {
    /// The process has a recorder already.
    #[error(transparent)]
    Installed(#[from] InstallError),
    /// The address of a sink does not resolve, and `retry_failed_connection` is off.
    #[error("telemetry.{key} {address:?} does not resolve: correct it, or set telemetry.retry_failed_connection")]
    Sink {
        /// The sink's key in `telemetry`.
        key: &'static str,
        /// Its address.
        address: String,
        /// The cause.
        source: io::Error,
    },
    /// A thread cannot be started.
    #[error("failed to start a thread for metrics")]
    Thread(#[source] io::Error),
}

/// Handle of the process's metrics. Clones share them; the threads end after the last clone is dropped.
#[derive(Clone)]
pub struct Telemetry(Arc<Shared>);

struct Shared {
    recorder: MemoryRecorder,
    names: RwLock<Names>,
    serves_prometheus: bool,
    baseline: Mutex<Baseline>,
    /// The last complete interval; `None`: the first is still running.
    finished: watch::Sender<Option<Arc<Interval>>>,
    /// Functions that set gauges at the end of each interval.
    collectors: Mutex<Vec<Box<dyn FnMut() + Send>>>,
}

impl Telemetry {
    /// Installs the process's recorder, and starts to collect and to send. Call it before the server starts: a metric's handle belongs
    /// to the recorder that is installed when the handle is created.
    ///
    /// # Errors
    /// See [`TelemetryError`].
    pub fn install(settings: &MetricsSettings) -> Result<Self, TelemetryError> {
        let sinks = Sinks::start(settings)?;
        let recorder = if sinks.is_some() { MemoryRecorder::keeping_raw_samples() } else { MemoryRecorder::default() };
        metrics::set_global_recorder(recorder.clone()).map_err(|_| InstallError)?;
        crate::log::count_dropped(0);
        let telemetry = Self(Arc::new(Shared {
            recorder,
            names: RwLock::new(Names::new(settings, &machine::hostname())),
            serves_prometheus: !settings.prometheus_retention_time.is_zero(),
            baseline: Mutex::new(Baseline::new(interval_start())),
            finished: watch::Sender::new(None),
            collectors: Mutex::default(),
        }));
        telemetry.on_collect(machine::record_process);
        if settings.enable_host_metrics {
            let mut gauges = HostGauges::new(settings.data_dir.clone());
            telemetry.on_collect(move || gauges.record());
        }
        let shared = Arc::downgrade(&telemetry.0);
        thread::Builder::new()
            .name("metrics".into())
            .spawn(move || run(&shared, sinks))
            .map_err(TelemetryError::Thread)?;
        Ok(telemetry)
    }

    /// The recorder, whose own output is neither filtered nor renamed.
    pub fn recorder(&self) -> &MemoryRecorder {
        &self.0.recorder
    }

    /// Applies `prefix_filter` and `filter_default`, as on SIGHUP. The other settings need a restart.
    pub fn reconfigure(&self, settings: &MetricsSettings) {
        self.0.names.write().set_filter(settings);
    }

    /// Calls `collect` now, and on the thread of metrics at the end of each interval, to set gauges.
    pub fn on_collect(&self, mut collect: impl FnMut() + Send + 'static) {
        collect();
        self.0.collectors.lock().push(Box::new(collect));
    }

    /// Returns the last complete interval of 10 seconds in go-metrics' JSON form, or the first interval while it is still running.
    pub fn interval(&self) -> Value {
        let finished = self.0.finished.borrow().clone();
        let interval = finished.unwrap_or_else(|| Arc::new(self.0.baseline.lock().read(&self.0.recorder, None)));
        interval.to_json(&self.0.names.read())
    }

    /// Waits for the end of the current interval, and returns it as [`interval`](Self::interval) does.
    pub async fn next_interval(&self) -> Value {
        let _sender_lives_as_long_as_self = self.0.finished.subscribe().changed().await;
        self.interval()
    }

    /// Returns the current interval of a process that records nothing.
    pub fn empty_interval() -> Value {
        let interval = Baseline::new(interval_start()).read(&MemoryRecorder::default(), None);
        interval.to_json(&Names::new(&MetricsSettings::default(), ""))
    }

    /// Formats the published metrics in Prometheus's text format 0.0.4; `None`: `prometheus_retention_time` is not set.
    pub fn prometheus(&self) -> Option<String> {
        let text = || self.0.recorder.published_exposition(&self.0.names.read()) + &machine::process_exposition();
        self.0.serves_prometheus.then(text)
    }
}

impl std::fmt::Debug for Telemetry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Telemetry").finish_non_exhaustive()
    }
}

/// Ends intervals at multiples of their length, as go-metrics does, and feeds the sinks in between.
fn run(shared: &Weak<Shared>, mut sinks: Option<Sinks>) {
    let (step, mut current) = (if sinks.is_some() { FLUSH_INTERVAL } else { INTERVAL }, interval_start());
    loop {
        let into_step = Duration::from_nanos((unix_time().as_nanos() % step.as_nanos()) as u64);
        thread::sleep(step.saturating_sub(into_step));
        let Some(shared) = shared.upgrade() else { return };
        let start = interval_start();
        let has_ended = std::mem::replace(&mut current, start) != start;
        if has_ended {
            shared.collectors.lock().iter_mut().for_each(|collect| collect());
            let interval = shared.baseline.lock().read(&shared.recorder, Some(start));
            shared.finished.send_replace(Some(Arc::new(interval)));
        }
        if let Some(sinks) = &mut sinks {
            sinks.flush(&shared.recorder, &shared.names.read(), has_ended);
        }
    }
}

fn unix_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Start of the current interval, in seconds of Unix time.
fn interval_start() -> u64 {
    unix_time().as_secs() / INTERVAL.as_secs() * INTERVAL.as_secs()
}
