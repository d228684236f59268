//! Counters, gauges and histograms, recorded from many threads at once.
//!
//! A counter or histogram is the sum of several stripes, each on a separate cache line, and a thread always writes to the same one:
//! every call of a server counts in the same series, and its threads must not contend for it. A sum that is read during writes may
//! lack some of these writes.
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use metrics::{CounterFn, GaugeFn, HistogramFn};
use parking_lot::Mutex;

/// Single samples that a histogram keeps between two batches of the sinks. Of more, it keeps a uniform random selection.
pub(super) const RAW_SAMPLES_MAX: usize = 128;

/// Number of stripes. More threads than this share them.
pub(super) const STRIPES: usize = 8;

/// Upper bounds of a histogram's buckets in milliseconds; a last bucket takes the rest. They range from less than a read to the longest
/// wait of a query. An estimated quantile is off by a third at most, and usually by a few percent.
pub(super) const BOUNDS: [f64; 49] = [
    0.001, 0.0015, 0.002, 0.003, 0.005, 0.007, // one microsecond
    0.01, 0.015, 0.02, 0.03, 0.05, 0.07, //
    0.1, 0.15, 0.2, 0.3, 0.5, 0.7, //
    1.0, 1.5, 2.0, 3.0, 5.0, 7.0, // one millisecond
    10.0, 15.0, 20.0, 30.0, 50.0, 70.0, //
    100.0, 150.0, 200.0, 300.0, 500.0, 700.0, //
    1e3, 1.5e3, 2e3, 3e3, 5e3, 7e3, // one second
    1e4, 1.5e4, 3e4, 6e4, 12e4, 3e5, 6e5, // ten minutes
];

/// Bounds that a dump shows; it adds up the buckets between them.
pub(super) const DUMP_BOUNDS: [f64; 7] = [0.01, 0.1, 1.0, 10.0, 100.0, 1_000.0, 60_000.0];

/// Number of a histogram's buckets.
pub(super) const BUCKETS: usize = BOUNDS.len() + 1;

/// Index of this thread's stripe.
fn stripe() -> usize {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    thread_local! {
        static MINE: usize = NEXT.fetch_add(1, Relaxed) % STRIPES;
    }
    MINE.with(|mine| *mine)
}

#[repr(align(64))]
#[derive(Debug, Default)]
struct CacheLine<T>(T);

/// Counter, which only grows.
#[derive(Debug, Default)]
pub(super) struct Count {
    /// Increments by one, which are nearly all.
    stripes: [CacheLine<AtomicU64>; STRIPES],
    /// Larger increments: their exact sum, and their statistics.
    larger: Mutex<(u64, Aggregate)>,
    /// Increments by one when the extremes were last reset.
    ones_at_reset: AtomicU64,
}

/// Totals of a series since the start, and its extremes since they were last reset.
#[derive(Clone, Copy, Debug)]
pub(super) struct Aggregate {
    pub(super) count: u64,
    pub(super) sum: f64,
    pub(super) squares: f64,
    pub(super) min: f64,
    pub(super) max: f64,
}

impl Default for Aggregate {
    fn default() -> Self {
        Self { count: 0, sum: 0.0, squares: 0.0, min: f64::INFINITY, max: f64::NEG_INFINITY }
    }
}

impl Aggregate {
    /// Subtracts the earlier totals `then`.
    pub(super) fn since(&self, then: &Self) -> Self {
        let (sum, squares) = (self.sum - then.sum, self.squares - then.squares);
        Self { count: self.count.saturating_sub(then.count), sum, squares, ..*self }
    }
}

impl Count {
    pub(super) fn value(&self) -> u64 {
        self.ones().wrapping_add(self.larger.lock().0)
    }

    fn ones(&self) -> u64 {
        self.stripes.iter().fold(0, |sum, stripe| sum.wrapping_add(stripe.0.load(Relaxed)))
    }

    /// Returns the statistics of the increments, and resets their extremes on request.
    pub(super) fn aggregate(&self, reset: bool) -> Aggregate {
        let (ones, larger) = (self.ones(), &mut self.larger.lock().1);
        let (sum, squares) = (larger.sum + ones as f64, larger.squares + ones as f64);
        let mut all = Aggregate { count: larger.count + ones, sum, squares, ..*larger };
        if ones != self.ones_at_reset.load(Relaxed) {
            (all.min, all.max) = (1.0, all.max.max(1.0));
        }
        if reset {
            (larger.min, larger.max) = (f64::INFINITY, f64::NEG_INFINITY);
            self.ones_at_reset.store(ones, Relaxed);
        }
        all
    }
}

impl CounterFn for Count {
    fn increment(&self, value: u64) {
        if value == 1 {
            self.stripes[stripe()].0.fetch_add(1, Relaxed);
        } else if value > 1 {
            let ((exact, larger), step) = (&mut *self.larger.lock(), value as f64);
            *exact = exact.wrapping_add(value);
            *larger = Aggregate {
                count: larger.count + 1,
                sum: larger.sum + step,
                squares: larger.squares + step * step,
                min: larger.min.min(step),
                max: larger.max.max(step),
            };
        }
    }

    /// Not atomic: two simultaneous calls may add up. Nothing in this program sets a counter.
    fn absolute(&self, value: u64) {
        let more = value.saturating_sub(self.value());
        self.increment(more);
    }
}

/// Gauge: one number, of which the last write counts.
#[derive(Debug, Default)]
pub(super) struct Level {
    bits: AtomicU64,
}

impl Level {
    pub(super) fn value(&self) -> f64 {
        f64::from_bits(self.bits.load(Relaxed))
    }
}

impl GaugeFn for Level {
    fn increment(&self, value: f64) {
        change(&self.bits, |old| old + value);
    }

    fn decrement(&self, value: f64) {
        change(&self.bits, |old| old - value);
    }

    fn set(&self, value: f64) {
        self.bits.store(value.to_bits(), Relaxed);
    }
}

/// Histogram, with the sum, minimum and maximum of its samples.
#[derive(Debug, Default)]
pub(super) struct Samples {
    stripes: [CacheLine<Stripe>; STRIPES],
    /// `None`: no sink needs single samples.
    raw: Option<Mutex<Reservoir>>,
}

/// Uniform random selection of the samples since it was last emptied (Vitter's algorithm R).
#[derive(Debug, Default)]
struct Reservoir {
    values: Vec<f64>,
    seen: usize,
}

impl Reservoir {
    fn add(&mut self, value: f64) {
        self.seen += 1;
        if self.values.len() < RAW_SAMPLES_MAX {
            self.values.push(value);
        } else if let Some(replaced) = self.values.get_mut(fastrand::usize(..self.seen)) {
            *replaced = value;
        }
    }
}

#[derive(Debug)]
struct Stripe {
    buckets: [AtomicU64; BUCKETS],
    sum: AtomicU64,
    min: AtomicU64,
    max: AtomicU64,
    squares: AtomicU64,
    /// Extremes since they were last reset.
    recent_min: AtomicU64,
    recent_max: AtomicU64,
}

impl Default for Stripe {
    fn default() -> Self {
        Self {
            buckets: std::array::from_fn(|_| AtomicU64::default()),
            sum: AtomicU64::new(0f64.to_bits()),
            min: AtomicU64::new(f64::INFINITY.to_bits()),
            max: AtomicU64::new(f64::NEG_INFINITY.to_bits()),
            squares: AtomicU64::new(0f64.to_bits()),
            recent_min: AtomicU64::new(f64::INFINITY.to_bits()),
            recent_max: AtomicU64::new(f64::NEG_INFINITY.to_bits()),
        }
    }
}

impl HistogramFn for Samples {
    fn record(&self, value: f64) {
        self.record_many(value, 1);
    }

    fn record_many(&self, value: f64, count: usize) {
        // A NaN or an infinity would spoil the sum for ever.
        if !value.is_finite() || count == 0 {
            return;
        }
        let stripe = &self.stripes[stripe()].0;
        stripe.buckets[bucket(value)].fetch_add(count as u64, Relaxed);
        change(&stripe.sum, |sum| sum + value * count as f64);
        change(&stripe.squares, |squares| squares + value * value * count as f64);
        // An extreme of all time is a recent extreme too.
        if value < f64::from_bits(stripe.recent_min.load(Relaxed)) {
            change(&stripe.recent_min, |min| min.min(value));
            change(&stripe.min, |min| min.min(value));
        }
        if value > f64::from_bits(stripe.recent_max.load(Relaxed)) {
            change(&stripe.recent_max, |max| max.max(value));
            change(&stripe.max, |max| max.max(value));
        }
        if let Some(raw) = &self.raw {
            let mut raw = raw.lock();
            (0..count).for_each(|_| raw.add(value));
        }
    }
}

/// Index of a sample's bucket: the first whose bound is not below it. A binary search would cost more than the rest of recording;
/// the float's exponent leads to the bucket up to three steps.
pub(super) fn bucket(value: f64) -> usize {
    if value <= BOUNDS[0] {
        return 0;
    }
    // The sign bit of a positive number is zero, so all bits above the fraction are the exponent.
    let octave = (value.to_bits() >> FRACTION_BITS) - LOWEST_EXPONENT;
    let mut at = FIRST_BOUNDS.get(octave as usize).map_or(BOUNDS.len(), |first| usize::from(*first));
    while BOUNDS.get(at).is_some_and(|bound| *bound < value) {
        at += 1;
    }
    at
}

const FRACTION_BITS: u32 = f64::MANTISSA_DIGITS - 1;

/// Exponent bits of the lowest bound.
const LOWEST_EXPONENT: u64 = BOUNDS[0].to_bits() >> FRACTION_BITS;

/// Number of powers of two that the bounds span.
const OCTAVES: usize = ((BOUNDS[BOUNDS.len() - 1].to_bits() >> FRACTION_BITS) - LOWEST_EXPONENT + 1) as usize;

/// Index of the first bound that is not below each power of two.
const FIRST_BOUNDS: [u8; OCTAVES] = {
    let mut first = [0; OCTAVES];
    let (mut octave, mut at) = (0, 0);
    while octave < OCTAVES {
        let start = f64::from_bits((LOWEST_EXPONENT + octave as u64) << FRACTION_BITS);
        while BOUNDS[at] < start {
            at += 1;
        }
        first[octave] = at as u8;
        octave += 1;
    }
    first
};

/// Totals of a histogram at one time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Summary {
    pub(super) buckets: [u64; BUCKETS],
    pub(super) sum: f64,
    pub(super) min: f64,
    pub(super) max: f64,
}

impl Default for Summary {
    fn default() -> Self {
        Self { buckets: [0; BUCKETS], sum: 0.0, min: f64::INFINITY, max: f64::NEG_INFINITY }
    }
}

impl Summary {
    pub(super) fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// Subtracts the earlier totals `then`. Minimum and maximum still cover all samples.
    pub(super) fn since(&self, then: &Self) -> Self {
        let mut since = *self;
        for (bucket, then) in since.buckets.iter_mut().zip(&then.buckets) {
            *bucket = bucket.saturating_sub(*then);
        }
        since.sum -= then.sum;
        since
    }

    /// Adds other totals to these.
    pub(super) fn add(&mut self, other: &Self) {
        for (bucket, other) in self.buckets.iter_mut().zip(&other.buckets) {
            *bucket += other;
        }
        self.sum += other.sum;
        self.min = self.min.min(other.min);
        self.max = self.max.max(other.max);
    }

    /// Estimates a quantile, as if each bucket's samples were spread evenly over it; `None` without samples.
    pub(super) fn quantile(&self, part: f64) -> Option<f64> {
        let count = self.count();
        let mut rank = part * count as f64;
        let mut below = self.min.min(BOUNDS[0]);
        for (at, bucket) in self.buckets.iter().enumerate() {
            let bound = BOUNDS.get(at).copied().unwrap_or(f64::INFINITY);
            let samples = *bucket as f64;
            if *bucket > 0 && rank <= samples {
                let (low, high) = (below.max(self.min), bound.min(self.max));
                return Some(low + (high - low).max(0.0) * rank / samples);
            }
            rank -= samples;
            below = bound;
        }
        (count > 0).then_some(self.max)
    }
}

impl Samples {
    pub(super) fn new(keeps_raw: bool) -> Self {
        Self { raw: keeps_raw.then(Mutex::default), ..Self::default() }
    }

    /// Returns the totals, and resets the recent extremes on request.
    pub(super) fn aggregate(&self, reset: bool) -> Aggregate {
        let extreme = |bits: &AtomicU64, none: f64| {
            f64::from_bits(if reset { bits.swap(none.to_bits(), Relaxed) } else { bits.load(Relaxed) })
        };
        let summary = self.summary();
        let mut all = Aggregate { count: summary.count(), sum: summary.sum, ..Aggregate::default() };
        for CacheLine(stripe) in &self.stripes {
            all.squares += f64::from_bits(stripe.squares.load(Relaxed));
            all.min = all.min.min(extreme(&stripe.recent_min, f64::INFINITY));
            all.max = all.max.max(extreme(&stripe.recent_max, f64::NEG_INFINITY));
        }
        all
    }

    /// Takes the single samples since the previous call, with the share of all samples that they are; `None`: there are none.
    pub(super) fn take_raw(&self) -> Option<(Vec<f64>, f64)> {
        let Reservoir { values, seen } = std::mem::take(&mut *self.raw.as_ref()?.lock());
        let rate = values.len() as f64 / seen as f64;
        (seen > 0).then_some((values, rate))
    }

    pub(super) fn summary(&self) -> Summary {
        let mut summary = Summary::default();
        for CacheLine(stripe) in &self.stripes {
            for (sum, bucket) in summary.buckets.iter_mut().zip(&stripe.buckets) {
                *sum += bucket.load(Relaxed);
            }
            summary.sum += f64::from_bits(stripe.sum.load(Relaxed));
            summary.min = summary.min.min(f64::from_bits(stripe.min.load(Relaxed)));
            summary.max = summary.max.max(f64::from_bits(stripe.max.load(Relaxed)));
        }
        summary
    }
}

/// Changes a float atomically, which is stored as its bits.
fn change(bits: &AtomicU64, how: impl Fn(f64) -> f64) {
    let mut old = bits.load(Relaxed);
    loop {
        let new = how(f64::from_bits(old)).to_bits();
        match bits.compare_exchange_weak(old, new, Relaxed, Relaxed) {
            Ok(_) => return,
            Err(now) => old = now,
        }
    }
}
