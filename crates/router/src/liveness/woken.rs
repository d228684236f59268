//! Avoids polling a rarely woken future every time that its busy task is polled.
use std::{
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
};

struct WakeFlag {
    is_set: AtomicBool,
    task: Waker,
}

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, SeqCst);
        self.task.wake_by_ref();
    }
}

/// Wraps `future` so that, after its first poll, it is polled again only if its own waker was called or the task's waker has changed.
pub(super) fn when_woken<F: Future>(mut future: Pin<&mut F>) -> impl Future<Output = F::Output> {
    let mut flag: Option<Arc<WakeFlag>> = None;
    poll_fn(move |cx| {
        if flag.as_ref().is_some_and(|flag| !flag.is_set.load(SeqCst) && flag.task.will_wake(cx.waker())) {
            return Poll::Pending;
        }
        let flag = flag.insert(Arc::new(WakeFlag { is_set: AtomicBool::new(false), task: cx.waker().clone() }));
        future.as_mut().poll(&mut Context::from_waker(&Arc::clone(flag).into()))
    })
}
