//! Decides which calls are sampled, and passes their finished spans to the process's exporter.
use std::{
    fmt,
    sync::{Mutex, OnceLock, PoisonError},
    time::Instant,
};

use proconsul_types::internal::TokenBucket;

use crate::{Record, TraceParent};

/// Default limit on the calls per second that a process records. It applies separately to traces that start here and to
/// traces that callers continue.
pub const TRACES_PER_SECOND_DEFAULT: u32 = 100;

static INSTALLED: OnceLock<Tracer> = OnceLock::new();

/// Receives finished spans. Its methods run within calls, so they must not block.
pub trait Sink: Send + Sync + 'static {
    /// Takes a span of a sampled trace.
    fn record(&self, span: Record);

    /// Counts a call that the sampler chose, but that was not recorded because of the limit on traces per second.
    fn sampling_limited(&self) {}
}

/// Decides which traces are recorded, like OpenTelemetry's samplers `TraceIdRatioBased` and `ParentBased`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sampler {
    ratio: f64,
    follows_parent: bool,
}

impl Sampler {
    /// Samples this fraction of all traces, from 0 to 1, by their IDs. Processes with the same ratio choose the same
    /// traces.
    pub fn ratio(ratio: f64) -> Self {
        Self { ratio, follows_parent: false }
    }

    /// Follows the caller's decision. The ratio applies only to calls without a `traceparent`.
    #[must_use]
    pub fn parent_based(self) -> Self {
        Self { follows_parent: true, ..self }
    }

    fn chooses(self, trace: TraceParent, is_remote: bool) -> bool {
        if is_remote && self.follows_parent {
            return trace.is_sampled;
        }
        // Treat 63 of the trace ID's low 64 bits as a uniform random number, and compare it with the ratio.
        (trace.trace_id as u64 >> 1) < (self.ratio * (1_u64 << 63) as f64) as u64
    }
}

/// The sampling decision for a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Sampled,
    NotSampled,
    /// The sampler has chosen the call, but the process has reached its limit on traces per second.
    Limited,
}

/// Decides which calls of a process are recorded, and passes their spans to a [`Sink`].
pub struct Tracer {
    sampler: Sampler,
    /// The rate limits for traces that start here, and for traces of callers. They are separate so that callers cannot
    /// displace the process's own samples.
    buckets: [Mutex<TokenBucket>; 2],
    pub(crate) sink: Box<dyn Sink>,
}

impl Tracer {
    /// Creates a tracer that samples at most `traces_per_second` calls that begin a trace, and as many that continue a caller's.
    /// A call beyond that limit is not recorded, and forwards its caller's trace unchanged.
    pub fn new(sampler: Sampler, traces_per_second: u32, sink: impl Sink) -> Self {
        let bucket = || Mutex::new(TokenBucket::full(traces_per_second.into(), traces_per_second, Instant::now()));
        Self { sampler, buckets: [bucket(), bucket()], sink: Box::new(sink) }
    }

    /// Makes this the tracer of the process. Returns false, and changes nothing, if it has one already.
    pub fn install(self) -> bool {
        INSTALLED.set(self).is_ok()
    }

    #[inline]
    pub(crate) fn installed() -> Option<&'static Self> {
        INSTALLED.get()
    }

    pub(crate) fn decide(&self, trace: TraceParent, is_remote: bool, now: impl FnOnce() -> Instant) -> Decision {
        if !self.sampler.chooses(trace, is_remote) {
            return Decision::NotSampled;
        }
        let has_room = self.buckets[usize::from(is_remote)].lock().unwrap_or_else(PoisonError::into_inner).take(now());
        if !has_room {
            self.sink.sampling_limited();
            return Decision::Limited;
        }
        Decision::Sampled
    }
}

impl fmt::Debug for Tracer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tracer").field("sampler", &self.sampler).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    struct Nowhere;

    impl Sink for Nowhere {
        fn record(&self, _: Record) {}
    }

    #[test]
    fn a_ratio_chooses_its_part_of_the_ids_unless_the_caller_has_decided() {
        let traces = |is_sampled| {
            (0..1000).map(move |n| TraceParent {
                trace_id: n * (1 << 64) / 1000 + 9,
                span_id: 1,
                is_sampled,
                is_random: false,
            })
        };
        for (sampler, is_remote, is_sampled, expected) in [
            (Sampler::ratio(1.0), true, false, 1000),
            (Sampler::ratio(0.0), true, true, 0),
            (Sampler::ratio(0.0125), false, false, 13),
            (Sampler::ratio(0.0125).parent_based(), false, false, 13),
            (Sampler::ratio(0.0).parent_based(), true, true, 1000),
            (Sampler::ratio(1.0).parent_based(), true, false, 0),
        ] {
            let chosen = traces(is_sampled).filter(|trace| sampler.chooses(*trace, is_remote)).count();
            assert_eq!(chosen, expected, "{sampler:?}");
        }
    }

    #[test]
    fn callers_cannot_force_more_than_the_rate_nor_displace_own_samples() {
        let tracer = Tracer::new(Sampler::ratio(1.0).parent_based(), 10, Nowhere);
        let forced = TraceParent { is_sampled: true, ..TraceParent::random() };
        let start = Instant::now();
        let sampled =
            |is_remote, at| (0..1000).filter(|_| tracer.decide(forced, is_remote, || at) == Decision::Sampled).count();
        assert_eq!([sampled(true, start), sampled(true, start), sampled(false, start)], [10, 0, 10]);
        assert_eq!(sampled(true, start + Duration::from_secs(60)), 10);
    }
}
