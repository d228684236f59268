//! statsd, statsite and DogStatsD.
//!
//! Recording never touches a socket. Once a second, the changes of all series become one batch, which each sink gets through a short
//! queue. A sink has a dedicated thread, so one that is slow or unreachable loses its own batches and delays nothing else.
mod dialect; // the lines of each protocol
#[cfg(test)]
mod tests;
mod transport; // sockets

use std::{
    collections::HashMap,
    sync::{
        Arc,
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread,
    time::Duration,
};

use metrics::Key;
use proconsul_types::internal::metric;

use self::{dialect::Dialect, transport::Transport};
use crate::{MemoryRecorder, MetricsSettings, TelemetryError, names::Names, recorder::Series};

/// Time between two batches.
pub(crate) const FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// Batches that wait for one sink.
const BATCHES_QUEUED_MAX: usize = 4;

/// Change of one series since the previous batch.
struct Update {
    key: Key,
    /// Published name, and the same without the host name.
    name: String,
    name_without_host: String,
    change: Change,
}

enum Change {
    Counter(u64),
    Gauge(f64),
    /// Samples, and the share of all samples that they are.
    Samples(Vec<f64>, f64),
}

type Batch = Arc<[Update]>;

/// All configured sinks.
pub(crate) struct Sinks {
    queues: Vec<SyncSender<Batch>>,
    /// Value of each counter, and bits of each gauge, in the latest batch that had it.
    sent: HashMap<Key, u64>,
}

impl Sinks {
    /// Starts a thread for each sink; `None`: none is configured. The threads end when the result is dropped.
    pub(crate) fn start(settings: &MetricsSettings) -> Result<Option<Self>, TelemetryError> {
        let tags = Dialect::DogStatsd { tags: settings.dogstatsd_tags.clone() };
        let dogstatsd_addr = settings.dogstatsd_addr.as_deref().map(transport::with_dogstatsd_port);
        let configured = [
            ("statsd_address", &settings.statsd_address, Dialect::Statsd, false),
            ("statsite_address", &settings.statsite_address, Dialect::Statsd, true),
            ("dogstatsd_addr", &dogstatsd_addr, tags, false),
        ];
        let mut queues = Vec::new();
        for (key, address, dialect, is_tcp) in configured {
            let Some(address) = address.clone().filter(|address| !address.is_empty()) else { continue };
            let transport = Transport::new(&address, is_tcp);
            // As in Consul, only DogStatsD's address is resolved at the start.
            if matches!(dialect, Dialect::DogStatsd { .. }) && !settings.retry_failed_connection {
                transport.resolve().map_err(|source| TelemetryError::Sink { key, address, source })?;
            }
            let (queue, batches) = sync_channel(BATCHES_QUEUED_MAX);
            let send = move || run(key, &dialect, transport, &batches);
            thread::Builder::new().name("metrics-sink".into()).spawn(send).map_err(TelemetryError::Thread)?;
            queues.push(queue);
        }
        Ok((!queues.is_empty()).then(|| Self { queues, sent: HashMap::new() }))
    }

    /// Queues the changes since the previous call. `all_gauges`: also the gauges that have not changed.
    pub(crate) fn flush(&mut self, recorder: &MemoryRecorder, names: &Names, all_gauges: bool) {
        let mut batch = Vec::new();
        for (key, series) in recorder.all() {
            let Some(change) = self.change(&key, &series, all_gauges) else { continue };
            let Some(name) = names.publish(key.name(), matches!(change, Change::Gauge(_))) else { continue };
            batch.push(Update { name, name_without_host: names.without_host(key.name()), key, change });
        }
        let batch = Batch::from(batch);
        for queue in self.queues.iter().filter(|_| !batch.is_empty()) {
            if queue.try_send(Arc::clone(&batch)).is_err() {
                count_dropped(&batch);
            }
        }
    }

    fn change(&mut self, key: &Key, series: &Series, all_gauges: bool) -> Option<Change> {
        match series {
            Series::Counter(count) => {
                let value = count.value();
                let added = value.wrapping_sub(self.sent.insert(key.clone(), value).unwrap_or(0));
                (added > 0).then_some(Change::Counter(added))
            }
            Series::Gauge(level) => {
                let value = level.value();
                let has_changed = self.sent.insert(key.clone(), value.to_bits()) != Some(value.to_bits());
                (value.is_finite() && (has_changed || all_gauges)).then_some(Change::Gauge(value))
            }
            Series::Histogram(samples) => samples.take_raw().map(|(values, rate)| Change::Samples(values, rate)),
        }
    }
}

/// Sends batches until the queue is closed. Only changes between working and failing are logged.
fn run(key: &'static str, dialect: &Dialect, mut transport: Transport, batches: &Receiver<Batch>) {
    let mut is_failing = false;
    for batch in batches {
        let lines: Vec<String> = batch.iter().flat_map(|update| dialect.lines(update)).collect();
        let outcome = transport.send(&lines);
        match &outcome {
            Ok(()) if is_failing => tracing::info!(sink = key, "metrics reach their sink again"),
            Err(error) if !is_failing => {
                tracing::warn!(sink = key, %error, "metrics do not reach their sink, and are dropped until they do");
            }
            _ => {}
        }
        is_failing = outcome.is_err();
        if is_failing {
            count_dropped(&batch);
        }
    }
}

fn count_dropped(batch: &[Update]) {
    metrics::counter!(metric::TELEMETRY_DROPPED.name).increment(batch.len() as u64);
}
