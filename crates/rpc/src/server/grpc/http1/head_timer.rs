//! The time limits of an HTTP/1 connection between two requests.
//!
//! hyper has a single timeout, which runs from the end of one response until the next request's headers are complete. We need two: a long
//! idle timeout, because a proxy pools an idle connection for an hour, and a short timeout for headers that have begun to arrive. This
//! timer starts with the idle timeout, and switches to the short timeout at the request's first byte.
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use hyper::rt::{Sleep, Timer};
use proconsul_mux::driver::Entry;
use tokio::time::{Instant, sleep};

/// The time within which a request's headers must be complete, counted from their first byte.
pub(super) const REQUEST_HEAD_TIMEOUT: Duration = Duration::from_secs(30);

/// A timer for hyper that ignores the requested duration, and applies the idle timeout and then the header timeout.
///
/// Ignoring the duration is safe because hyper's HTTP/1 server uses its timer only to wait for request headers.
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
    /// The connection, and how many bytes it had read when it became idle. It becomes `None` once the next request has begun to arrive.
    idle_at: Option<(Arc<Entry>, u64)>,
}

impl Future for HeadWait {
    type Output = ();

    /// Switches from the idle timeout to the header timeout once new bytes have arrived. This relies on hyper polling the timer after each
    /// read that leaves the headers incomplete.
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.idle_at.take_if(|(entry, bytes)| entry.bytes_in() > *bytes).is_some() {
            self.timer.as_mut().reset(Instant::now() + REQUEST_HEAD_TIMEOUT);
        }
        self.timer.as_mut().poll(cx)
    }
}

impl Sleep for HeadWait {}
