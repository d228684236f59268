//! Keeps a runtime's sockets and timers alive while a handler computes or blocks.
//!
//! One idle worker of tokio waits for sockets and timers, and the others sleep. If that worker receives a single request, it runs the call's
//! task itself, and wakes nobody. Until the handler yields, nothing is read on any connection, although the other workers are idle. Waking
//! a worker for each call would cost more than a short call does. So a blocking thread wakes one a moment after a call was polled.
use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll},
    time::Duration,
};

use tokio::runtime::{Handle, RuntimeFlavor};

/// Longest time for which a handler holds up the sockets and timers of a runtime with an idle worker.
const DELAY: Duration = Duration::from_millis(10);

/// Wakes an idle worker soon after the calls of one server were polled. Clones are the same.
#[derive(Clone, Debug, Default)]
pub struct Standby {
    is_armed: Arc<AtomicBool>,
}

impl Standby {
    /// Wraps the future of a task that runs the user's code. That usually costs one load for each poll.
    #[inline]
    pub fn around<F: Future>(&self, call: F) -> impl Future<Output = F::Output> + use<F> {
        WithStandby { call, standby: self.clone() }
    }

    #[cold]
    fn start(&self) {
        // On a runtime with one thread nobody could take over, and the flag stays set.
        let runtime = Handle::try_current().ok().filter(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread);
        let (false, Some(runtime)) = (self.is_armed.swap(true, Relaxed), runtime) else { return };
        let is_armed = Arc::clone(&self.is_armed);
        runtime.clone().spawn_blocking(move || {
            std::thread::sleep(DELAY);
            is_armed.store(false, Relaxed);
            // The worker that is woken for this task then waits for sockets and timers, if no other worker does.
            runtime.spawn(async {});
        });
    }
}

pin_project_lite::pin_project! {
    struct WithStandby<F> {
        #[pin]
        call: F,
        standby: Standby,
    }
}

impl<F: Future> Future for WithStandby<F> {
    type Output = F::Output;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        if !this.standby.is_armed.load(Relaxed) {
            this.standby.start();
        }
        this.call.poll(cx)
    }
}
