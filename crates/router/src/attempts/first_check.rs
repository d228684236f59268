//! The timer of an attempt's first check of its liveness, which the attempts of a thread share.
//!
//! Nearly every attempt ends long before anyone has to check it, and a timer for each would cost more than the rest of the engine. An early
//! check does no harm. So an attempt joins the alarm that an earlier attempt has set, provided that it rings before the deadline.
use std::{
    cell::RefCell,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
    time::Instant,
};

use futures_util::FutureExt;
use parking_lot::Mutex;
use slab::Slab;
use tokio::{
    runtime::{Handle, Id},
    task::coop::unconstrained,
    time::{Sleep, sleep_until},
};

use crate::liveness::SILENCE;

thread_local! {
    static LATEST: RefCell<Option<Arc<Alarm>>> = const { RefCell::new(None) };
}

struct Alarm {
    due: Instant,
    /// Another runtime of this thread may stand still, and its timers with it.
    runtime: Id,
    /// `None`: it has rung.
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
        // The alarm is its own timer's waker, so it needs no task. A runtime that shuts down fires its timers, which breaks this cycle.
        let waker = Waker::from(Arc::clone(&alarm));
        let mut timer = Box::pin(sleep_until(due.into()));
        if unconstrained(&mut timer).poll_unpin(&mut Context::from_waker(&waker)).is_ready() {
            waker.wake();
        }
        if let Some(waiting) = &mut *alarm.waiting.lock() {
            waiting.timer = Some(timer);
        }
        alarm
    }
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        let waiting = self.waiting.lock().take();
        waiting.unwrap_or_default().wakers.drain().for_each(Waker::wake);
    }
}

/// Resolves within [`SILENCE`], and no later than the deadline.
pub(super) struct FirstCheck {
    alarm: Arc<Alarm>,
    key: Option<usize>,
}

impl FirstCheck {
    pub(super) fn new(now: Instant, deadline: Option<Instant>) -> Self {
        let runtime = Handle::current().id();
        let fits =
            |alarm: &Alarm| alarm.runtime == runtime && now < alarm.due && deadline.is_none_or(|end| alarm.due <= end);
        let alarm = LATEST.with_borrow_mut(|latest| match latest {
            Some(alarm) if fits(alarm) => Arc::clone(alarm),
            _ => {
                // Half of the time limit, so that later attempts with a shorter limit can join too.
                let wait = deadline.map_or(SILENCE, |end| SILENCE.min(end.saturating_duration_since(now) / 2));
                Arc::clone(latest.insert(Alarm::set(now + wait, runtime)))
            }
        });
        Self { alarm, key: None }
    }
}

impl Future for FirstCheck {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Self { alarm, key } = self.get_mut();
        let Some(Waiting { wakers, .. }) = &mut *alarm.waiting.lock() else { return Poll::Ready(()) };
        match key {
            Some(key) => wakers[*key].clone_from(cx.waker()),
            None => *key = Some(wakers.insert(cx.waker().clone())),
        }
        Poll::Pending
    }
}

impl Drop for FirstCheck {
    fn drop(&mut self) {
        // The waker is dropped after the lock.
        let _waker = self.alarm.waiting.lock().as_mut().zip(self.key).map(|(waiting, key)| waiting.wakers.remove(key));
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, timeout};

    use super::*;
    use crate::liveness::now;

    #[tokio::test(start_paused = true)]
    async fn attempts_share_an_alarm_that_rings_before_their_deadlines() {
        let began = now();
        let first = FirstCheck::new(began, None);
        sleep(SILENCE / 5).await;
        let second = FirstCheck::new(now(), Some(now() + SILENCE));
        assert!(Arc::ptr_eq(&first.alarm, &second.alarm) && first.now_or_never().is_none());
        timeout(SILENCE / 5, FirstCheck::new(now(), Some(now() + SILENCE / 5))).await.unwrap();
        second.await;
        assert_eq!(now() - began, SILENCE);
    }

    #[test]
    fn an_alarm_serves_one_runtime_and_goes_with_it() {
        let runtime =
            || tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let idle = runtime();
        let alarm = idle.block_on(async { Arc::downgrade(&FirstCheck::new(now(), None).alarm) });
        runtime().block_on(async { timeout(SILENCE * 2, FirstCheck::new(now(), None)).await.unwrap() });
        drop(idle);
        assert!(alarm.upgrade().is_none());
    }
}
