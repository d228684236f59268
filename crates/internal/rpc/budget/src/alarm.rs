//! A timer that the calls of a thread share.
//!
//! Nearly every call ends long before its deadline. A timer for each call would cost an allocation, a lock and often a system call that
//! wakes the runtime's poller. So a call first waits on a shared timer, the *alarm*, which an earlier call has usually set already and
//! which fires before the call's deadline. Only a call that is still pending when the alarm fires needs a separate timer.
use std::{
    cell::RefCell,
    pin::{Pin, pin},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, Wake, Waker},
    time::{Duration, Instant},
};

use slab::Slab;
use tokio::{
    runtime::{Handle, Id},
    task::coop::unconstrained,
    time::{Sleep, sleep_until},
};

thread_local! {
    static LATEST: RefCell<Option<Arc<Alarm>>> = const { RefCell::new(None) };
}

struct Alarm {
    due: Instant,
    /// The runtime that drives this shared timer. Calls on another runtime must not wait on it, because this runtime may not be running,
    /// and its timers would then never fire.
    runtime: Id,
    /// The timer and the tasks that wait for it, or `None` once the alarm has fired.
    waiting: Mutex<Option<Waiting>>,
}

#[derive(Default)]
struct Waiting {
    wakers: Slab<Waker>,
    timer: Option<Pin<Box<Sleep>>>,
}

impl Alarm {
    #[cold]
    fn set(due: Instant, runtime: Id) -> Arc<Self> {
        let alarm = Arc::new(Self { due, runtime, waiting: Mutex::new(Some(Waiting::default())) });
        // The alarm itself is the waker of its timer, so no task is needed. That forms a reference cycle, which is broken when the timer
        // fires. A runtime that shuts down fires all its timers, so the cycle cannot leak.
        let waker = Waker::from(Arc::clone(&alarm));
        let mut timer = Box::pin(sleep_until(due.into()));
        if pin!(unconstrained(&mut timer)).poll(&mut Context::from_waker(&waker)).is_ready() {
            waker.wake();
        }
        if let Some(waiting) = &mut *alarm.waiting() {
            waiting.timer = Some(timer);
        }
        alarm
    }

    fn waiting(&self) -> MutexGuard<'_, Option<Waiting>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        let waiting = self.waiting().take();
        waiting.unwrap_or_default().wakers.drain().for_each(Waker::wake);
    }
}

/// A timer future that may complete at any time up to a given limit. This imprecision lets many calls share one tokio timer.
pub struct SharedAlarm {
    alarm: Arc<Alarm>,
    key: Option<usize>,
}

impl SharedAlarm {
    /// Returns an alarm that fires no later than `now + wait_max`, and no later than `deadline`. Must be called within a tokio runtime.
    pub fn new(now: Instant, wait_max: Duration, deadline: Option<Instant>) -> Self {
        let runtime = Handle::current().id();
        let latest = deadline.into_iter().fold(now + wait_max, Instant::min);
        let fits = |alarm: &Alarm| alarm.runtime == runtime && now < alarm.due && alarm.due <= latest;
        let alarm = LATEST.with_borrow_mut(|latest| match latest {
            Some(alarm) if fits(alarm) => Arc::clone(alarm),
            _ => {
                // Set the new timer to at most half of the time until the deadline, so that later calls with a shorter timeout can reuse
                // it.
                let wait = deadline.map_or(wait_max, |end| wait_max.min(end.saturating_duration_since(now) / 2));
                Arc::clone(latest.insert(Alarm::set(now + wait, runtime)))
            }
        });
        Self { alarm, key: None }
    }
}

impl std::fmt::Debug for SharedAlarm {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharedAlarm").field("due", &self.alarm.due).finish_non_exhaustive()
    }
}

impl Future for SharedAlarm {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Self { alarm, key } = self.get_mut();
        let Some(Waiting { wakers, .. }) = &mut *alarm.waiting() else { return Poll::Ready(()) };
        match key {
            Some(key) => wakers[*key].clone_from(cx.waker()),
            None => *key = Some(wakers.insert(cx.waker().clone())),
        }
        Poll::Pending
    }
}

impl Drop for SharedAlarm {
    fn drop(&mut self) {
        // Binding the waker delays its drop until the lock has been released.
        let _waker = self.alarm.waiting().as_mut().zip(self.key).map(|(waiting, key)| waiting.wakers.remove(key));
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, timeout};

    use super::*;

    const WAIT: Duration = Duration::from_millis(250);

    fn now() -> Instant {
        tokio::time::Instant::now().into_std()
    }

    #[tokio::test(start_paused = true)]
    async fn calls_share_an_alarm_that_rings_before_their_deadlines() {
        let began = now();
        let first = SharedAlarm::new(began, WAIT, None);
        sleep(WAIT / 5).await;
        let second = SharedAlarm::new(now(), WAIT, Some(now() + WAIT));
        assert!(Arc::ptr_eq(&first.alarm, &second.alarm));
        assert!(timeout(Duration::ZERO, first).await.is_err());
        timeout(WAIT / 5, SharedAlarm::new(now(), WAIT, Some(now() + WAIT / 5))).await.unwrap();
        second.await;
        assert_eq!(now() - began, WAIT);
    }

    #[test]
    fn an_alarm_serves_one_runtime_and_goes_with_it() {
        let runtime =
            || tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let idle = runtime();
        let alarm = idle.block_on(async { Arc::downgrade(&SharedAlarm::new(now(), WAIT, None).alarm) });
        runtime().block_on(async { timeout(WAIT * 2, SharedAlarm::new(now(), WAIT, None)).await.unwrap() });
        drop(idle);
        assert!(alarm.upgrade().is_none());
    }
}
