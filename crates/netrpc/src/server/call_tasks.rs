//! Runs each call of a built server in a task of its own. Its connection keeps it as a parked call.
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
    waiting::{Charge, WaitingBytes},
};
use crate::{Answer, Call, Fault, HandlerFuture, Park, Parked, ReplyTo, client::CallError};

/// Stands in for an empty error text, which a client would take for success.
const NO_TEXT: &str = "rpc: the handler failed without an error text";

/// The low-level service of a server from [`Server::builder`](super::Server::builder). It starts a task for each call.
#[derive(Clone)]
pub struct CallTasks {
    run: Arc<RunCall>,
    pub(super) waiting: WaitingBytes,
    /// The values that each request of the connection gets.
    pub(super) extensions: Extensions,
}

/// Passes a request to the layers once they are ready. The charge lasts until then.
type RunCall = dyn Fn(Request, Charge) -> BoxFuture<'static, Result<Bytes, BoxError>> + Send + Sync;

impl CallTasks {
    pub(super) fn new<S>(service: S, waiting_bytes_max: usize) -> Self
    where
        S: Service<Request, Response = Bytes, Error: Into<BoxError>, Future: Send> + Send + 'static,
    {
        // The fair lock is the queue of the calls that wait for the service.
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
            // Only a parked call's response repeats a name that has no row.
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

/// A call that has not reached the layers. No text marks it, because a handler may forward the refusal of another server.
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

/// Cancels the task when the caller has gone.
struct RunningCall(JoinHandle<()>);

impl Parked for RunningCall {
    fn done(self: Box<Self>, _ok: bool) {}
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Another server's error is forwarded byte for byte, because clients match on its text.
fn fault_of(error: BoxError) -> Fault {
    let fault = match (error.downcast_ref::<Fault>(), error.downcast_ref()) {
        (Some(fault), _) => fault.clone(),
        (_, Some(CallError::Answered(text))) => Fault::answer(text.clone()),
        _ => Fault::answer(error.to_string()),
    };
    if fault.text.is_empty() { Fault { text: NO_TEXT.into(), ..fault } } else { fault }
}
