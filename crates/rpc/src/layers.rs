//! The user's tower layers, on a server or a client. One stack of them sees the calls of both RPC systems.
#[cfg(feature = "grpc")]
mod grpc_response; // the status and the metadata of a response

use std::{
    fmt,
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc,
        atomic::{
            AtomicBool, AtomicUsize,
            Ordering::{Relaxed, SeqCst},
        },
    },
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::{TryFutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tower_layer::Layer;
use tower_service::Service;

use crate::{BoxError, method::Failure, watched::Subscription};

pub(crate) type Calling = BoxFuture<'static, Result<Response, BoxError>>;

/// The response type of a server's and a client's layers.
///
/// A net/rpc response is opaque. A gRPC response reaches the layers as soon as it has its headers, and may carry an error status.
pub struct Response(pub(crate) Reply);

pub(crate) enum Reply {
    NetRpc(Bytes),
    Watched(Subscription),
    /// The lock only keeps a [`Response`] `Sync`.
    Items(Mutex<Box<crate::method::Items>>),
    #[cfg(feature = "grpc")]
    Grpc(Box<http::Response<tonic::body::Body>>),
}

/// The error for a layer that has responded with the [`Response`] of another kind of call.
pub(crate) const FOREIGN_RESPONSE: &str = "a layer has returned the response of another kind of call";

/// The inner service that a layer wraps. It runs the remaining layers, and then calls the handler (on a server) or sends the call (on a
/// client).
pub struct Next<R>(Box<dyn Erased<R>>);

trait Erased<R>: Service<R, Response = Response, Error = BoxError, Future = Calling> + Send + Sync {
    fn clone_boxed(&self) -> Box<dyn Erased<R>>;

    /// Makes one call on a clone, once that is ready. The clone and its future share one allocation.
    fn oneshot(&self, request: R) -> Calling;
}

/// Gives a service the error and the future of [`Next`].
#[derive(Clone)]
struct Boxed<S>(S);

impl<R, S> Service<R> for Boxed<S>
where
    S: Service<R, Response = Response, Error: Into<BoxError> + 'static, Future: Send + 'static>,
{
    type Response = Response;
    type Error = BoxError;
    type Future = Calling;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.0.poll_ready(cx).map_err(Into::into)
    }

    fn call(&mut self, request: R) -> Calling {
        Box::pin(self.0.call(request).map_err(Into::into))
    }
}

impl<R: Send + 'static, S> Erased<R> for Boxed<S>
where
    S: Service<R, Response = Response, Error: Into<BoxError> + 'static, Future: Send + 'static>,
    S: Clone + Send + Sync + 'static,
{
    fn clone_boxed(&self) -> Box<dyn Erased<R>> {
        Box::new(self.clone())
    }

    fn oneshot(&self, request: R) -> Calling {
        let mut service = self.0.clone();
        Box::pin(async move {
            poll_fn(|cx| service.poll_ready(cx).map_err(Into::into)).await?;
            service.call(request).await.map_err(Into::into)
        })
    }
}

/// The service behind all layers, which is always ready.
#[derive(Clone)]
struct Innermost<F>(F);

impl<R, F: Fn(R) -> Calling> Service<R> for Innermost<F> {
    type Response = Response;
    type Error = BoxError;
    type Future = Calling;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: R) -> Calling {
        (self.0)(request)
    }
}

impl<R, F: Fn(R) -> Calling + Clone + Send + Sync + 'static> Erased<R> for Innermost<F> {
    fn clone_boxed(&self) -> Box<dyn Erased<R>> {
        Box::new(self.clone())
    }

    fn oneshot(&self, request: R) -> Calling {
        (self.0)(request)
    }
}

impl<R> Clone for Next<R> {
    fn clone(&self) -> Self {
        Self(self.0.clone_boxed())
    }
}

impl<R> Service<R> for Next<R> {
    type Response = Response;
    type Error = BoxError;
    type Future = Calling;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: R) -> Calling {
        self.0.call(request)
    }
}

/// A call that has come out of the layers with an error.
pub(crate) struct Stopped {
    pub(crate) error: BoxError,
    /// Number of times that the layers have passed the call on.
    pub(crate) passes: usize,
}

impl<R> Next<R> {
    /// Makes one call, once the layers are ready. `passes` is the counter that `request` carries.
    pub(crate) fn run(&self, request: R, passes: Passes) -> Passing {
        Passing { calling: self.0.oneshot(request), passes }
    }
}

/// A call within the layers.
pub(crate) struct Passing {
    pub(crate) calling: Calling,
    pub(crate) passes: Passes,
}

impl Future for Passing {
    type Output = Result<Response, Stopped>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let polled = self.calling.as_mut().poll(cx);
        if polled.is_pending() {
            // Only the task that polls the layers reads this.
            self.passes.0.has_waited.store(true, Relaxed);
        }
        polled.map_err(|error| Stopped { error, passes: self.passes.close() })
    }
}

/// Counts how often a call has passed all layers. That tells a layer's refusal from an error after which the handler may have run.
#[derive(Clone, Default)]
pub(crate) struct Passes(Arc<Progress>);

#[derive(Default)]
struct Progress {
    passes: AtomicUsize,
    is_read: AtomicBool,
    has_waited: AtomicBool,
    /// The error with which a net/rpc handler has returned into the layers. Only this error passes them unchanged.
    failure: Mutex<Option<Box<Failure>>>,
}

impl Passes {
    const CLOSED: usize = usize::MAX;

    /// Counts a pass.
    ///
    /// # Errors
    /// The caller has its error already. A layer with a queue may still deliver the call, which then must not run.
    pub(crate) fn count(&self) -> Result<(), BoxError> {
        let counted = self.0.passes.try_update(SeqCst, SeqCst, |count| (count != Self::CLOSED).then(|| count + 1));
        counted.map(drop).map_err(|_| "the call has ended already".into())
    }

    /// Returns the number of passes so far.
    #[cfg(feature = "grpc")]
    pub(crate) fn so_far(&self) -> usize {
        self.0.passes.load(SeqCst)
    }

    /// Returns the number of passes, and refuses later ones.
    pub(crate) fn close(&self) -> usize {
        self.0.passes.swap(Self::CLOSED, SeqCst)
    }

    /// Notes that a layer has read the call's argument, with which it can forward the call.
    pub(crate) fn note_read(&self) {
        self.0.is_read.store(true, SeqCst);
    }

    pub(crate) fn is_read(&self) -> bool {
        self.0.is_read.load(SeqCst)
    }

    /// Keeps the failure of a net/rpc handler, and returns the error that the layers see of it: a `Fault`.
    #[cold]
    pub(crate) fn fail(&self, failure: impl Into<Failure>) -> BoxError {
        self.0.failure.lock().insert(Box::new(failure.into())).fault.clone().into()
    }

    /// Returns the handler's failure, if `error` is what the layers have seen of it.
    pub(crate) fn failure_behind(&self, error: &BoxError) -> Option<Failure> {
        self.0.failure.lock().take().filter(|own| error.downcast_ref() == Some(&own.fault)).map(|own| *own)
    }

    pub(crate) fn has_waited(&self) -> bool {
        self.0.has_waited.load(Relaxed)
    }
}

/// The layers of a builder, the outermost first.
pub(crate) struct Layers<R>(Vec<Wrap<R>>);

type Wrap<R> = Box<dyn FnOnce(Next<R>) -> Next<R> + Send>;

impl<R: Send + 'static> Layers<R> {
    pub(crate) fn push<L>(&mut self, layer: L)
    where
        L: Layer<Next<R>, Service: Clone + Send + Sync + 'static> + Send + 'static,
        L::Service: Service<R, Response = Response, Error: Into<BoxError> + 'static, Future: Send + 'static>,
    {
        self.0.push(Box::new(move |next| Next(Box::new(Boxed(layer.layer(next))))));
    }

    /// Puts the layers around `innermost`. Without a layer it returns `None`, and calls take a shorter path.
    pub(crate) fn around(self, innermost: impl Fn(R) -> Calling + Clone + Send + Sync + 'static) -> Option<Next<R>> {
        let innermost = Next(Box::new(Innermost(innermost)));
        (!self.0.is_empty()).then(|| self.0.into_iter().rev().fold(innermost, |next, wrap| wrap(next)))
    }
}

impl<R> Default for Layers<R> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<R> fmt::Debug for Next<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Next").finish_non_exhaustive()
    }
}

impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Response").finish_non_exhaustive()
    }
}
