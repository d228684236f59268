//! A bounded queue that passes finished trace spans to the export thread in batches.
//!
//! It replaces the OpenTelemetry SDK's batch span processor, which has the same limits but does not report the spans that it drops.
use std::{collections::VecDeque, sync::Arc, time::Duration};

use metrics::Counter;
use parking_lot::{Condvar, Mutex};
use proconsul_trace::{Record, Sink};
use proconsul_types::internal::metric;

/// The limits for queueing and batching spans, from the `OTEL_BSP_*` (batch span processor) environment variables.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Batches {
    /// The maximum number of spans in the queue. Further spans are dropped.
    pub(crate) queue_max: usize,
    /// The maximum number of spans in one export request.
    pub(crate) size_max: usize,
    /// The maximum time to wait for a batch to fill before it is exported anyway.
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
    /// True once the queue is closed and the export thread has finished its last batch.
    is_drained: bool,
}

impl Queue {
    pub(crate) fn new(batches: Batches) -> Self {
        Self { batches, state: Mutex::default(), changed: Condvar::new() }
    }

    /// Adds a span to the queue. If the queue is full, it drops the span and returns false.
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

    /// Returns the next batch of spans to export, or `None` if the queue is closed and empty.
    ///
    /// It blocks until there is a span, and then until the batch is full, the delay has passed or the queue is closed.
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

    /// Closes the queue, so that the export thread sends the remaining spans without delay. Blocks until that is done, or for at most
    /// `time_max`.
    pub(crate) fn close(&self, time_max: Duration) {
        let mut state = self.state.lock();
        state.is_closed = true;
        self.changed.notify_all();
        self.changed.wait_while_for(&mut state, |state| !state.is_drained, time_max);
    }
}

/// The tracer's span sink. It puts finished spans into the export queue, and counts the spans that are dropped and the calls that the
/// sampling limit skips.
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
