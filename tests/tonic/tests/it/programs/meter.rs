//! Compares a server's refusals with the memory that it holds, by its metrics.
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicU64, Ordering::SeqCst},
};

use metrics::{Counter, CounterFn, Gauge, GaugeFn, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use tokio::runtime::{Builder, Runtime};

const HELD: &str = "rpc.request_memory";
const REFUSED: &str = "rpc.request_memory.refused";

/// A recorder for the threads of one server. Clones share their readings.
#[derive(Clone, Default)]
pub(crate) struct MemoryMeter {
    limit: usize,
    readings: Arc<Mutex<Readings>>,
    stalls: Arc<AtomicU64>,
}

#[derive(Default)]
struct Readings {
    is_full: bool,
    was_ever_full: bool,
    /// The server was full at some time since a worker last parked. A connection decides on a refusal and counts it
    /// within one poll, in which it may also free memory.
    was_just_full: bool,
    refusals: u64,
    /// Refusals while `was_just_full` was false.
    early_refusals: u64,
}

impl MemoryMeter {
    /// The limit is a multiple of 1 MiB, which is the gauge's step.
    pub(crate) fn new(limit: usize) -> Self {
        Self { limit, ..Self::default() }
    }

    /// Returns the number of calls that were refused because the server was full.
    pub(crate) fn refusals(&self) -> u64 {
        self.readings.lock().unwrap().refusals
    }

    /// Returns the number of messages that were given up because their senders had stalled.
    pub(crate) fn stalls(&self) -> u64 {
        self.stalls.load(SeqCst)
    }

    /// Returns a runtime whose threads record into this meter.
    pub(super) fn runtime(&self, workers: usize) -> Runtime {
        let meter: &'static Self = Box::leak(Box::new(self.clone()));
        Builder::new_multi_thread()
            .worker_threads(workers)
            .on_thread_start(|| std::mem::forget(metrics::set_default_local_recorder(meter)))
            .on_thread_park(|| meter.worker_parks())
            .enable_all()
            .build()
            .unwrap()
    }

    fn worker_parks(&self) {
        let mut readings = self.readings.lock().unwrap();
        readings.was_just_full = readings.is_full;
    }

    /// Returns the number of refusals below the limit. The metrics of several workers arrive in no certain order, so
    /// they prove such a refusal only if the server was never full.
    pub(super) fn refusals_below_limit(&self, workers: usize) -> u64 {
        let readings = self.readings.lock().unwrap();
        if workers > 1 && readings.was_ever_full { 0 } else { readings.early_refusals }
    }
}

impl GaugeFn for MemoryMeter {
    fn set(&self, bytes: f64) {
        let is_full = bytes >= self.limit as f64;
        let mut readings = self.readings.lock().unwrap();
        readings.is_full = is_full;
        readings.was_just_full |= is_full;
        readings.was_ever_full |= is_full;
    }

    fn increment(&self, _: f64) {
        unreachable!("the gauge is only set");
    }

    fn decrement(&self, _: f64) {
        unreachable!("the gauge is only set");
    }
}

impl CounterFn for MemoryMeter {
    fn increment(&self, count: u64) {
        let mut readings = self.readings.lock().unwrap();
        readings.refusals += count;
        if !readings.was_just_full {
            readings.early_refusals += count;
        }
    }

    fn absolute(&self, _: u64) {
        unreachable!("the counter is only incremented");
    }
}

impl Recorder for MemoryMeter {
    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        match (key.name(), key.labels().next().map(|cause| cause.value())) {
            (REFUSED, Some("full")) => Counter::from_arc(Arc::new(self.clone())),
            (REFUSED, Some("stalled")) => Counter::from_arc(self.stalls.clone()),
            _ => Counter::noop(),
        }
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        if key.name() == HELD { Gauge::from_arc(Arc::new(self.clone())) } else { Gauge::noop() }
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }

    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
}

#[test]
fn the_meter_reports_refusals_before_and_after_the_server_is_full() {
    let meter = MemoryMeter::new(2 << 20);
    let _recording = metrics::set_default_local_recorder(&meter);
    let reported = [1, 2, 1].map(|mebibytes: u32| {
        metrics::gauge!(HELD).set(mebibytes << 20);
        meter.worker_parks();
        metrics::counter!(REFUSED, "cause" => "full").increment(1);
        [meter.refusals_below_limit(1), meter.refusals_below_limit(2)]
    });
    assert_eq!(reported, [[1, 1], [1, 0], [2, 0]]);
}
