//! The user's tower layers, on a server or a client. One stack of them sees the calls of both RPC systems.
#[cfg(feature = "grpc")]
mod grpc_response; // the status and the metadata of a response

use std::{
    fmt,
    future::poll_fn,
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
use tower_layer::Layer;
use tower_service::Service;

use crate::{BoxError, watched::Subscription};

pub(crate) type Calling = BoxFuture<'static, Result<Response, BoxError>>;

/// The response type of a server's and a client's layers.
///
/// A net/rpc response is opaque. A gRPC response reaches the layers as soon as it has its headers, and may carry an error status.
pub struct Response(pub(crate) Reply);

pub(crate) enum Reply {
    NetRpc(Bytes),
    Watched(Subscription),
    /// The lock only keeps a [`Response`] `Sync`.
    Items(parking_lot::Mutex<Box<crate::method::Items>>),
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
}

impl<R, S> Erased<R> for S
where
    S: Service<R, Response = Response, Error = BoxError, Future = Calling> + Clone + Send + Sync + 'static,
{
    fn clone_boxed(&self) -> Box<dyn Erased<R>> {
        Box::new(self.clone())
    }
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
    /// Waits until the layers are ready, and makes one call. `passes` is the counter that `request` carries.
    pub(crate) async fn run(mut self, request: R, passes: Passes) -> Result<Response, Stopped> {
        let result = match poll_fn(|cx| passes.note_wait(self.poll_ready(cx))).await {
            Ok(()) => {
                let mut calling = self.call(request);
                poll_fn(|cx| passes.note_wait(calling.as_mut().poll(cx))).await
            }
            Err(error) => Err(error),
        };
        result.map_err(|error| Stopped { error, passes: passes.close() })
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
}

impl Passes {
    const CLOSED: usize = usize::MAX;

    /// Counts a pass.
    ///
    /// # Errors
    /// The caller has its error already. A layer with a queue may still deliver the call, which then must not run.
    pub(crate) fn count(&self) -> Result<(), BoxError> {
        let counted = self.0.passes.fetch_update(SeqCst, SeqCst, |count| (count != Self::CLOSED).then(|| count + 1));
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

    /// Notes whether the layers wait. Only the task that polls them reads this.
    fn note_wait<T>(&self, polled: Poll<T>) -> Poll<T> {
        if polled.is_pending() {
            self.0.has_waited.store(true, Relaxed);
        }
        polled
    }

    pub(crate) fn has_waited(&self) -> bool {
        self.0.has_waited.load(Relaxed)
    }
}

/// The layers of a builder, the outermost first.
pub(crate) struct Layers<R>(Vec<Wrap<R>>);

type Wrap<R> = Box<dyn FnOnce(Next<R>) -> Next<R> + Send>;

impl<R: 'static> Layers<R> {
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
