//! The latency and the calls in flight of one server, and the comparison of two servers by them.
use std::time::{Duration, Instant};

/// The time constant of the latency average: after this time, a sample has 1/e of its original weight.
const LATENCY_MEMORY: Duration = Duration::from_secs(5);
/// Minimum weight of a new sample in the moving average of latency.
const LATENCY_WEIGHT_MIN: f64 = 0.1;
/// A sample that follows the previous sample within this time gets the minimum weight. Exponential decay would give it less, so frequent
/// calls can skip that computation.
const LATENCY_WEIGHT_MIN_FOR: Duration = Duration::from_millis(500);
/// Maximum time without a response that is counted as a server's expected latency.
///
/// A longer wait is ignored: an unresponsive server is suspected by then, and a server must not be starved of calls merely because some
/// calls are long.
const STALL_MAX: Duration = Duration::from_secs(1);
/// The load balancer treats two servers' latencies as equal if neither is more than this many times the other.
const ALIKE_FACTOR: f64 = 2.0;
/// A difference between two latencies of up to this many seconds is always ignored.
const ALIKE_SECONDS: f64 = 0.001;
/// The latency against which a server's first sample is tested for being a long poll. It is generous, because the first sample includes the
/// handshake.
const INITIAL_LATENCY: Duration = Duration::from_millis(250);
/// A server counts as busier than another server if its calls in flight exceed this multiple of the other server's calls, plus
/// [`BUSIER_CALLS`].
const BUSIER_FACTOR: f64 = 2.0;
/// The number of extra calls in flight that is tolerated before a server counts as busier than another server.
const BUSIER_CALLS: f64 = 4.0;
/// Weight of each finished call in the moving average of a server's error rate.
const ERROR_WEIGHT: f64 = 0.125;

/// One server's latency, calls in flight and error rate, as this client has observed them.
#[derive(Debug, Default)]
pub(crate) struct Load {
    /// Moving average of the latency of successful unary calls, in seconds.
    latency: f64,
    measured: Option<Instant>,
    /// The latest latency sample, even if it was [excluded from the average](Self::admit_sample) as a possible long poll.
    previous: Option<Duration>,
    /// Calls without a response yet, except blocking queries and uploads.
    pub(crate) in_flight: u32,
    /// Time of the latest response, or the time at which `in_flight` last rose from zero if that is later.
    pub(crate) waiting_since: Option<Instant>,
    /// Number of calls that have begun since `waiting_since`.
    begun_since: u32,
    /// Moving average of the finished calls, in which a success is 0 and everything else is 1: a fault, `NOT_FOUND`, a cancellation.
    error_rate: f64,
    /// True if the most recently finished call succeeded.
    pub(crate) has_latest_succeeded: bool,
}

impl Load {
    pub(crate) fn begin(&mut self, now: Instant) {
        if self.in_flight == 0 {
            (self.waiting_since, self.begun_since) = (Some(now), 0);
        }
        self.in_flight += 1;
        self.begun_since = self.begun_since.saturating_add(1);
    }

    /// Notes a response of any kind to one of the calls in flight.
    pub(crate) fn responded(&mut self, now: Instant) {
        (self.waiting_since, self.begun_since) = (Some(now), 0);
    }

    /// Returns whether a call's latency should enter the moving average. It should not if the call was much slower than both the previous
    /// call and the average.
    ///
    /// A single slow call may be a long poll, whereas a server that has become slow shows that again with its next call.
    pub(crate) fn admit_sample(&mut self, latency: Duration) -> bool {
        let previous = self.previous.replace(latency).unwrap_or(INITIAL_LATENCY);
        is_within(latency.as_secs_f64(), previous.as_secs_f64().max(self.latency))
    }

    /// Counts a success. `latency` is `None` for an upload or a stream, whose duration is up to the caller.
    pub(crate) fn succeeded(&mut self, latency: Option<Duration>, now: Instant) {
        self.error_rate *= 1.0 - ERROR_WEIGHT;
        self.has_latest_succeeded = true;
        let Some(latency) = latency else { return };
        let (earlier, weight) = match self.measured.map(|measured| now.saturating_duration_since(measured)) {
            None => (0.0, 1.0),
            Some(since) if since < LATENCY_WEIGHT_MIN_FOR => (self.latency, LATENCY_WEIGHT_MIN),
            Some(since) => (self.latency_seconds(now), (1.0 - fading(since)).max(LATENCY_WEIGHT_MIN)),
        };
        self.latency = earlier + (latency.as_secs_f64() - earlier) * weight;
        self.measured = Some(now);
    }

    /// Counts a call that has not succeeded. Its latency is not recorded, because a broken server that fails quickly would look fast.
    pub(crate) fn failed(&mut self) {
        self.error_rate += (1.0 - self.error_rate) * ERROR_WEIGHT;
        self.has_latest_succeeded = false;
    }

    /// Returns the smoothed latency, or `None` before the first sample.
    pub(crate) fn latency(&self, now: Instant) -> Option<Duration> {
        self.measured.and_then(|_| Duration::try_from_secs_f64(self.latency_seconds(now)).ok())
    }

    /// Returns the smoothed latency in seconds. It decays while there are no samples, so that a slow server is eventually tried again.
    fn latency_seconds(&self, now: Instant) -> f64 {
        let since = self.measured.map_or(Duration::ZERO, |measured| now.saturating_duration_since(measured));
        since.checked_sub(LATENCY_MEMORY).map_or(self.latency, |idle| self.latency * fading(idle))
    }

    /// Returns the time for which the server has had calls in flight, and has responded to none.
    fn stall(&self, now: Instant) -> Duration {
        let since = self.waiting_since.filter(|_| self.in_flight > 0);
        since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }

    /// Returns the latency that a new call can expect, in seconds. It includes the time that calls in flight have gone without a response,
    /// which reveals a slowdown before any of them returns.
    fn expected_seconds(&self, now: Instant) -> f64 {
        // Treat the server as stalled only if at least two unanswered calls have begun since its latest response. A single call may be a
        // long poll, or a stream whose headers come with its first message. If older calls counted, a server with two such streams would
        // never get another call that could show it to be fast.
        let is_unresponsive = self.begun_since.min(self.in_flight) > 1;
        let stall = Some(self.stall(now)).filter(|stall| is_unresponsive && *stall <= STALL_MAX).unwrap_or_default();
        self.latency_seconds(now).max(stall.as_secs_f64())
    }

    /// Returns true if this server is so much faster or less busy than `other` that it should take a call that round robin has assigned to
    /// `other`.
    ///
    /// A server that fails quickly has few calls in flight, and would look idle. So this server's load is divided by its success rate,
    /// which gives the load that it would have if each error took as long as a success. With nine errors in ten calls, one call in flight
    /// counts as ten. A server that returns only errors therefore gets only its own round-robin turns.
    pub(crate) fn outdoes(&self, other: &Self, now: Instant) -> bool {
        // Take a call away from `other` only if this server has had a recent success. Its latency estimate decays towards zero without
        // samples, and such a low value does not show that it is fast. It only lets the server keep its normal round-robin share.
        let has_recent_sample = self.measured.is_some_and(|at| now.saturating_duration_since(at) <= LATENCY_MEMORY);
        if !has_recent_sample || self.stall(now) > STALL_MAX {
            return false;
        }
        // Each load includes the call that is being placed.
        let load_here = (f64::from(self.in_flight) + 1.0) / (1.0 - self.error_rate);
        let load_there = f64::from(other.in_flight) + 1.0;
        let (here, there) = (self.expected_seconds(now), other.expected_seconds(now));
        if is_within(here, there) && is_within(there, here) {
            // The latencies are similar, so compare the calls in flight. A server that has stopped responding keeps its old latency until
            // it is suspected, and must not collect all calls meanwhile.
            load_there - 1.0 > (load_here - 1.0) * BUSIER_FACTOR + BUSIER_CALLS
        } else {
            (here + ALIKE_SECONDS) * load_here < (there + ALIKE_SECONDS) * load_there
        }
    }
}

/// Returns true unless the latency `one` is clearly higher than `another`. Both are in seconds.
fn is_within(one: f64, another: f64) -> bool {
    one <= another * ALIKE_FACTOR + ALIKE_SECONDS
}

/// Returns the fraction of a latency sample's weight that is left after this time.
fn fading(after: Duration) -> f64 {
    (-after.as_secs_f64() / LATENCY_MEMORY.as_secs_f64()).exp()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn with_latency(millis: u32, now: Instant) -> Load {
        let mut load = Load::default();
        load.succeeded(Some(MS * millis), now);
        load
    }

    #[test]
    fn latency_follows_the_samples_and_fades_without_them() {
        let now = Instant::now();
        let mut load = with_latency(100, now);
        load.succeeded(Some(MS * 200), now);
        load.succeeded(None, now);
        load.failed();
        assert!((load.latency_seconds(now) - 0.11).abs() < 1e-9, "a tenth of the way");
        assert!(load.latency_seconds(now + MS * 30_000) < 0.001);
    }

    #[test]
    fn the_faster_server_is_better_until_it_has_much_more_to_do() {
        let now = Instant::now();
        let (mut fast, slow) = (with_latency(10, now), with_latency(100, now));
        assert!(fast.outdoes(&slow, now) && !slow.outdoes(&fast, now));
        assert!(!fast.outdoes(&with_latency(15, now), now), "servers that are alike keep their turns");
        fast.in_flight = 12;
        assert!(slow.outdoes(&fast, now) && with_latency(15, now).outdoes(&fast, now));
    }

    #[test]
    fn errors_take_no_turn_from_a_busy_server() {
        let now = Instant::now();
        let busy = Load { in_flight: 20, ..with_latency(100, now) };
        assert!(!Load::default().outdoes(&busy, now));
        let mut failing = with_latency(100, now);
        assert!(failing.outdoes(&busy, now));
        assert!(!failing.outdoes(&busy, now + LATENCY_MEMORY * 2), "its success is too old");
        (0..20).for_each(|_| failing.failed());
        assert!(!failing.outdoes(&busy, now));
    }
}
