//! Detects a closed connection before a request is written, on a runtime that may have been suspended.
//!
//! A current-thread runtime runs only inside `block_on`, and rests between two such calls. If the peer closes the
//! connection meanwhile, tokio notices that only when it next polls the operating system. A request that is written
//! before then is lost, and the caller cannot know that the peer never read it. So after a time without input, the
//! driver lets the runtime poll first, and reads all input before it writes a new request.

use super::shared::Shared;
use std::future::Future;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Wake, Waker};
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};

/// Time without input after which the connection's task assumes that a current-thread runtime may have been suspended, and checks for a
/// closed socket before it writes a request.
const SILENCE_MIN: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) enum Rest {
    /// The runtime is not a current-thread runtime, so it keeps polling sockets outside `block_on`. A closed connection is thus noticed
    /// without an extra check.
    Never,
    Possible,
    /// The connection's task has called `yield_now` with this waker. Once tokio drops the waker, the runtime has fetched new I/O events,
    /// which would show a closed socket.
    Yielded(Weak<ResumeDriver>),
}

/// How the connection's task does socket I/O in one poll: alternating reads and writes (`Usual`), none until tokio has fetched new I/O
/// events (`Wait`), or all reads before any write (`ReadFirst`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IoOrder {
    Usual,
    Wait,
    ReadFirst,
}

impl Rest {
    pub(super) fn of_current_runtime() -> Self {
        let flavor = Handle::try_current().map(|runtime| runtime.runtime_flavor());
        if matches!(flavor, Ok(RuntimeFlavor::CurrentThread)) { Self::Possible } else { Self::Never }
    }

    #[inline]
    pub(super) fn order(&mut self, begins_exchange: bool, shared: &Shared) -> IoOrder {
        match self {
            Self::Possible if begins_exchange && shared.lock().session.last_input() + SILENCE_MIN <= super::now() => {
                let resume = Arc::new(ResumeDriver(shared.clone()));
                *self = Self::Yielded(Arc::downgrade(&resume));
                // tokio keeps the waker of a task that yields until it has polled the operating system.
                // The first poll of `yield_now` is always pending, so its result is ignored.
                let _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&Waker::from(resume)));
                IoOrder::Wait
            }
            Self::Yielded(resume) if resume.strong_count() > 0 => IoOrder::Wait,
            Self::Yielded(_) => {
                *self = Self::Possible;
                IoOrder::ReadFirst
            }
            Self::Never | Self::Possible => IoOrder::Usual,
        }
    }
}

/// A waker that wakes the connection's task when it is dropped, rather than when it is called.
///
/// tokio may drop a yielded task's waker without calling it when `block_on` returns, and the task must still resume.
#[derive(Debug)]
pub(super) struct ResumeDriver(Shared);

#[expect(clippy::manual_noop_waker, reason = "its drop has the effect")]
impl Wake for ResumeDriver {
    fn wake(self: Arc<Self>) {}
}

impl Drop for ResumeDriver {
    fn drop(&mut self) {
        self.0.lock().wake_driver();
    }
}
