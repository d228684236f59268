//! An attempt whose request waits in its connection, for a stream or behind a full socket.
//!
//! Such an attempt has reached [`Stage::Sent`], but it can be taken back until the socket has its first byte. It then counts as unsent.
use std::{
    future::{pending, poll_fn},
    task::Poll,
};

use futures_util::{FutureExt, future::BoxFuture};
use tokio::time::sleep;

use super::{Attempt, attempt::Stage, exchange::Exchange};
use crate::{
    Cause,
    liveness::{SILENCE, Standing},
    picker::Fitness,
    policy::Dialling,
    pool::Queued,
};

impl Attempt<'_> {
    /// As [`supervise`](Self::supervise). An attempt that is ended before its first byte has left, as by its deadline, has not run.
    pub(super) fn supervise_request<'a>(&'a self, exchange: &'a impl Exchange) -> BoxFuture<'a, Cause> {
        let supervised = move || {
            self.supervise().inspect(move |_| {
                self.withdraw(exchange);
            })
        };
        // Consul's callers keep their servers, and their many blocking queries keep the smaller future.
        if self.plan().dialling != Dialling::InBackground {
            return supervised().boxed();
        }
        Box::pin(async move {
            tokio::select! {
                biased;
                cause = self.leave_while_unsent(exchange) => cause,
                cause = supervised() => cause,
            }
        })
    }

    /// Ends the attempt once its server is suspected, if its request still waits and another server can take it at once. A request that
    /// only waits for a stream or for the socket of a responsive server keeps its place.
    async fn leave_while_unsent(&self, exchange: &impl Exchange) -> Cause {
        // The transport is polled just before this future, so the request needs no waker.
        let queued = poll_fn(|_| self.queued.get().map_or(Poll::Pending, Poll::Ready)).await;
        while queued.is_unsent()
            && let Some(liveness) = self.liveness()
        {
            liveness.until(|standing| (standing != Standing::Responsive).then_some(())).await;
            if queued.is_unsent()
                && self.plan().leaves_while_unsent()
                && exchange.can_send_again()
                && self.has_ready_alternative()
                && let Err(cause) = self.leave_silent_connection()
                && self.withdraw(exchange)
            {
                return cause;
            }
            // Another server may become ready at any time.
            sleep(SILENCE).await;
        }
        pending().await
    }

    /// Returns true if another server is healthy, and one is connected. A call that left for a dial would lose its place for a server
    /// that may be down.
    fn has_ready_alternative(&self) -> bool {
        let is_connected = |protocol| self.call.router.directory.lock().has_other_ready(&self.pick, protocol);
        self.call.connection_kind().is_some_and(is_connected)
            && self.call.best_other_than(&[self.pick.id]) == Fitness::Fresh
    }

    /// Takes the request back if none of it has left, and returns true if so.
    fn withdraw(&self, exchange: &impl Exchange) -> bool {
        let is_withdrawn = self.queued.get().is_some_and(Queued::withdraw);
        if is_withdrawn {
            *self.stage.lock() = Stage::Starting;
            exchange.withdrawn();
        }
        is_withdrawn
    }
}
