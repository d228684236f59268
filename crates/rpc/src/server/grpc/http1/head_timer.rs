//! The time limits of an HTTP/1 connection between two requests.
//!
//! hyper has one limit, from the end of a response to the end of the next request's head. But a proxy keeps an idle connection for an
//! hour, whereas a head that has begun has to arrive soon. This timer gives hyper both limits.
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use hyper::rt::{Sleep, Timer};
use proconsul_mux::driver::Entry;
use tokio::time::{Instant, sleep};

/// Time within which the head of a request has to arrive, from its first byte.
pub(super) const REQUEST_HEAD_TIMEOUT: Duration = Duration::from_secs(30);

/// hyper's server uses its timer only to wait for a head.
pub(super) struct HeadTimer {
    entry: Arc<Entry>,
    idle_timeout: Duration,
}

impl HeadTimer {
    pub(super) fn new(entry: Arc<Entry>, idle_timeout: Duration) -> Self {
        Self { entry, idle_timeout }
    }
}

impl Timer for HeadTimer {
    fn sleep(&self, _: Duration) -> Pin<Box<dyn Sleep>> {
        Box::pin(HeadWait {
            timer: Box::pin(sleep(self.idle_timeout)),
            idle_at: Some((Arc::clone(&self.entry), self.entry.bytes_in())),
        })
    }

    fn sleep_until(&self, _: std::time::Instant) -> Pin<Box<dyn Sleep>> {
        self.sleep(REQUEST_HEAD_TIMEOUT)
    }
}

struct HeadWait {
    timer: Pin<Box<tokio::time::Sleep>>,
    /// The connection, and the bytes that it had read when it became idle. `None`: the head has begun.
    idle_at: Option<(Arc<Entry>, u64)>,
}

impl Future for HeadWait {
    type Output = ();

    /// hyper polls this after each read that leaves the head incomplete.
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.idle_at.take_if(|(entry, bytes)| entry.bytes_in() > *bytes).is_some() {
            self.timer.as_mut().reset(Instant::now() + REQUEST_HEAD_TIMEOUT);
        }
        self.timer.as_mut().poll(cx)
    }
}

impl Sleep for HeadWait {}
