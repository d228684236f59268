//! Decides how often a follower is sent entries while earlier ones are in flight.
//!
//! A follower handles the requests of a connection one by one, and syncs its log for each. Requests that come faster
//! only queue up there, whereas at the leader their entries would have joined one batch. So the leader follows the rule
//! of TCP BBR: it measures the link's round trip and the rate of the bottleneck, paces its requests by that rate, and
//! limits those in flight to twice their product.
//!
//! For example, a follower that is 80 ms away and syncs in 4 ms gets a batch at most every 5 ms, and 32 may be in
//! flight. A follower with the same disk in the same rack gets its next batch when it has acknowledged the last.
use std::time::Duration;

/// The maximum number of batches of entries that are sent to a follower in one round trip. Waiting for the next batch thus adds 3 % to a
/// write at most, unless the follower's disk is the limit.
const BATCHES_PER_ROUND_TRIP_MAX: u32 = 32;

/// A follower whose round trip is at most this long gets one batch of entries at a time. Spacing several batches within so short a round
/// trip is impossible, because tokio's timers have a resolution of one millisecond.
const UNPACED_ROUND_TRIP_MAX: Duration = Duration::from_millis(2);

/// Number of recent measurements from which a follower's round-trip time and service time are estimated.
const SAMPLES: usize = 5;

/// Limits of the batches, which are the requests with entries, to one follower.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct BatchLimits {
    /// Shortest time between two batches. The next batch goes out earlier if all batches in flight have been
    /// acknowledged.
    pub(crate) interval: Duration,
    /// The maximum number of batches of entries in flight to the follower.
    pub(crate) window: u32,
}

impl BatchLimits {
    pub(crate) const ONE_AT_A_TIME: Self = Self { interval: Duration::ZERO, window: 1 };

    pub(crate) fn overlaps_batches(self) -> bool {
        self.window > 1
    }
}

/// Measurements of a follower and of the link to it.
#[derive(Debug, Default)]
pub(crate) struct Pacer {
    round_trips: [Option<Duration>; SAMPLES],
    /// The shortest of `round_trips`, since queues only add to a round trip.
    round_trip: Duration,
    service_times: [Duration; SAMPLES],
}

impl Pacer {
    /// Records the round trip of a heartbeat, which does not involve the follower's disk.
    pub(crate) fn record_heartbeat(&mut self, round_trip: Duration) {
        push(&mut self.round_trips, Some(round_trip));
        self.round_trip = self.round_trips.into_iter().flatten().fold(round_trip, Duration::min);
    }

    /// Records the response to a batch. It estimates the follower's service time, which began when the batch arrived,
    /// or when the follower finished the previous request if that was later.
    pub(crate) fn record_batch(&mut self, since_request: Duration, since_previous_response: Duration) {
        push(&mut self.service_times, since_request.saturating_sub(self.round_trip).min(since_previous_response));
    }

    pub(crate) fn pace(&self) -> BatchLimits {
        if self.round_trip <= UNPACED_ROUND_TRIP_MAX {
            return BatchLimits::ONE_AT_A_TIME;
        }
        let mut service_times = self.service_times;
        service_times.sort_unstable();
        // The median ignores a single stall. The added quarter lets the follower work off the queue that a stall
        // leaves.
        let interval = (service_times[SAMPLES / 2] * 5 / 4).max(self.round_trip / BATCHES_PER_ROUND_TRIP_MAX);
        if interval >= self.round_trip {
            return BatchLimits::ONE_AT_A_TIME;
        }
        BatchLimits { interval, window: (2 * self.round_trip.as_nanos() / interval.as_nanos()) as u32 }
    }
}

fn push<T>(samples: &mut [T; SAMPLES], newest: T) {
    samples.rotate_right(1);
    samples[0] = newest;
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn the_pace_follows_the_link_and_the_disk() {
        // Each case has, in milliseconds: the heartbeats' round trips, each response's time since its batch and since the previous
        // response, and the expected interval.
        for (case, heartbeats, batches, interval, window) in [
            ("nothing is measured", &[][..], &[][..], 0, 1),
            ("a short link", &[2], &[(2, 100); 5], 0, 1),
            ("late heartbeats", &[1, 90, 90, 90, 90], &[], 0, 1),
            ("a link that has become long", &[1, 64, 64, 64, 64, 64], &[], 2, 64),
            ("a slow disk", &[80], &[(84, 100); 5], 5, 32),
            ("a queue before that disk", &[80], &[(200, 4); 5], 5, 32),
            ("one stall", &[80], &[(84, 100), (84, 100), (900, 900)], 5, 32),
            ("a disk that is slower than the link", &[5], &[(15, 100); 5], 0, 1),
        ] {
            let mut pacer = Pacer::default();
            heartbeats.iter().for_each(|&ms| pacer.record_heartbeat(MS * ms));
            batches.iter().for_each(|&(request, response)| pacer.record_batch(MS * request, MS * response));
            assert_eq!(pacer.pace(), BatchLimits { interval: MS * interval, window }, "{case}");
        }
    }
}
