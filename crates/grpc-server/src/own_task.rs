//! Runs the user's part of a call in its own task: the user's layers, the decoder, the handler and the response's body.
//!
//! The connection polls a stand-in future and a stand-in body, which forward what the task produces. It polls them
//! exactly as it polls the real future and body of a call that has no task. So deadlines, shutdown and flow control are
//! implemented once, and none of them has to wait for the user's code.
//!
//! ```text
//!  connection's task                         call's task
//!  the stand-in future  ◄── head ─────────┐  awaits the handler
//!  the stand-in body    ◄── frames ─── Outbox ◄── polls the body while the outbox has room
//!  drops the stand-in   ─── cancel ───────►  drops the handler or the body
//! ```
//!
//! Calls that start together and finish without waiting [share a task](spawn_call).
//!
//! If a connection has only one call, that call's task [polls the connection itself](HeldTurn) when it finishes. The
//! head, the message and the trailers of a unary response then go out in one write, and no other task is woken.
use std::{
    any::Any,
    collections::VecDeque,
    convert::Infallible,
    mem::{replace, take},
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
};

use bytes::Bytes;
use http::{Request, Response, response::Parts};
use http_body::{Body as _, Frame};
use parking_lot::{Mutex, MutexGuard};
use proconsul_budget::standby::{HeldTurn, spawn_call};
use proconsul_layers::internal::Standby;
use proconsul_trace::Span;
use tokio::{sync::watch, task::coop};
use tonic::{Status, body::Body, codegen::BoxFuture};

use crate::{Handler, mark::Mark};

/// A call's task stops polling the response's body while this many of the body's bytes are unsent.
const OUTBOX_BYTES: usize = 64 * 1024;
/// Each body frame counts as at least this many bytes towards [`OUTBOX_BYTES`], so that empty frames cannot be queued
/// without limit.
const FRAME_BYTES_MIN: usize = 64;

/// What the task that runs a handler needs from the server. `running` makes a graceful shutdown wait for the task.
///
/// `standby` alerts a watchdog thread, which wakes another tokio worker to serve the sockets if the handler blocks.
pub(crate) struct TaskTicket {
    /// A graceful shutdown waits until this receiver is dropped, which happens after the handler and the body are
    /// dropped.
    pub(crate) running: watch::Receiver<()>,
    pub(crate) standby: Standby,
}

type Panic = Box<dyn Any + Send>;

/// What a call's task has produced for its connection.
#[derive(Default)]
struct Outbox {
    /// The response's status and headers, and true if no body follows them.
    head: Option<(Parts, bool)>,
    /// The oldest data frame. A unary response has only one, and so never allocates the queue `later`.
    first: Option<Bytes>,
    later: VecDeque<Bytes>,
    /// The trailers or the error, which follow all data.
    last: Option<Result<Frame<Bytes>, Status>>,
    /// The size of the queued frames, plus the size of the frame that the connection is currently sending.
    bytes: usize,
    /// Set when the task that runs the handler has ended. It holds the panic, if there was one.
    end: Option<Result<(), Panic>>,
    connection: Option<Waker>,
    /// The waker of the call's task, while that task waits for room.
    task: Option<Waker>,
    is_cancelled: bool,
    /// The waker of the call's task, while that task waits for anything.
    on_cancel: Option<Waker>,
}

impl Outbox {
    fn push(&mut self, frame: Result<Frame<Bytes>, Status>) {
        self.bytes += size_of_frame(&frame);
        match frame.map(Frame::into_data) {
            Ok(Ok(data)) if self.first.is_none() => self.first = Some(data),
            Ok(Ok(data)) => self.later.push_back(data),
            Ok(Err(trailers)) => self.last = Some(Ok(trailers)),
            Err(status) => self.last = Some(Err(status)),
        }
    }

    fn pop(&mut self) -> Option<Result<Frame<Bytes>, Status>> {
        let data = replace(&mut self.first, self.later.pop_front());
        data.map(|data| Ok(Frame::data(data))).or_else(|| self.last.take())
    }
}

/// Runs a handler and the body of its response in a new task. Dropping the returned future or its body cancels the task. A task that is
/// cancelled before its first poll runs nothing.
pub(crate) fn in_own_task(
    handler: Arc<dyn Handler>,
    request: Box<Request<Body>>,
    TaskTicket { running, standby }: TaskTicket,
) -> TaskResponse {
    let outbox = Arc::<Mutex<Outbox>>::default();
    let sender = Sender { outbox: Arc::clone(&outbox), has_ended: false, _running: running };
    let task = CallTask { stage: TaskStage::New(handler, request), sender, span: Span::current() };
    spawn_call(standby.around(task));
    TaskResponse(Some(Receiver { outbox, sending_bytes: 0 }))
}

/// The future through which a connection awaits the response of a handler that runs in a separate task.
///
/// If that task panics, this future or the response's body resumes the panic, as if the handler had run in the connection's task.
pub(crate) struct TaskResponse(Option<Receiver>);

impl Future for TaskResponse {
    type Output = Response<Body>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Response<Body>> {
        let (head, is_whole) = ready!(self.0.as_ref().map_or(Poll::Pending, |receiver| receiver.poll_head(cx)));
        let body = self.0.take().filter(|_| !is_whole).map_or_else(Body::empty, Body::new);
        Poll::Ready(Response::from_parts(head, body))
    }
}

/// The future of a call's task. The runtime moves it several times, so it holds only pointers.
struct CallTask {
    stage: TaskStage,
    sender: Sender,
    span: Span,
}

enum TaskStage {
    New(Arc<dyn Handler>, Box<Request<Body>>),
    Handling(BoxFuture<Response<Body>, Infallible>),
    Responding(Body),
    Done,
}

impl Future for CallTask {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Self { stage, sender, span } = self.get_mut();
        if sender.outbox.lock().is_cancelled {
            return Poll::Ready(());
        }
        let mut turn = HeldTurn::default();
        let result = {
            let _entered = span.enter();
            match catch_unwind(AssertUnwindSafe(|| stage.advance(sender, &mut turn, cx))) {
                Ok(Poll::Pending) => return sender.poll_cancelled(cx),
                // Drop the handler and the body here, before this task polls the connection. Their destructors are the
                // user's code, and may panic too.
                polled => polled.and(catch_unwind(AssertUnwindSafe(|| drop(replace(stage, TaskStage::Done))))),
            }
        };
        sender.end(&mut turn, result);
        turn.take();
        Poll::Ready(())
    }
}

impl TaskStage {
    /// Drives the handler and then its response body, and returns `Ready` at the end of the response.
    ///
    /// The headers and each body frame are handed to the connection's task before the user's code is polled again, because that code may
    /// block.
    fn advance(&mut self, sender: &Sender, turn: &mut HeldTurn, cx: &mut Context<'_>) -> Poll<()> {
        if matches!(self, Self::New(..))
            && let Self::New(handler, request) = replace(self, Self::Done)
        {
            *self = Self::Handling(handler.call_when_ready(*request));
        }
        if let Self::Handling(handling) = self {
            let Ok(response) = ready!(handling.as_mut().poll(cx));
            let (head, body) = response.into_parts();
            let is_whole = body.is_end_stream();
            *self = Self::Responding(body);
            sender.publish(turn, |outbox| outbox.head = Some((head, is_whole)));
            if is_whole {
                return Poll::Ready(());
            }
        }
        while let Self::Responding(body) = self {
            ready!(sender.poll_room(cx));
            // Use tokio's cooperative budget. A body that is always ready would otherwise never yield, so other tasks
            // could not run and this task could not be cancelled.
            ready!(coop::poll_proceed(cx)).made_progress();
            let Some(frame) = ready!(Pin::new(body).poll_frame(cx)) else { break };
            let is_last = !frame.as_ref().is_ok_and(Frame::is_data);
            sender.publish(turn, |outbox| outbox.push(frame));
            if is_last {
                break;
            }
        }
        Poll::Ready(())
    }
}

/// The handle through which a call's task passes its response to the connection's task.
struct Sender {
    outbox: Arc<Mutex<Outbox>>,
    /// Stays false if the task is dropped early, as when its runtime shuts down.
    has_ended: bool,
    _running: watch::Receiver<()>,
}

impl Sender {
    fn poll_room(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut outbox = self.outbox.lock();
        if outbox.bytes < OUTBOX_BYTES {
            return Poll::Ready(());
        }
        outbox.task = Some(cx.waker().clone());
        Poll::Pending
    }

    fn poll_cancelled(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut outbox = self.outbox.lock();
        if outbox.is_cancelled {
            return Poll::Ready(());
        }
        // A call is polled by only one task, so its waker stays the same.
        outbox.on_cancel.get_or_insert_with(|| cx.waker().clone());
        Poll::Pending
    }

    fn publish(&self, turn: &mut HeldTurn, change: impl FnOnce(&mut Outbox)) {
        let mut outbox = self.outbox.lock();
        change(&mut outbox);
        if let Some(connection) = outbox.connection.take() {
            drop(outbox);
            turn.hold(|| connection.wake());
        }
    }

    fn end(&mut self, turn: &mut HeldTurn, result: Result<(), Panic>) {
        self.has_ended = true;
        self.publish(turn, |outbox| outbox.end = Some(result));
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        if !self.has_ended {
            self.publish(&mut HeldTurn::default(), |outbox| outbox.push(Err(Status::unavailable("the server stops"))));
        }
    }
}

/// The handle through which the connection's task takes a response from the call's task. It acts as that response's
/// body.
struct Receiver {
    outbox: Arc<Mutex<Outbox>>,
    /// Size of the last frame that was taken. The connection asks for the next frame when it has sent that one.
    sending_bytes: usize,
}

impl Receiver {
    fn poll_head(&self, cx: &mut Context<'_>) -> Poll<(Parts, bool)> {
        let mut outbox = self.outbox.lock();
        if let Some(head) = outbox.head.take() {
            return Poll::Ready(head);
        }
        if let Some(Err(panic)) = outbox.end.take() {
            resume_unwind(panic);
        }
        // The task was dropped before its handler had responded.
        if let Some(Err(status)) = outbox.last.take() {
            return Poll::Ready((Mark::Aborted.on(status.into_http::<()>()).into_parts().0, true));
        }
        outbox.connection = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl http_body::Body for Receiver {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { outbox, sending_bytes, .. } = self.get_mut();
        let mut outbox = outbox.lock();
        outbox.bytes -= take(sending_bytes);
        let polled = if let Some(frame) = outbox.pop() {
            *sending_bytes = size_of_frame(&frame);
            Poll::Ready(Some(frame))
        } else if let Some(end) = outbox.end.as_mut().map(|end| replace(end, Ok(()))) {
            end.unwrap_or_else(|panic| resume_unwind(panic));
            Poll::Ready(None)
        } else {
            outbox.connection = Some(cx.waker().clone());
            Poll::Pending
        };
        let task = if outbox.bytes < OUTBOX_BYTES { outbox.task.take() } else { None };
        unlock_and_wake(outbox, task);
        polled
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        let mut outbox = self.outbox.lock();
        outbox.is_cancelled = true;
        let task = outbox.on_cancel.take();
        unlock_and_wake(outbox, task);
    }
}

fn size_of_frame(frame: &Result<Frame<Bytes>, Status>) -> usize {
    frame.as_ref().ok().and_then(Frame::data_ref).map_or(0, Bytes::len).max(FRAME_BYTES_MIN)
}

fn unlock_and_wake(outbox: MutexGuard<'_, Outbox>, waker: Option<Waker>) {
    drop(outbox);
    if let Some(waker) = waker {
        waker.wake();
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use tokio::runtime::{Builder, Runtime};
    use tonic::Code;

    use super::*;

    /// Never finishes its call, and may send its response's head first.
    struct Waits {
        sends_head: bool,
    }

    impl Handler for Waits {
        fn call(&self, _: Request<Body>) -> BoxFuture<Response<Body>, Infallible> {
            let silent = Body::new(Receiver { outbox: Arc::default(), sending_bytes: 0 });
            if self.sends_head {
                Box::pin(async { Ok(Response::new(silent)) })
            } else {
                Box::pin(std::future::pending())
            }
        }
    }

    fn runtime() -> Runtime {
        Builder::new_current_thread().build().unwrap()
    }

    fn start_and_shut_down(handler: Waits) -> TaskResponse {
        let runtime = runtime();
        let ticket = TaskTicket { running: watch::channel(()).1, standby: Standby::default() };
        let response = {
            let _entered = runtime.enter();
            in_own_task(Arc::new(handler), Box::default(), ticket)
        };
        runtime.block_on(tokio::task::yield_now());
        response
    }

    #[test]
    fn a_call_whose_runtime_shuts_down_is_unavailable() {
        let response = runtime().block_on(start_and_shut_down(Waits { sends_head: false }));
        assert_eq!(Status::from_header_map(response.headers()).unwrap().code(), Code::Unavailable);
        assert_eq!(response.extensions().get(), Some(&Mark::Aborted));

        let mut stream = runtime().block_on(start_and_shut_down(Waits { sends_head: true })).into_body();
        assert_eq!(runtime().block_on(stream.frame()).unwrap().unwrap_err().code(), Code::Unavailable);
    }
}
