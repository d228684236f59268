//! Cancels a call when its deadline passes, because its caller has stopped waiting.
use std::{
    future::Future,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::Duration,
};

use proconsul_budget::SharedAlarm;
use proconsul_types::{Call, MethodRow, Rejected};
use tokio::{
    task::coop::unconstrained,
    time::{Instant, Sleep, sleep_until},
};
use tower_layer::Layer;
use tower_service::Service;

/// The maximum time for which a waiting call relies on a timer that it shares with other calls, before it gets a tokio
/// timer of its own.
const ALARM_WAIT_MAX: Duration = Duration::from_secs(1);

/// Fails a call with [`Rejected::Late`] when its deadline passes, and does not start a call that is already late.
///
/// A call without a deadline costs nothing here. A call that keeps waiting after its handler has returned, such as a
/// blocking query, enforces its deadline itself.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DeadlineLayer;

impl<S> Layer<S> for DeadlineLayer {
    type Service = Deadline<S>;

    fn layer(&self, inner: S) -> Deadline<S> {
        Deadline { inner }
    }
}

/// The service that `DeadlineLayer` makes.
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
        let Some(deadline) = deadline else {
            return DeadlineFuture { method, state: State::Unlimited(self.inner.call(request)) };
        };
        // Read the clock instead of using `info.received`, because the request may have waited since then.
        let now = Instant::now();
        if deadline <= now {
            return DeadlineFuture { method, state: State::Late };
        }
        DeadlineFuture { method, state: State::Limited(self.inner.call(request), deadline, Timer::Unset(now)) }
    }
}

enum State<F> {
    Unlimited(F),
    Limited(F, Instant, Timer),
    Late,
}

/// The timer of a call's deadline, which is set up lazily. A call that completes at its first poll needs none. A call
/// that waits first uses an alarm that many calls share, and gets a tokio timer only if it outlasts that alarm.
enum Timer {
    /// No timer has been set up yet. The value is the time at which the call began.
    Unset(Instant),
    Shared(SharedAlarm),
    Own(Pin<Box<Sleep>>),
}

impl Timer {
    fn poll(&mut self, deadline: Instant, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            *self = match self {
                Self::Unset(began) => {
                    Self::Shared(SharedAlarm::new(began.into_std(), ALARM_WAIT_MAX, Some(deadline.into())))
                }
                Self::Shared(alarm) => {
                    ready!(Pin::new(alarm).poll(cx));
                    Self::Own(Box::pin(sleep_until(deadline)))
                }
                // `unconstrained` bypasses tokio's cooperative budget. A handler that exhausts the budget in every poll
                // would otherwise keep this timer from ever firing.
                Self::Own(sleep) => return pin!(unconstrained(sleep)).poll(cx),
            };
        }
    }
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
            State::Limited(future, deadline, timer) => {
                if let Poll::Ready(result) = Pin::new(future).poll(cx) {
                    return Poll::Ready(result);
                }
                ready!(timer.poll(*deadline, cx));
                this.state = State::Late; // drops the handler's future: the call is cancelled
            }
            State::Late => {}
        }
        Poll::Ready(Err(Rejected::Late { method: this.method }.into()))
    }
}
