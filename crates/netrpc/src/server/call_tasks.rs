//! Runs each call of a server from `Server::builder` in a separate tokio task. The connection keeps only a record of the pending call until
//! that task delivers the response.
use std::{
    fmt,
    future::poll_fn,
    panic::AssertUnwindSafe,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use proconsul_msgpack::GoStr;
use proconsul_types::Rejected;
use tokio::{sync::Mutex, task::JoinHandle};
use tower_service::Service;
use tracing::Instrument;

use super::{
    BoxError, Request,
    connection::Delivery,
    extensions::Extensions,
    waiting::{WaitingBytes, WaitingCharge},
};
use crate::{Answer, Call, Fault, HandlerFuture, Park, Parked, ReplyTo, client::CallError};

/// Stands in for an empty error text, which a client would take for success.
const NO_TEXT: &str = "rpc: the handler failed without an error text";

/// The tower service to which the connections of a server from [`Server::builder`](super::Server::builder) pass their calls. It spawns a
/// task that runs the user's layers and handler for each call.
#[derive(Clone)]
pub struct CallTasks {
    run: Arc<RunCall>,
    pub(super) waiting: WaitingBytes,
    /// The extensions that are attached to every request of this connection.
    pub(super) extensions: Extensions,
}

/// A function that waits until the user's tower service is ready, and then calls it with the request.
///
/// The `WaitingCharge` is a guard that counts the request's size towards the memory limit for queued requests. It is dropped once the service has
/// accepted the request.
type RunCall = dyn Fn(Request, WaitingCharge) -> BoxFuture<'static, Result<Bytes, BoxError>> + Send + Sync;

impl CallTasks {
    pub(super) fn new<S>(service: S, waiting_bytes_max: usize) -> Self
    where
        S: Service<Request, Response = Bytes, Error: Into<BoxError>, Future: Send> + Send + 'static,
    {
        // tokio's mutex is fair, so it also serves as the FIFO queue of the calls that wait for the service to become ready.
        let service = Arc::new(Mutex::new(service));
        let run: Arc<RunCall> = Arc::new(move |request, charge| {
            let service = Arc::clone(&service);
            Box::pin(async move {
                let mut service = service.lock().await;
                poll_fn(|cx| service.poll_ready(cx).map_err(Into::<BoxError>::into)).await?;
                let reply = service.call(request);
                drop((service, charge));
                reply.await.map_err(Into::into)
            })
        });
        Self { run, waiting: WaitingBytes::new(waiting_bytes_max), extensions: Extensions::default() }
    }
}

impl Service<Call<'_>> for CallTasks {
    type Response = Answer;
    type Error = Fault;
    type Future = HandlerFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Fault>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, call: Call<'_>) -> HandlerFuture {
        let name = call.name();
        let request = Request::of(call, name.as_bytes(), self.extensions.clone());
        let span = tracing::debug_span!("handler", method = request.method(), peer = %request.peer());
        let parked: Box<dyn Park> = match self.waiting.charge(name.len() + request.body().len()) {
            Ok(charge) => Box::new(NewCall { name, span, reply: (self.run)(request, charge) }),
            // Even a rejection takes the path for delayed responses (`Answer::Later`). The response header has to repeat the method's name,
            // which this server knows only from the request, and only that path can carry a name.
            Err(fault) => Box::new(RefusedCall { name, fault }),
        };
        HandlerFuture::ready(Ok(Answer::Later(parked)))
    }
}

impl fmt::Debug for CallTasks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallTasks").finish_non_exhaustive()
    }
}

struct NewCall {
    name: GoStr,
    span: tracing::Span,
    reply: BoxFuture<'static, Result<Bytes, BoxError>>,
}

impl Park for NewCall {
    fn park(self: Box<Self>, to: ReplyTo) -> Box<dyn Parked> {
        let Self { name, span, mut reply } = *self;
        let trace = proconsul_trace::Context::current();
        let reply = poll_fn(move |cx| {
            let _entered = trace.clone().map(proconsul_trace::Context::enter);
            reply.poll_unpin(cx).map_err(fault_of)
        });
        let call = async move {
            let result = AssertUnwindSafe(reply).catch_unwind().await.unwrap_or_else(|_panic| {
                tracing::error!(method = ?name, "a handler panicked");
                Err(Rejected::Panicked.into())
            });
            to.deliver(Delivery::Named(Box::new((name, result))));
        };
        Box::new(RunningCall(tokio::spawn(call.instrument(span))))
    }
}

/// A call that was rejected before it reached the layers.
///
/// Its response is marked with the header flag `NotRun`. The error text could not serve as that mark, because a handler that has run may
/// forward the same text from another server.
struct RefusedCall {
    name: GoStr,
    fault: Fault,
}

impl Park for RefusedCall {
    fn park(self: Box<Self>, to: ReplyTo) -> Box<dyn Parked> {
        let refusal = Delivery::Refusal(Box::new((self.name, self.fault)));
        Box::new(RunningCall(tokio::spawn(async move { to.deliver(refusal) })))
    }
}

/// Aborts the call's task when it is dropped, which happens when the caller cancels the call or disconnects.
struct RunningCall(JoinHandle<()>);

impl Parked for RunningCall {
    fn done(self: Box<Self>, _ok: bool) {}
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Converts a handler's error to an error response. An error from another server is forwarded byte for byte, because clients recognize
/// errors by their text.
fn fault_of(error: BoxError) -> Fault {
    let fault = match (error.downcast_ref::<Fault>(), error.downcast_ref()) {
        (Some(fault), _) => fault.clone(),
        (_, Some(CallError::Answered(text))) => Fault::answer(text.clone()),
        _ => Fault::answer(error.to_string()),
    };
    if fault.text.is_empty() { Fault { text: NO_TEXT.into(), ..fault } } else { fault }
}
