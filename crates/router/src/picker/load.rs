//! The latency and the calls in flight of one server, and the comparison of two servers by them.
use std::time::{Duration, Instant};

/// Time after which a sample of latency has lost most of its weight.
const LATENCY_MEMORY: Duration = Duration::from_secs(5);
/// Least weight of a new sample beside the earlier ones.
const LATENCY_WEIGHT_MIN: f64 = 0.1;
/// Time in which less than that weight fades, so that frequent calls need not compute it.
const LATENCY_WEIGHT_MIN_FOR: Duration = Duration::from_millis(500);
/// Longest wait for a response that counts as latency. By then a frozen server is suspected, and long calls must not starve a server.
const STALL_MAX: Duration = Duration::from_secs(1);
/// Two latencies are alike if neither is more than this many times the other.
const ALIKE_FACTOR: f64 = 2.0;
/// Difference of two latencies that never counts, in seconds.
const ALIKE_SECONDS: f64 = 0.001;
/// Latency with which a server's first sample is compared. That sample includes the handshake.
const INITIAL_LATENCY: Duration = Duration::from_millis(250);
/// A server is busier than another one if it has more than this many times its calls in flight, and [`BUSIER_CALLS`] more.
const BUSIER_FACTOR: f64 = 2.0;
/// Calls in flight that never make a server busier.
const BUSIER_CALLS: f64 = 4.0;
/// Weight of a call in the moving average of errors.
const ERROR_WEIGHT: f64 = 0.125;

/// What the calls to a server show about its speed.
#[derive(Debug, Default)]
pub(crate) struct Load {
    /// Moving average of the latency of successful unary calls, in seconds.
    latency: f64,
    measured: Option<Instant>,
    /// The latest sample, even if it was not [admitted](Self::admit_sample).
    previous: Option<Duration>,
    /// Calls without a response yet, except blocking queries and uploads.
    pub(crate) in_flight: u32,
    /// Time of the latest response, or the time at which `in_flight` last rose from zero if that is later.
    pub(crate) waiting_since: Option<Instant>,
    /// Calls that have begun since then.
    begun_since: u32,
    /// Moving average of the finished calls, in which a success is 0 and everything else is 1: a fault, `NOT_FOUND`, a cancellation.
    error_rate: f64,
    /// The latest call that has ended was a success.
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

    /// Returns false for a call that was much slower than both the call before it and the average. One such call may be
    /// a long poll, whereas a server that has become slow shows that again with its next call.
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

    /// Counts a call that has not succeeded. It is no sample of latency, because an error may be fast for the worst of reasons.
    pub(crate) fn failed(&mut self) {
        self.error_rate += (1.0 - self.error_rate) * ERROR_WEIGHT;
        self.has_latest_succeeded = false;
    }

    /// Returns the smoothed latency, or `None` before the first sample.
    pub(crate) fn latency(&self, now: Instant) -> Option<Duration> {
        self.measured.and_then(|_| Duration::try_from_secs_f64(self.latency_seconds(now)).ok())
    }

    /// The latency shrinks while there are no samples, so that a slow server is tried again.
    fn latency_seconds(&self, now: Instant) -> f64 {
        let since = self.measured.map_or(Duration::ZERO, |measured| now.saturating_duration_since(measured));
        since.checked_sub(LATENCY_MEMORY).map_or(self.latency, |idle| self.latency * fading(idle))
    }

    /// Returns the time for which the server has had calls in flight, and has responded to none.
    fn stall(&self, now: Instant) -> Duration {
        let since = self.waiting_since.filter(|_| self.in_flight > 0);
        since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }

    /// Returns the latency that a new call can expect. The calls in flight show that a server has become slow before any of them returns.
    fn expected_seconds(&self, now: Instant) -> f64 {
        // One call alone shows nothing: it may be a long poll, or a stream whose headers come with its first message. Nor do the
        // calls from before the latest response. If they counted, a server with two such streams would get no call that could clear it.
        let is_unresponsive = self.begun_since.min(self.in_flight) > 1;
        let stall = Some(self.stall(now)).filter(|stall| is_unresponsive && *stall <= STALL_MAX).unwrap_or_default();
        self.latency_seconds(now).max(stall.as_secs_f64())
    }

    /// Returns true if this server is so much better than `other` that it should take a call although it is the turn of `other`.
    ///
    /// Only successes earn that. A server that fails fast has few calls in flight, and would look idle. So its load is divided by its
    /// rate of successes, which gives the load that it would have if each error took as long as a success. With nine errors in ten calls,
    /// one call in flight counts as ten. A server that gives nothing but errors therefore gets only its own turns.
    pub(crate) fn outdoes(&self, other: &Self, now: Instant) -> bool {
        // A latency that has faded lets a server keep its own turn, but only a recent success takes another's.
        let has_recent_sample = self.measured.is_some_and(|at| now.saturating_duration_since(at) <= LATENCY_MEMORY);
        if !has_recent_sample || self.stall(now) > STALL_MAX {
            return false;
        }
        // Each load includes the call that is being placed.
        let load_here = (f64::from(self.in_flight) + 1.0) / (1.0 - self.error_rate);
        let load_there = f64::from(other.in_flight) + 1.0;
        let (here, there) = (self.expected_seconds(now), other.expected_seconds(now));
        if is_within(here, there) && is_within(there, here) {
            // A server that has stopped responding keeps its latency until it is suspected, and must not collect every caller meanwhile.
            load_there - 1.0 > (load_here - 1.0) * BUSIER_FACTOR + BUSIER_CALLS
        } else {
            (here + ALIKE_SECONDS) * load_here < (there + ALIKE_SECONDS) * load_there
        }
    }
}

/// Returns true unless one latency, in seconds, is clearly higher than another.
fn is_within(one: f64, another: f64) -> bool {
    one <= another * ALIKE_FACTOR + ALIKE_SECONDS
}

/// Share of a sample's weight that is left after this time.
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
