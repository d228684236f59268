//! The tasks of a server's net/rpc calls.
use std::{
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use futures_util::{FutureExt, future::BoxFuture};
use proconsul_budget::standby::{HeldTurn, PollFlag};
use proconsul_netrpc::{Answer, Fault};
use proconsul_trace::Span;
use tokio::sync::{oneshot, watch};

use crate::{error_texts, stream::ServerStops, task::OwnedTask};

#[derive(Default)]
pub(super) struct ServerTasks {
    polled: PollFlag,
    running: watch::Sender<()>,
}

impl ServerTasks {
    pub(super) fn for_connection(&self) -> ConnectionTasks {
        ConnectionTasks(Arc::new(Shared { polled: self.polled.clone(), _running: self.running.subscribe() }))
    }

    /// Waits until all connections that have had a task have ended, and those tasks have dropped their handlers.
    pub(super) async fn ended(&self) {
        self.running.closed().await;
    }
}

/// Starts the tasks of one connection's calls. They share one reference count, which no other connection touches.
#[derive(Clone)]
pub(super) struct ConnectionTasks(Arc<Shared>);

struct Shared {
    polled: PollFlag,
    _running: watch::Receiver<()>,
}

/// A call within its task. tokio moves a task's future many times, so the call is boxed.
struct Running<T> {
    call: BoxFuture<'static, T>,
    span: Span,
    /// It is dropped after the call, so that a stop waits for the handler's destructors.
    shared: Arc<Shared>,
}

impl<T> Future for Running<T> {
    type Output = T;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let Self { call, span, shared } = self.get_mut();
        shared.polled.raise();
        let _entered = span.enter();
        call.poll_unpin(cx)
    }
}

impl ConnectionTasks {
    fn running<T>(&self, call: BoxFuture<'static, T>) -> Running<T> {
        Running { call, span: Span::current(), shared: Arc::clone(&self.0) }
    }

    /// Starts the task of a call with streams, within the current span.
    pub(super) fn spawn<T: Send + 'static>(&self, call: impl Future<Output = T> + Send + 'static) -> OwnedTask<T> {
        OwnedTask(tokio::spawn(self.running(Box::pin(call))))
    }

    /// Starts the task of a call with one response, within the current span.
    ///
    /// The task passes the response on before it ends. If the connection has [offered its turn](HeldTurn), the task then polls the
    /// connection, and so writes the response itself. None of the user's code runs between those two steps.
    pub(super) fn spawn_responding(&self, call: BoxFuture<'static, Result<Answer, Fault>>) -> RespondingTask {
        let (responds, response) = oneshot::channel();
        let (mut running, mut responds) = (Some(self.running(call)), Some(responds));
        let task = tokio::spawn(poll_fn(move |cx| {
            let Some(call) = &mut running else { return Poll::Ready(()) };
            let response = ready!(call.poll_unpin(cx));
            running = None;
            let mut turn = HeldTurn::default();
            turn.hold(|| drop(responds.take().map(|responds| responds.send(response))));
            turn.take();
            Poll::Ready(())
        }));
        RespondingTask { response, task: OwnedTask(task) }
    }
}

/// Resolves to the response of a call's task, and resumes its panic. Dropping this cancels the task.
pub(in crate::server) struct RespondingTask {
    response: oneshot::Receiver<Result<Answer, Fault>>,
    /// Cancelling does not interrupt a poll, so it does no harm to a task that is writing its response.
    task: OwnedTask<()>,
}

impl Future for RespondingTask {
    type Output = Result<Answer, Fault>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if !self.response.is_terminated()
            && let Ok(response) = ready!(self.response.poll_unpin(cx))
        {
            return Poll::Ready(response);
        }
        // The task has panicked, or its runtime has shut down.
        ready!(self.task.poll_unpin(cx));
        Poll::Ready(Err(error_texts::aborted(ServerStops)))
    }
}
