//! The recorder, which gives out handles for series.
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Instant,
};

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use parking_lot::{Mutex, MutexGuard, RwLock};

use super::{
    recent::Marks,
    series::{Count, Level, Samples},
};

/// Most series that are kept. Any further one records nothing, and a dump counts the attempts.
pub(super) const SERIES_MAX: usize = 4096;

/// Recorder that keeps every series of the process in memory. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct MemoryRecorder {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    /// Locked to look up a series, never to record: a handle refers to its numbers directly.
    series: RwLock<HashMap<Key, Series>>,
    not_kept: AtomicU64,
    /// Histograms also keep single samples, for sinks.
    keeps_raw_samples: bool,
    /// Locked by readings only.
    marks: Mutex<Marks>,
}

impl Default for Inner {
    fn default() -> Self {
        Self {
            series: RwLock::default(),
            not_kept: AtomicU64::default(),
            keeps_raw_samples: false,
            marks: Mutex::new(Marks::new(Instant::now())),
        }
    }
}

/// Numbers of a series, by its kind.
#[derive(Clone, Debug)]
pub(super) enum Series {
    Counter(Arc<Count>),
    Gauge(Arc<Level>),
    Histogram(Arc<Samples>),
}

impl MemoryRecorder {
    /// Creates a recorder whose histograms also keep single samples, for sinks.
    pub(super) fn keeping_raw_samples() -> Self {
        Self { inner: Arc::new(Inner { keeps_raw_samples: true, ..Inner::default() }) }
    }

    /// Finds or creates the series `key`; `None` if there are too many series.
    fn series(&self, key: &Key, new: impl FnOnce() -> Series) -> Option<Series> {
        if let Some(series) = self.inner.series.read().get(key) {
            return Some(series.clone());
        }
        let mut all = self.inner.series.write();
        if all.len() >= SERIES_MAX && !all.contains_key(key) {
            self.inner.not_kept.fetch_add(1, Relaxed);
            return None;
        }
        Some(all.entry(key.clone()).or_insert_with(new).clone())
    }

    /// Lists every series, in no order.
    pub(super) fn all(&self) -> Vec<(Key, Series)> {
        self.inner.series.read().iter().map(|(key, series)| (key.clone(), series.clone())).collect()
    }

    /// Marks of earlier readings, from which the next one derives the recent samples.
    pub(super) fn marks(&self) -> MutexGuard<'_, Marks> {
        self.inner.marks.lock()
    }

    /// Number of attempts to create a series beyond [`SERIES_MAX`].
    pub(super) fn not_kept(&self) -> u64 {
        self.inner.not_kept.load(Relaxed)
    }
}

/// A name that is registered again as another kind gets a handle that records nothing: a metric has one kind.
impl Recorder for MemoryRecorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        match self.series(key, || Series::Counter(Arc::default())) {
            Some(Series::Counter(count)) => Counter::from_arc(count),
            _ => Counter::noop(),
        }
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        match self.series(key, || Series::Gauge(Arc::default())) {
            Some(Series::Gauge(level)) => Gauge::from_arc(level),
            _ => Gauge::noop(),
        }
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        match self.series(key, || Series::Histogram(Arc::new(Samples::new(self.inner.keeps_raw_samples)))) {
            Some(Series::Histogram(samples)) => Histogram::from_arc(samples),
            _ => Histogram::noop(),
        }
    }
}
