//! Builds a server from handlers by name, and tower layers.
use std::{
    collections::HashMap,
    fmt,
    future::ready,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proconsul_types::RpcMethod;
use serde::{Serialize, de::DeserializeOwned};
use tower_layer::{Identity, Layer, Stack};
use tower_service::Service;

use super::{CallTasks, Limits, Request, Server, WAITING_BYTES_MAX};
use crate::{Fault, Registry, Unknown, encoded};

/// The error of a handler or a layer. The caller gets its text. `?` converts any error to it, and `.into()` a string.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A function from a request to its encoded reply.
type RawHandler = dyn Fn(Request) -> BoxFuture<'static, Result<Bytes, BoxError>> + Send + Sync;

/// An async function or closure from a [`Request`] and its decoded argument `A` to a `Result<R, BoxError>`.
///
/// It is cloned for each call, as axum's handlers are. So an `async move` closure can use what it has captured, and
/// state that is large or shared belongs in an `Arc`.
// Both function traits are required so that the compiler infers the closure's parameter types for `async |…|` as well as for `|…| async`.
pub trait MethodHandler<A, R>:
    AsyncFnOnce(Request, A) -> Result<R, BoxError>
    + FnOnce(Request, A) -> <Self as MethodHandler<A, R>>::Future
    + Clone
    + Send
    + Sync
    + 'static
{
    /// The future of one call.
    type Future: Future<Output = Result<R, BoxError>> + Send + 'static;
}

impl<A, R, F, Fut> MethodHandler<A, R> for F
where
    F: AsyncFnOnce(Request, A) -> Result<R, BoxError>,
    F: FnOnce(Request, A) -> Fut + Clone + Send + Sync + 'static,
    Fut: Future<Output = Result<R, BoxError>> + Send + 'static,
{
    type Future = Fut;
}

/// Collects the handlers and layers of a [`Server`].
#[derive(Debug)]
#[must_use]
pub struct ServerBuilder<L = Identity> {
    routes: Routes,
    layers: L,
    limits: Limits,
    waiting_bytes_max: usize,
}

impl Server {
    /// Returns a builder for a server that has no methods yet.
    ///
    /// Each call runs in a separate task, which is aborted if the caller cancels the call or its session closes. A panic fails only the
    /// call in which it occurs.
    ///
    /// ```
    /// let server = proconsul_netrpc::Server::builder()
    ///     .method("Text.Parse", async |_, text: String| Ok(text.parse::<u32>()?))
    ///     .method("Text.Whoami", async |request, (): ()| Ok(request.peer().to_string()))
    ///     .layer(tower::limit::ConcurrencyLimitLayer::new(64))
    ///     .build();
    /// ```
    pub fn builder() -> ServerBuilder {
        ServerBuilder {
            routes: Routes::default(),
            layers: Identity::new(),
            limits: Limits::default(),
            waiting_bytes_max: WAITING_BYTES_MAX,
        }
    }
}

impl<L> ServerBuilder<L> {
    /// Sets the handler of the method `name`, such as `Arith.Add`. It replaces an earlier handler of that name.
    pub fn method<A, R>(mut self, name: impl Into<String>, handler: impl MethodHandler<A, R>) -> Self
    where
        A: DeserializeOwned,
        R: Serialize,
    {
        let raw = raw_handler(move |request: Request| {
            let reply = request.decode().map(|argument| handler(request, argument));
            async move { Ok(encoded(&reply?.await?)?) }
        });
        self.routes.by_name.insert(name.into(), raw);
        self
    }

    /// Sets the handler of the method that the marker type `M` describes. The compiler checks the types of the handler's argument and
    /// reply.
    ///
    /// ```
    /// use proconsul_netrpc::{RpcMethod, Server};
    ///
    /// struct Length;
    ///
    /// impl RpcMethod for Length {
    ///     type Request = String;
    ///     type Reply = usize;
    ///     const NAME: &str = "Text.Length";
    /// }
    ///
    /// let server = Server::builder().typed::<Length>(async |_, text| Ok(text.len())).build();
    /// ```
    pub fn typed<M>(self, handler: impl MethodHandler<M::Request, M::Reply>) -> Self
    where
        M: RpcMethod<Request: DeserializeOwned, Reply: Serialize>,
    {
        self.method(M::NAME, handler)
    }

    /// Sets the handler of all other methods, in place of Go's error `rpc: can't find method`. Its reply must be one
    /// msgpack value, from [`encoded`] or from [another server](crate::MultiplexedClient::forward).
    ///
    /// ```
    /// use proconsul_netrpc::{Server, encoded};
    ///
    /// let server = Server::builder().fallback(async |request| Ok(encoded(request.method())?)).build();
    /// ```
    pub fn fallback<F>(mut self, handler: impl FnOnce(Request) -> F + Clone + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Bytes, BoxError>> + Send + 'static,
    {
        self.routes.fallback = Some(raw_handler(handler));
        self
    }

    /// Puts a tower layer in front of all handlers. The first layer that is added sees a call first.
    ///
    /// A layer wraps a `Service<Request, Response = Bytes>`. All connections share one such service, so limits apply to
    /// the whole server, and the service need not be `Clone`. While it is not ready, calls wait in order of arrival.
    pub fn layer<T>(self, layer: T) -> ServerBuilder<Stack<T, L>> {
        let Self { routes, layers, limits, waiting_bytes_max } = self;
        ServerBuilder { routes, layers: Stack::new(layer, layers), limits, waiting_bytes_max }
    }

    /// Sets the timeouts and the yamux settings of each connection.
    pub fn limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    /// Limits the bytes of the requests that wait for the layers, as behind a concurrency limit. The default is 128 MiB.
    ///
    /// Above the limit, a new call fails with `rpc: server is overloaded`, unless the waiting calls of its connection, including the new
    /// call, total at most 64 KiB. The response says that the call has not run, so `proconsul-router` retries it on another server.
    ///
    /// ```
    /// let builder = proconsul_netrpc::Server::builder().waiting_bytes_max(16 << 20);
    /// ```
    pub fn waiting_bytes_max(self, waiting_bytes_max: usize) -> Self {
        Self { waiting_bytes_max, ..self }
    }

    /// Creates the server. Pass it connections with [`Server::serve`].
    pub fn build(self) -> Server
    where
        L: Layer<Handlers>,
        L::Service: Service<Request, Response = Bytes, Error: Into<BoxError>, Future: Send> + Send + 'static,
    {
        let service = CallTasks::new(self.layers.layer(Handlers(Arc::new(self.routes))), self.waiting_bytes_max);
        Server::new(service, Arc::new(Registry::for_any_name()), self.limits).always_ready()
    }
}

/// The innermost service of a built server, which passes each request to the handler of its method.
#[derive(Clone, Debug)]
pub struct Handlers(Arc<Routes>);

impl Service<Request> for Handlers {
    type Response = Bytes;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Bytes, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request) -> Self::Future {
        let (Routes { by_name, fallback }, name) = (&*self.0, request.method());
        if let Some(handler) = by_name.get(name).or(fallback.as_ref()) {
            return handler(request);
        }
        let unknown = match service_of(name) {
            None => Unknown::IllFormed,
            service if by_name.keys().any(|known| service_of(known) == service) => Unknown::Method,
            Some(_) => Unknown::Service,
        };
        Box::pin(ready(Err(Fault::answer(unknown.text(name.as_bytes())).into())))
    }
}

fn service_of(method: &str) -> Option<&str> {
    method.rsplit_once('.').map(|(service, _)| service)
}

#[derive(Default)]
struct Routes {
    by_name: HashMap<String, Box<RawHandler>>,
    fallback: Option<Box<RawHandler>>,
}

impl fmt::Debug for Routes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.by_name.keys()).finish()
    }
}

/// Boxes a handler so that it is called only when the returned future is polled. `Service::call` runs under a lock that all calls share, so
/// the handler's code must not run there.
fn raw_handler<F>(handler: impl FnOnce(Request) -> F + Clone + Send + Sync + 'static) -> Box<RawHandler>
where
    F: Future<Output = Result<Bytes, BoxError>> + Send,
{
    Box::new(move |request| {
        let handler = handler.clone();
        Box::pin(async move { handler(request).await })
    })
}
