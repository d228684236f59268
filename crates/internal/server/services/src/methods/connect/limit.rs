//! Limits of the rate of signing. After a rotation every proxy of the mesh asks for a new leaf.
use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep_until, timeout},
};

use super::SignError;

/// Longest wait of a request for its turn: Consul's.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// Longest time between two turns, however low the rate.
const INTERVAL_MAX: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limit {
    /// One leaf in this time, without bursts.
    Interval(Duration),
    /// This many leaves at once.
    Concurrent(usize),
    Off,
}

impl Limit {
    /// Reads `CSRMaxPerSecond` and `CSRMaxConcurrent`. The first that is positive counts.
    pub(super) fn new(per_second: f64, concurrent: i64) -> Self {
        if per_second > 0.0 {
            return Self::Interval(Duration::from_secs_f64(per_second.recip().min(INTERVAL_MAX.as_secs_f64())));
        }
        match usize::try_from(concurrent) {
            Ok(places @ 1..) => Self::Concurrent(places.min(Semaphore::MAX_PERMITS)),
            _ => Self::Off,
        }
    }
}

/// Turns that were given out, each kind with the limit that held for them. A new limit begins anew.
#[derive(Default)]
pub(super) struct Limiter {
    next_turn: Mutex<Option<(Duration, Instant)>>,
    places: Mutex<Option<(usize, Arc<Semaphore>)>>,
}

impl Limiter {
    /// Waits for a turn. It lasts until the result is dropped.
    pub(super) async fn admit(&self, limit: Limit) -> Result<Option<OwnedSemaphorePermit>, SignError> {
        match limit {
            Limit::Off => Ok(None),
            Limit::Interval(interval) => {
                let turn = self.reserve(interval).ok_or(SignError::RateLimited)?;
                if turn > Instant::now() {
                    sleep_until(turn).await;
                }
                Ok(None)
            }
            Limit::Concurrent(count) => match timeout(WAIT_MAX, self.semaphore(count).acquire_owned()).await {
                Ok(Ok(place)) => Ok(Some(place)),
                _ => Err(SignError::RateLimited),
            },
        }
    }

    /// Takes the next free turn, unless it is further away than [`WAIT_MAX`].
    fn reserve(&self, interval: Duration) -> Option<Instant> {
        let (mut next, now) = (self.next_turn.lock(), Instant::now());
        let turn = next.filter(|(held, _)| *held == interval).map_or(now, |(_, turn)| turn.max(now));
        if turn > now + WAIT_MAX {
            return None;
        }
        *next = Some((interval, turn + interval));
        Some(turn)
    }

    fn semaphore(&self, count: usize) -> Arc<Semaphore> {
        let mut places = self.places.lock();
        places.take_if(|(held, _)| *held != count);
        Arc::clone(&places.get_or_insert_with(|| (count, Arc::new(Semaphore::new(count)))).1)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    #[test]
    fn the_rate_comes_before_the_concurrency() {
        assert_eq!(Limit::new(50.0, 3), Limit::Interval(Duration::from_millis(20)));
        assert_eq!(Limit::new(1e-320, 0), Limit::Interval(INTERVAL_MAX));
        assert_eq!(Limit::new(0.0, 3), Limit::Concurrent(3));
        assert_eq!(Limit::new(f64::NAN, -1), Limit::Off);
    }

    #[tokio::test(start_paused = true)]
    async fn a_burst_is_spread_over_half_a_second_and_the_rest_is_refused() {
        let (limiter, began) = (Limiter::default(), Instant::now());
        let turn = async |rate| limiter.admit(Limit::new(rate, 0)).await.ok().map(|_| began.elapsed().as_millis());
        assert_eq!(join_all([4.0; 5].map(&turn)).await, [Some(0), Some(250), Some(500), None, None]);
        assert_eq!(turn(4.0).await, Some(750), "refused requests took no turn");
        assert_eq!(turn(0.1).await, Some(750), "a new limit begins anew");
    }

    #[tokio::test(start_paused = true)]
    async fn a_place_is_taken_until_its_holder_is_done() {
        let limiter = Limiter::default();
        let first = limiter.admit(Limit::Concurrent(1)).await.unwrap();
        assert!(limiter.admit(Limit::Concurrent(1)).await.is_err());
        drop(first);
        let _second = limiter.admit(Limit::Concurrent(1)).await.unwrap();
        assert!(limiter.admit(Limit::Concurrent(2)).await.is_ok());
    }
}
