//! A driver whose runtime may have rested.
//!
//! A runtime with one thread runs only inside `block_on`. The peer may close the connection between two such calls, and tokio learns that
//! only when it next polls the operating system. A request that is written before then is lost, and nobody can tell that it was not read.
//! So after a silence the driver lets the runtime poll first, and reads all input before it writes a new request.

use super::shared::Shared;
use std::future::Future;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Wake, Waker};
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};

/// Time without input from which the runtime may have rested.
const SILENCE_MIN: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) enum Rest {
    /// The runtime has threads of its own.
    Never,
    Possible,
    /// The driver has yielded. The runtime has polled once the waker is gone.
    Yielded(Weak<ResumeDriver>),
}

/// What the driver does in one poll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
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
    pub(super) fn order(&mut self, begins_exchange: bool, shared: &Shared) -> Order {
        match self {
            Self::Possible if begins_exchange && shared.lock().session.last_input() + SILENCE_MIN <= super::now() => {
                let resume = Arc::new(ResumeDriver(shared.clone()));
                *self = Self::Yielded(Arc::downgrade(&resume));
                // tokio keeps the waker of a task that yields until it has polled the operating system.
                let _pending = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&Waker::from(resume)));
                Order::Wait
            }
            Self::Yielded(resume) if resume.strong_count() > 0 => Order::Wait,
            Self::Yielded(_) => {
                *self = Self::Possible;
                Order::ReadFirst
            }
            Self::Never | Self::Possible => Order::Usual,
        }
    }
}

/// Wakes the driver when it is dropped. So the driver also goes on if `block_on` returns, and discards the waker.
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
