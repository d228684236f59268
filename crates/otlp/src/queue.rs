//! The bounded queue between calls and the exporter's thread. It replaces the SDK's batch processor, which has the same limits but does
//! not report the spans that it drops.
use std::{collections::VecDeque, sync::Arc, time::Duration};

use metrics::Counter;
use parking_lot::{Condvar, Mutex};
use proconsul_trace::{Record, Sink};
use proconsul_types::internal::metric;

/// The variables `OTEL_BSP_*`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Batches {
    /// Spans that may wait.
    pub(crate) queue_max: usize,
    /// Spans in one request to the collector.
    pub(crate) size_max: usize,
    /// Time for which a span waits for a batch to fill.
    pub(crate) delay: Duration,
}

pub(crate) struct Queue {
    batches: Batches,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    spans: VecDeque<Record>,
    is_closed: bool,
    /// The thread has sent its last batch.
    is_drained: bool,
}

impl Queue {
    pub(crate) fn new(batches: Batches) -> Self {
        Self { batches, state: Mutex::default(), changed: Condvar::new() }
    }

    /// Returns false if the queue is full.
    fn push(&self, span: Record) -> bool {
        let mut state = self.state.lock();
        if state.spans.len() >= self.batches.queue_max {
            return false;
        }
        state.spans.push_back(span);
        if [1, self.batches.size_max].contains(&state.spans.len()) {
            self.changed.notify_all();
        }
        true
    }

    /// Blocks until a batch is full, or its first span has waited for the delay. `None`: the queue is closed and empty.
    pub(crate) fn next_batch(&self) -> Option<Vec<Record>> {
        let Batches { size_max, delay, .. } = self.batches;
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| state.spans.is_empty() && !state.is_closed);
        self.changed.wait_while_for(&mut state, |state| state.spans.len() < size_max && !state.is_closed, delay);
        if state.spans.is_empty() {
            state.is_drained = true;
            self.changed.notify_all();
            return None;
        }
        let size = state.spans.len().min(size_max);
        Some(state.spans.drain(..size).collect())
    }

    /// Ends the waits of the thread, and blocks until it has sent the queued spans.
    pub(crate) fn close(&self, time_max: Duration) {
        let mut state = self.state.lock();
        state.is_closed = true;
        self.changed.notify_all();
        self.changed.wait_while_for(&mut state, |state| !state.is_drained, time_max);
    }
}

/// The queue as calls see it.
pub(crate) struct QueueSink {
    queue: Arc<Queue>,
    dropped: Counter,
    limited: Counter,
}

impl QueueSink {
    pub(crate) fn new(queue: Arc<Queue>) -> Self {
        let dropped = metrics::counter!(metric::TRACE_SPANS_DROPPED.name, "reason" => "queue_full");
        Self { queue, dropped, limited: metrics::counter!(metric::TRACE_SAMPLING_LIMITED.name) }
    }
}

impl Sink for QueueSink {
    fn record(&self, span: Record) {
        if !self.queue.push(span) {
            self.dropped.increment(1);
        }
    }

    fn sampling_limited(&self) {
        self.limited.increment(1);
    }
}
