//! The user's tower layers, on a server or a client. A single stack of layers handles both net/rpc and gRPC calls.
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

use crate::{BoxError, method::HandlerFailure, watched::Subscription};

pub(crate) type Calling = BoxFuture<'static, Result<Response, BoxError>>;

/// The response type of a server's and a client's layers.
///
/// A net/rpc response is opaque. A gRPC response reaches the layers as soon as it has its headers, and may carry an error status.
pub struct Response(pub(crate) Reply);

pub(crate) enum Reply {
    NetRpc(Bytes),
    Watched(Subscription),
    /// The mutex is there only to make [`Response`] `Sync`.
    Items(Mutex<Box<crate::method::Items>>),
    #[cfg(feature = "grpc")]
    Grpc(Box<http::Response<tonic::body::Body>>),
}

/// The error message for a layer that returns a [`Response`] of the wrong kind, such as a gRPC response to a net/rpc call.
pub(crate) const FOREIGN_RESPONSE: &str = "a layer has returned the response of another kind of call";

/// The inner service that a layer wraps. It runs the remaining layers, and then calls the handler (on a server) or sends the call (on a
/// client).
pub struct Next<R>(Box<dyn Erased<R>>);

trait Erased<R>: Service<R, Response = Response, Error = BoxError, Future = Calling> + Send + Sync {
    fn clone_boxed(&self) -> Box<dyn Erased<R>>;

    /// Clones the service, waits until the clone is ready, and calls it. The clone and its future share one allocation.
    fn oneshot(&self, request: R) -> Calling;
}

/// Adapts a service to the types that [`Next`] uses, by boxing its error and its future.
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

/// The innermost service, which all layers wrap. It calls a function, and is always ready.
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

/// The error that the user's tower layers have returned for a call, with the number of times that they let the call through.
pub(crate) struct Stopped {
    pub(crate) error: BoxError,
    /// How many times the call has reached the innermost service. It is 0 if a layer rejected the call, and can exceed 1 if a layer retried
    /// it.
    pub(crate) passes: usize,
}

impl<R> Next<R> {
    /// Waits until the tower layers are ready, and sends `request` through them.
    ///
    /// `request` carries a shared counter of how often it gets through all layers. `passes` must be a clone of that counter, so that an
    /// error can say whether the call got through.
    pub(crate) fn run(&self, request: R, passes: Passes) -> Passing {
        Passing { calling: self.0.oneshot(request), passes }
    }
}

/// The future of a call that is passing through the layers.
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
            // `Relaxed` is enough, because only the task that polls the layers reads this flag.
            self.passes.0.has_waited.store(true, Relaxed);
        }
        polled.map_err(|error| Stopped { error, passes: self.passes.close() })
    }
}

/// Counts the *passes* of a call, which are the times that it has gone through all layers and reached the innermost service.
///
/// The count distinguishes a layer's rejection, where it is zero, from an error after which the handler may have run.
#[derive(Clone, Default)]
pub(crate) struct Passes(Arc<PassState>);

#[derive(Default)]
struct PassState {
    passes: AtomicUsize,
    is_read: AtomicBool,
    has_waited: AtomicBool,
    /// The complete failure of a net/rpc handler, stored while the user's tower layers see only its text.
    ///
    /// If they return that same error, the caller gets this failure. Any other error is attributed to a layer.
    failure: Mutex<Option<Box<HandlerFailure>>>,
}

impl Passes {
    const CLOSED: usize = usize::MAX;

    /// Records that the call has got through all tower layers, and is about to be handled or sent.
    ///
    /// # Errors
    /// Fails if `close` was called, which means that the caller has already been given an error. A layer with a queue may still deliver the
    /// call afterwards, and the call must not run then.
    pub(crate) fn count(&self) -> Result<(), BoxError> {
        let counted = self.0.passes.try_update(SeqCst, SeqCst, |count| (count != Self::CLOSED).then(|| count + 1));
        counted.map(drop).map_err(|_| "the call has ended already".into())
    }

    /// Returns how many times the call has got through all tower layers so far.
    #[cfg(feature = "grpc")]
    pub(crate) fn so_far(&self) -> usize {
        self.0.passes.load(SeqCst)
    }

    /// Returns how many times the call has got through all tower layers, and prevents it from getting through again: `Passes::count` fails
    /// from here on.
    pub(crate) fn close(&self) -> usize {
        self.0.passes.swap(Self::CLOSED, SeqCst)
    }

    /// Records that a layer has read the call's argument, and so could have forwarded the call to another server.
    pub(crate) fn note_read(&self) {
        self.0.is_read.store(true, SeqCst);
    }

    pub(crate) fn is_read(&self) -> bool {
        self.0.is_read.load(SeqCst)
    }

    /// Stores the failure of a net/rpc handler, and returns only its text part (a `Fault`) as the error for the user's tower layers.
    ///
    /// The failure may also hold an encoded error value. `failure_behind` retrieves both after the layers have returned.
    #[cold]
    pub(crate) fn fail(&self, failure: impl Into<HandlerFailure>) -> BoxError {
        self.0.failure.lock().insert(Box::new(failure.into())).fault.clone().into()
    }

    /// Takes the handler's failure that `fail` has stored, if the user's tower layers have returned its `error` unchanged. Returns `None`
    /// if they have replaced the error, or if the handler has not failed.
    pub(crate) fn failure_behind(&self, error: &BoxError) -> Option<HandlerFailure> {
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

    /// Wraps `innermost` in the layers. Returns `None` if there are no layers, so that calls can take a faster path.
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
