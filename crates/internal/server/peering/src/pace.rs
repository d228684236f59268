//! Limits the rate of the work that one peer causes, and computes the backoff between dials.
use std::time::{Duration, Instant};

use proconsul_types::internal::backoff::pause_after;

/// Time that a message or a log entry costs: 2,000 a second.
const STEP: Duration = Duration::from_micros(500);
/// Bytes that cost as much as a step: about 16 MiB a second.
const STEP_BYTES: usize = 8 * 1024;
/// Time by which a burst may run ahead of the rate.
const BURST: Duration = Duration::from_secs(2);

/// Limit of the rate at which a peer is served. Work beyond it waits, so that flow control slows the peer down.
#[derive(Clone, Copy, Debug, Default)]
pub struct Budget {
    /// Time at which the work so far is paid for.
    paid: Option<Instant>,
}

impl Budget {
    /// Charges one message or log entry.
    pub fn charge_step(&mut self, bytes: usize, now: Instant) {
        self.charge(STEP * u32::try_from(1 + bytes / STEP_BYTES).unwrap_or(u32::MAX), now);
    }

    /// Charges other work.
    pub fn charge(&mut self, cost: Duration, now: Instant) {
        self.paid = Some(self.paid.map_or(now, |paid| paid.max(now)) + cost);
    }

    /// Time until more work is allowed; `None`: it is allowed now.
    pub fn pause(&self, now: Instant) -> Option<Duration> {
        self.paid?.checked_duration_since(now + BURST)
    }
}

/// Pause before the next address of a round, as only the leader among them takes the stream.
const NEXT_ADDRESS_PAUSE: Duration = Duration::from_millis(50);
/// Pause after the first round in which every address failed. It doubles with each further one.
const ROUND_PAUSE_FIRST: Duration = Duration::from_millis(250);
/// Longest pause between two rounds. Only the leader dials, so a short pause costs the peer little.
const ROUND_PAUSE_MAX: Duration = Duration::from_secs(2);

/// Pause after so many failures in a row, with so many addresses to try.
pub fn redial_pause(failures: usize, addresses: usize) -> Duration {
    let addresses = addresses.max(1);
    match (failures / addresses, failures % addresses) {
        (rounds @ 1.., 0) => pause_after(rounds.try_into().unwrap_or(u32::MAX), ROUND_PAUSE_FIRST, ROUND_PAUSE_MAX),
        _ => NEXT_ADDRESS_PAUSE,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_waits_after_its_burst_and_rest_earns_no_more_than_one() {
        let (mut budget, start) = (Budget::default(), crate::tests::start().instant);
        for now in [start, start + Duration::from_secs(3600)] {
            (0..3_999).for_each(|_| budget.charge_step(10, now));
            assert_eq!(budget.pause(now), None);
            budget.charge_step(2_000 * STEP_BYTES, now);
            assert_eq!(budget.pause(now), Some(Duration::from_secs(1)));
        }
    }

    #[test]
    fn pauses_grow_by_round_and_not_by_address() {
        let pauses = [0, 1, 2, 3, 4, 6, 9, 3_000].map(|failures| redial_pause(failures, 3).as_millis());
        assert_eq!(pauses, [50, 50, 50, 250, 50, 500, 1_000, 2_000]);
    }
}
