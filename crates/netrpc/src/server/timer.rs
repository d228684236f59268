//! Provides the single timer that a connection uses for all its deadlines. The timer is armed for the earliest of them.
use std::{
    future::Future,
    pin::Pin,
    task::Context,
    time::{Duration, Instant},
};

use tokio::time::{Sleep, sleep_until};

/// How late the timer may fire. If a new deadline is at most this much earlier than the armed deadline, the timer is not re-armed.
const SLACK: Duration = Duration::from_millis(1);

/// The timer is moved to a later deadline only if that is at least this much later than the armed deadline.
///
/// Otherwise the timer fires early, and is re-armed then. An idle session postpones its keepalive whenever the peer pings, and would wake a
/// thread needlessly after each ping if its timer were never moved.
const REPLACE_FROM: Duration = Duration::from_secs(5);

/// Timer armed for the nearest of a connection's deadlines. It allocates nothing while there is none.
#[derive(Default)]
pub(super) struct Timer {
    sleep: Option<Pin<Box<Sleep>>>,
}

impl Timer {
    /// Arms the timer for the deadline `next`. Returns true if the timer has fired, which may be before `next`, so the caller has to check
    /// its deadlines again.
    pub(super) fn poll(&mut self, next: Option<Instant>, cx: &mut Context<'_>) -> bool {
        let Some(next) = next else {
            self.sleep = None;
            return false;
        };
        let armed = self.sleep.as_ref().map(|sleep| sleep.deadline().into_std());
        let sleep = match (&mut self.sleep, armed) {
            // Replace the `Sleep`, because `reset` to a later time would leave the old deadline in tokio's timer wheel.
            (Some(sleep), Some(armed)) if next >= armed + REPLACE_FROM => {
                sleep.set(sleep_until(next.into()));
                sleep
            }
            // Leave an earlier timer armed: one needless wake-up is cheaper than re-arming the timer in every poll.
            (Some(sleep), Some(armed)) if armed <= next + SLACK && !sleep.is_elapsed() => sleep,
            (Some(sleep), _) => {
                sleep.as_mut().reset(next.into());
                sleep
            }
            (none, _) => none.insert(Box::pin(sleep_until(next.into()))),
        };
        super::unbudgeted(cx, |cx| sleep.as_mut().poll(cx)).is_ready()
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[tokio::test]
    async fn only_a_much_later_deadline_replaces_the_armed_one() {
        let (mut timer, first) = (Timer::default(), Instant::now() + Duration::from_secs(3600));
        for (next, armed) in
            [(first, first), (first + SLACK * 100, first), (first + REPLACE_FROM, first + REPLACE_FROM)]
        {
            assert!(!timer.poll(Some(next), &mut Context::from_waker(Waker::noop())));
            assert_eq!(timer.sleep.as_ref().map(|sleep| sleep.deadline().into_std()), Some(armed));
        }
    }
}
