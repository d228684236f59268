//! Handles an attempt whose request is queued in its connection, waiting for a free stream or for room in the socket.
//!
//! Such an attempt has reached [`Stage::Sent`], but its request can be withdrawn until the first byte is written to the socket. A withdrawn
//! request counts as unsent.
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
    pool::QueuedHandle,
};

impl Attempt<'_> {
    /// Like [`supervise`](Self::supervise), but withdraws a request that is still queued when the attempt is cancelled, for example at its
    /// deadline. The call is then known not to have run.
    pub(super) fn supervise_request<'a>(&'a self, exchange: &'a impl Exchange) -> BoxFuture<'a, Cause> {
        let supervised = move || {
            self.supervise().inspect(move |_| {
                self.withdraw(exchange);
            })
        };
        // Only calls to a user's service switch servers while their request is queued. For calls to Consul, return a future without
        // `leave_while_unsent`, which saves memory for each of their many blocking queries.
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

    /// Withdraws a queued request, and resolves, if its connection stops responding and another server can take the request at once. A
    /// request that is queued at a responsive server stays in its queue.
    async fn leave_while_unsent(&self, exchange: &impl Exchange) -> Cause {
        // The same task polls the transport just before this future, so the queued request is seen without a waker.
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
            // The request cannot move to another server at present. Try again later, because another server may become ready at any time.
            sleep(SILENCE).await;
        }
        pending().await
    }

    /// Returns true if some other server is healthy and some other server is connected.
    ///
    /// Without the second condition, a request that is queued on its connection could be taken back only to wait for a dial to a server
    /// that is down.
    fn has_ready_alternative(&self) -> bool {
        let is_connected = |protocol| self.call.router.directory.lock().has_other_ready(&self.pick, protocol);
        self.call.connection_kind().is_some_and(is_connected)
            && self.call.best_other_than(&[self.pick.id]) == Fitness::Fresh
    }

    /// Removes the request from its connection's queue if no byte of it has been sent. Returns true if it was removed.
    fn withdraw(&self, exchange: &impl Exchange) -> bool {
        let is_withdrawn = self.queued.get().is_some_and(QueuedHandle::withdraw);
        if is_withdrawn {
            *self.stage.lock() = Stage::Starting;
            exchange.withdrawn();
        }
        is_withdrawn
    }
}
