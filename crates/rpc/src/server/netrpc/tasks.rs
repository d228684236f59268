//! Runs the net/rpc calls that are not inline outside their connection's task, and tracks them so that a shutdown can wait for them.
use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    thread,
};

use futures_util::FutureExt;
use pin_project_lite::pin_project;
use proconsul_budget::standby::{HeldTurn, PollFlag, spawn_call};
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

    /// Waits until every connection that has spawned a call's task has closed, and all those tasks have dropped their handlers.
    pub(super) async fn ended(&self) {
        self.running.closed().await;
    }
}

/// Spawns the tasks for one connection's calls. The tasks share an `Arc` that belongs to this connection alone, so that connections do not
/// contend on a reference count.
#[derive(Clone)]
pub(super) struct ConnectionTasks(Arc<Shared>);

struct Shared {
    polled: PollFlag,
    _running: watch::Receiver<()>,
}

pin_project! {
    /// Wraps the future of a spawned call. Each poll enters the call's span, and tells the watchdog thread, which looks for blocked worker
    /// threads, that a handler is running.
    struct Running<F> {
        #[pin]
        call: F,
        span: Span,
        // This field must come after `call`, so that it is dropped later and a shutdown waits for the handler's destructors.
        shared: Arc<Shared>,
    }
}

impl<F: Future> Future for Running<F> {
    type Output = F::Output;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        this.shared.polled.raise();
        let _entered = this.span.enter();
        this.call.poll(cx)
    }
}

pin_project! {
    /// The task of a unary call. It ends early if the receiver of its response is dropped.
    ///
    /// The task sends the response to the connection through a channel. If the connection's task has offered that (see [`HeldTurn`]), this
    /// task then polls the connection instead of waking it, and so writes the response itself. None of the user's code runs between the
    /// send and that poll.
    struct Responding<F> {
        #[pin]
        running: Option<Running<F>>,
        responds: Option<oneshot::Sender<thread::Result<Result<Answer, Fault>>>>,
    }
}

impl<F: Future<Output = Result<Answer, Fault>>> Future for Responding<F> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let mut this = self.project();
        let (Some(running), Some(responds)) = (this.running.as_mut().as_pin_mut(), this.responds.as_mut()) else {
            return Poll::Ready(());
        };
        // `poll_closed` does not suffice, because it returns `Pending` if the handler has used up the task's cooperative budget.
        if responds.is_closed() {
            return Poll::Ready(());
        }
        let response = match catch_unwind(AssertUnwindSafe(|| running.poll(cx))) {
            Ok(Poll::Pending) => return responds.poll_closed(cx),
            Ok(Poll::Ready(response)) => Ok(response),
            Err(panic) => Err(panic),
        };
        this.running.set(None);
        let mut turn = HeldTurn::default();
        turn.hold(|| drop(this.responds.take().map(|responds| responds.send(response))));
        turn.take();
        Poll::Ready(())
    }
}

impl ConnectionTasks {
    fn running<F>(&self, call: F) -> Running<F> {
        Running { call, span: Span::current(), shared: Arc::clone(&self.0) }
    }

    /// Spawns the task of a streaming call, in the current span. The future is boxed first, because it is large and tokio would otherwise
    /// copy it several times.
    pub(super) fn spawn<T: Send + 'static>(&self, call: impl Future<Output = T> + Send + 'static) -> OwnedTask<T> {
        OwnedTask(tokio::spawn(self.running(Box::pin(call))))
    }

    /// Spawns a unary call, in the current span. It shares its task with other calls of the connection if it finishes without waiting.
    pub(super) fn spawn_responding(
        &self,
        call: impl Future<Output = Result<Answer, Fault>> + Send + 'static,
    ) -> RespondingTask {
        let (responds, response) = oneshot::channel();
        spawn_call(Responding { running: Some(self.running(call)), responds: Some(responds) });
        RespondingTask(response)
    }
}

/// A future for the response of a spawned call. If the call has panicked, polling this future resumes the panic. Dropping it cancels the
/// call.
pub(in crate::server) struct RespondingTask(oneshot::Receiver<thread::Result<Result<Answer, Fault>>>);

impl Future for RespondingTask {
    type Output = Result<Answer, Fault>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Poll::Ready(match ready!(self.0.poll_unpin(cx)) {
            Ok(response) => response.unwrap_or_else(|panic| resume_unwind(panic)),
            // The call's runtime has shut down.
            Err(_) => Err(error_texts::aborted(ServerStops)),
        })
    }
}
