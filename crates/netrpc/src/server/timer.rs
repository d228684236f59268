//! A connection's only timer.
use std::{
    future::Future,
    pin::Pin,
    task::Context,
    time::{Duration, Instant},
};

use tokio::time::{Sleep, sleep_until};

/// Tolerance for an earlier timer. A deadline at most this much later than the armed one is not armed again: the task wakes,
/// finds nothing due, and arms the next deadline then.
const SLACK: Duration = Duration::from_millis(1);

/// Distance from which a later deadline replaces the armed one. An idle session moves its keepalive at each ping of the peer, and
/// would otherwise wake a thread once more for each.
const REPLACE_FROM: Duration = Duration::from_secs(5);

/// Timer armed for the nearest of a connection's deadlines. It allocates nothing while there is none.
#[derive(Default)]
pub(super) struct Timer {
    sleep: Option<Pin<Box<Sleep>>>,
}

impl Timer {
    /// Arms the timer for `next`. Returns true if it has expired: the caller checks its deadlines again.
    pub(super) fn poll(&mut self, next: Option<Instant>, cx: &mut Context<'_>) -> bool {
        let Some(next) = next else {
            self.sleep = None;
            return false;
        };
        let armed = self.sleep.as_ref().map(|sleep| sleep.deadline().into_std());
        let sleep = match (&mut self.sleep, armed) {
            // `reset` would leave the old deadline in the runtime's wheel.
            (Some(sleep), Some(armed)) if next >= armed + REPLACE_FROM => {
                sleep.set(sleep_until(next.into()));
                sleep
            }
            // A slightly earlier deadline is left armed: it is cheaper to wake once for nothing than to arm at every turn.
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
