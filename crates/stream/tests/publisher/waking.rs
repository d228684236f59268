//! Tasks are woken in time, and while no lock is held.
use std::{
    sync::{
        Arc, Mutex,
        mpsc::{RecvTimeoutError, channel},
    },
    task::{Wake, Waker},
    thread,
    time::{Duration, Instant},
};

use proconsul_stream::{CancelHandle, End, Limits, Publisher, Subscription, Wakes};

use crate::common::{Change, Counter, change, poll, read, subscribe};

/// Time after which a test takes a lock for held.
const PATIENCE: Duration = Duration::from_secs(30);

/// Runs `test` on a thread of its own, since it hangs if it fails.
fn without_deadlock(test: impl FnOnce() + Send + 'static) {
    let (done, wait) = channel();
    let thread = thread::spawn(move || {
        test();
        let _ = done.send(());
    });
    assert_ne!(wait.recv_timeout(PATIENCE), Err(RecvTimeoutError::Timeout), "a lock is held");
    thread.join().unwrap();
}

fn waiting(publisher: &mut Publisher<&str, Change>, waker: &Waker) -> Subscription<Change> {
    let mut subscription = subscribe(publisher, 0, Instant::now(), 10);
    read(&mut subscription);
    assert_eq!(poll(&mut subscription, waker), None);
    subscription
}

#[test]
fn a_task_is_woken_once_however_much_is_published() {
    let task = Arc::new(Counter::default());
    let waker = Waker::from(Arc::clone(&task));
    let mut publisher = Publisher::new(Limits::default());
    let mut subscription = waiting(&mut publisher, &waker);

    let mut wakes = Wakes::default();
    for index in 11..20 {
        assert!(publisher.publish_quietly(&"web", change(index), &mut wakes));
    }
    assert_eq!((task.count(), wakes.len()), (0, 1));
    wakes.wake();
    assert_eq!(task.count(), 1);
    publisher.publish(&"web", change(20));
    assert_eq!(task.count(), 1, "it has not read yet");

    read(&mut subscription);
    assert_eq!(poll(&mut subscription, &waker), None);
    publisher.publish_quietly(&"web", change(21), &mut wakes);
    drop(wakes);
    assert_eq!(task.count(), 2);
}

#[test]
fn a_task_with_several_subscriptions_is_woken_once() {
    let task = Arc::new(Counter::default());
    let waker = Waker::from(Arc::clone(&task));
    let mut publisher = Publisher::new(Limits::default());
    let _all: Vec<_> = (0..10).map(|_| waiting(&mut publisher, &waker)).collect();
    publisher.publish(&"web", change(11));
    assert_eq!(task.count(), 1);
}

#[test]
fn the_task_that_polled_last_is_woken() {
    let [first, last] = [(); 2].map(|()| Arc::new(Counter::default()));
    let mut publisher = Publisher::new(Limits::default());
    let mut subscription = waiting(&mut publisher, &Waker::from(Arc::clone(&first)));
    assert_eq!(poll(&mut subscription, &Waker::from(Arc::clone(&last))), None);
    publisher.publish(&"web", change(11));
    assert_eq!((first.count(), last.count()), (0, 1));
}

type Ending = fn(&mut Publisher<&'static str, Change>, CancelHandle);

#[test]
fn an_end_wakes_the_task() {
    let ends: [Ending; 3] = [
        |_, ender| ender.end(End::RightsChanged),
        |publisher, _| publisher.reset(&"web", End::Reset),
        |publisher, _| publisher.reset_all(End::Stopped),
    ];
    for end in ends {
        let task = Arc::new(Counter::default());
        let mut publisher = Publisher::new(Limits::default());
        let subscription = waiting(&mut publisher, &Waker::from(Arc::clone(&task)));
        end(&mut publisher, subscription.cancel_handle());
        assert_eq!(task.count(), 1);
    }
}

/// Task that owns its subscription, and reads when it is woken, on the thread that wakes it.
struct Owner(Mutex<Option<Subscription<Change>>>);

impl Wake for Owner {
    fn wake(self: Arc<Self>) {
        if let Some(subscription) = &mut *self.0.lock().unwrap() {
            read(subscription);
        }
    }
}

#[test]
fn a_task_may_read_while_it_is_woken() {
    without_deadlock(|| {
        let mut publisher = Publisher::new(Limits::default());
        let task = Arc::new(Owner(Mutex::new(None)));
        let subscription = waiting(&mut publisher, &Waker::from(Arc::clone(&task)));
        let ender = subscription.cancel_handle();
        *task.0.lock().unwrap() = Some(subscription);
        publisher.publish(&"web", change(11));
        ender.end(End::Reset);
        assert_eq!(read(task.0.lock().unwrap().as_mut().unwrap()), "Reset");
    });
}

#[test]
fn a_task_may_end_with_its_last_waker() {
    without_deadlock(|| {
        let mut publisher = Publisher::new(Limits::default());
        let mut subscription = waiting(&mut publisher, Waker::noop());
        let task = Arc::new(Owner(Mutex::new(Some(waiting(&mut publisher, Waker::noop())))));
        assert_eq!(poll(&mut subscription, &Waker::from(task)), None);
        assert_eq!(publisher.counts().subscribers, 2);
        assert_eq!(poll(&mut subscription, Waker::noop()), None, "it replaces the waker, and drops the task");
        assert_eq!(publisher.counts().subscribers, 1);

        let task = Arc::new(Owner(Mutex::new(Some(waiting(&mut publisher, Waker::noop())))));
        assert_eq!(poll(&mut subscription, &Waker::from(task)), None);
        drop(subscription);
        assert_eq!(publisher.counts().subscribers, 0);
    });
}
