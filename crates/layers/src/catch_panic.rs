//! Catches the panic of a handler, so that it fails only that handler's call.
use std::{
    any::Any,
    future::Future,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    task::{Context, Poll},
};

use proconsul_types::{Call, MethodRow, Rejected, internal::panic_message};
use tower_layer::Layer;
use tower_service::Service;

/// Answers a call whose handler panics with [`Rejected::Panicked`], and logs the panic's message. It also catches a panic while a cancelled
/// handler is dropped.
#[derive(Clone, Copy, Debug, Default)]
pub struct CatchPanicLayer;

impl<S> Layer<S> for CatchPanicLayer {
    type Service = CatchPanic<S>;

    fn layer(&self, inner: S) -> CatchPanic<S> {
        CatchPanic { inner }
    }
}

/// See [`CatchPanicLayer`].
#[derive(Clone, Debug)]
pub struct CatchPanic<S> {
    inner: S,
}

impl<S, R> Service<R> for CatchPanic<S>
where
    R: Call,
    S: Service<R>,
    S::Error: From<Rejected>,
    S::Future: Unpin,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = CatchPanicFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    #[inline]
    fn call(&mut self, request: R) -> Self::Future {
        let method = request.info().method;
        // `AssertUnwindSafe` holds because this call never uses a handler again after its panic. The state that it
        // shares with other calls stays valid: locks that do not poison, and immutable snapshots.
        let state = match catch_unwind(AssertUnwindSafe(|| self.inner.call(request))) {
            Ok(future) => State::Running(future),
            Err(panic) => {
                report(method, panic);
                State::Panicked
            }
        };
        CatchPanicFuture { method, state }
    }
}

enum State<F> {
    Running(F),
    Panicked,
}

/// The future of [`CatchPanic`].
pub struct CatchPanicFuture<F> {
    method: &'static MethodRow,
    state: State<F>,
}

impl<F, T, E> Future for CatchPanicFuture<F>
where
    F: Future<Output = Result<T, E>> + Unpin,
    E: From<Rejected>,
{
    type Output = Result<T, E>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        let State::Running(future) = &mut this.state else {
            return Poll::Ready(Err(Rejected::Panicked.into()));
        };
        catch_unwind(AssertUnwindSafe(|| Pin::new(future).poll(cx))).unwrap_or_else(|panic| {
            report(this.method, panic);
            this.drop_handler();
            Poll::Ready(Err(Rejected::Panicked.into()))
        })
    }
}

impl<F> CatchPanicFuture<F> {
    #[inline]
    fn drop_handler(&mut self) {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| self.state = State::Panicked)) {
            report(self.method, panic);
        }
    }
}

impl<F> Drop for CatchPanicFuture<F> {
    #[inline]
    fn drop(&mut self) {
        self.drop_handler();
    }
}

fn report(method: &'static MethodRow, panic: Box<dyn Any + Send>) {
    tracing::error!(method = method.name, panic = panic_message(&*panic).unwrap_or("no text"), "a handler panicked");
    // The payload's destructor is the handler's code, and may panic too. The payload of that panic is leaked, as it could do the same.
    if let Err(second) = catch_unwind(AssertUnwindSafe(|| drop(panic))) {
        std::mem::forget(second);
    }
}
