//! Deadlines of calls: a call ends when its caller stops waiting.
use std::{
    future::Future,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
};

use proconsul_types::{Call, MethodRow, Rejected};
use tokio::{
    task::coop::unconstrained,
    time::{Instant, Sleep, sleep_until},
};
use tower_layer::Layer;
use tower_service::Service;

/// Ends a call that carries a deadline with [`Rejected::Late`] when it passes, and never starts one that is late already.
/// A call without a deadline costs nothing here. A parked call enforces its deadline itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeadlineLayer;

impl<S> Layer<S> for DeadlineLayer {
    type Service = Deadline<S>;

    fn layer(&self, inner: S) -> Deadline<S> {
        Deadline { inner }
    }
}

/// See [`DeadlineLayer`].
#[derive(Clone, Debug)]
pub struct Deadline<S> {
    inner: S,
}

impl<S, R> Service<R> for Deadline<S>
where
    R: Call,
    S: Service<R>,
    S::Error: From<Rejected>,
    S::Future: Unpin,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = DeadlineFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    #[inline]
    fn call(&mut self, request: R) -> Self::Future {
        let info = request.info();
        let (method, deadline) = (info.method, info.deadline.map(Instant::from));
        match deadline {
            None => DeadlineFuture { method, state: State::Unlimited(self.inner.call(request)) },
            // `received` may be a moment old; the clock decides.
            Some(deadline) if deadline <= Instant::now() => DeadlineFuture { method, state: State::Late },
            Some(deadline) => {
                DeadlineFuture { method, state: State::Limited(self.inner.call(request), deadline, None) }
            }
        }
    }
}

enum State<F> {
    Unlimited(F),
    /// Only a call that has to wait gets a timer.
    Limited(F, Instant, Option<Pin<Box<Sleep>>>),
    Late,
}

/// The future of [`Deadline`].
pub struct DeadlineFuture<F> {
    method: &'static MethodRow,
    state: State<F>,
}

impl<F, T, E> Future for DeadlineFuture<F>
where
    F: Future<Output = Result<T, E>> + Unpin,
    E: From<Rejected>,
{
    type Output = Result<T, E>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        match &mut this.state {
            State::Unlimited(future) => return Pin::new(future).poll(cx),
            State::Limited(future, deadline, sleep) => {
                if let Poll::Ready(result) = Pin::new(future).poll(cx) {
                    return Poll::Ready(result);
                }
                // The handler may have used up tokio's budget for the task, and a timer without budget never fires.
                let sleep = sleep.get_or_insert_with(|| Box::pin(sleep_until(*deadline)));
                ready!(pin!(unconstrained(sleep)).poll(cx));
                this.state = State::Late; // drops the handler's future: the call is cancelled
            }
            State::Late => {}
        }
        Poll::Ready(Err(Rejected::Late { method: this.method }.into()))
    }
}
