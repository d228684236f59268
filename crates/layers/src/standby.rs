//! Keeps connections from stalling while a handler computes or blocks on a tokio worker thread.
//!
//! A watchdog thread, implemented in `proconsul_budget::standby`, wakes an idle worker to poll the sockets in the meantime.
use std::{
    pin::Pin,
    task::{Context, Poll},
};

use proconsul_budget::standby::{self, PollFlag};
use proconsul_types::internal::metric;

/// Wakes an idle worker thread soon after a server's handler was polled, in case that handler blocks its thread. Clones
/// share their state.
#[derive(Clone, Debug, Default)]
pub struct Standby(PollFlag);

impl Standby {
    /// Starts the process's watchdog thread. When a handler blocks a tokio worker, that thread gets another worker to serve the
    /// connections.
    ///
    /// It does nothing if that thread runs already, or if the current runtime has only one worker.
    pub fn start_thread() {
        if let Err(error) = standby::start(report_takeover) {
            tracing::warn!(
                %error,
                "the standby thread cannot start, so a handler that blocks may hold up connections: raise the limit on threads"
            );
        }
    }

    /// Wraps the future of a task that runs the user's code. If a poll of it blocks, a watchdog thread wakes an idle tokio worker, so that
    /// sockets are still polled.
    ///
    /// That usually costs one atomic load for each poll.
    #[inline]
    pub fn around<F: Future>(&self, call: F) -> impl Future<Output = F::Output> + use<F> {
        WithStandby { call, polled: self.0.clone() }
    }
}

fn report_takeover() {
    metrics::counter!(metric::RPC_STANDBY_TAKEOVERS.name).increment(1);
    tracing::debug!("a connection has moved to another task, because its worker thread is busy");
}

pin_project_lite::pin_project! {
    struct WithStandby<F> {
        #[pin]
        call: F,
        polled: PollFlag,
    }
}

impl<F: Future> Future for WithStandby<F> {
    type Output = F::Output;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        this.polled.raise();
        this.call.poll(cx)
    }
}
