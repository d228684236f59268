//! Decides when the standby (watchdog) thread checks its *notes*, which are the records of possibly stuck workers and tasks.
//!
//! A thread that sleeps until the next note wakes twice for it: once to set its timer, and once for the check. So while
//! notes follow each other closely, the thread keeps ticking, as the monitor thread of Go's runtime does.
use std::time::Duration;

/// The longest time until the watchdog thread first checks a tokio worker that a handler may be blocking, or a connection task that may be
/// stuck behind that worker.
pub const TICK: Duration = Duration::from_millis(10);

/// When the watchdog thread finds a connection task that was woken but not yet polled, it checks again after this time. If the task is
/// still waiting then, it counts as stuck behind a busy worker.
const GRACE: Duration = Duration::from_millis(3);

/// What the standby (watchdog) thread has found when it checked its list of possibly stuck workers and tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CheckResult {
    NoNotes,
    /// The watchdog thread had workers or connection tasks to check, and none of those tasks is still waiting to be polled.
    Settled,
    WaitingTask,
}

pub(super) struct Schedule {
    is_traffic_steady: bool,
}

impl Schedule {
    /// Creates the watchdog thread's schedule when it wakes after sleeping for `idle`. A sleep shorter than `TICK` indicates steady
    /// traffic, in which the thread keeps checking periodically.
    pub(super) fn after(idle: Duration) -> Self {
        Self { is_traffic_steady: idle < TICK }
    }

    /// Returns how long the watchdog thread sleeps before it looks for stuck tasks again, or `None` if it should sleep until notified.
    pub(super) fn pause(&self, found: CheckResult) -> Option<Duration> {
        match found {
            CheckResult::NoNotes => None,
            CheckResult::Settled => self.is_traffic_steady.then_some(TICK),
            CheckResult::WaitingTask => Some(GRACE),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how often the thread wakes for 100 short calls at this interval.
    fn wake_ups(interval: Duration) -> u32 {
        let mut calls = (1..=100).map(|call| interval * call).peekable();
        let (mut now, mut count) = (Duration::ZERO, 0);
        while let Some(&first) = calls.peek() {
            let schedule = Schedule::after(first - now);
            (now, count) = (first, count + 1);
            let mut next = Some(TICK);
            while let Some(pause) = next {
                (now, count) = (now + pause, count + 1);
                let notes = std::iter::from_fn(|| calls.next_if(|call| *call <= now)).count();
                next = schedule.pause(if notes == 0 { CheckResult::NoNotes } else { CheckResult::Settled });
            }
        }
        count
    }

    #[test]
    fn steady_calls_cost_one_wake_up_for_each_tick_and_rare_calls_two_each() {
        for (millis, most) in [(1, 12), (5, 52), (10, 105), (11, 120), (15, 170), (20, 200), (1000, 200)] {
            let count = wake_ups(Duration::from_millis(millis));
            assert!(count <= most, "{count} wake-ups with {millis} ms between calls");
        }
    }
}
