//! Runs the user's part of a call in a task: the layers, the decoder, the handler and the response's body.
//!
//! The connection polls a stand-in future and a stand-in body, as it polls the real ones for a call without a task. So deadlines, stops and
//! flow control have one implementation, and none of them waits for the user's code.
//!
//! ```text
//!  connection's task                         call's task
//!  the stand-in future  ◄── head ─────────┐  awaits the handler
//!  the stand-in body    ◄── frames ─── Outbox ◄── polls the body while the outbox has room
//!  drops the stand-in   ─── abort ────────►  drops the handler or the body
//! ```
use std::{
    any::Any,
    collections::VecDeque,
    convert::Infallible,
    future::poll_fn,
    mem::take,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use http::{Response, response::Parts};
use http_body::{Body as _, Frame};
use parking_lot::{Mutex, MutexGuard};
use proconsul_layers::Standby;
use proconsul_trace::Span;
use tokio::{
    sync::watch,
    task::{AbortHandle, coop},
};
use tonic::{Status, body::Body, codegen::BoxFuture};

/// Bytes of a response that the connection has not sent, from which on the body is not polled.
const OUTBOX_BYTES: usize = 64 * 1024;
/// Bytes that each frame counts at least, so that empty frames fill the outbox too.
const FRAME_BYTES_MIN: usize = 64;

/// What the task of a call gets from its server.
pub(crate) struct TaskTicket {
    /// A stop waits until this is dropped, which is after the handler and the body.
    pub(crate) running: watch::Receiver<()>,
    pub(crate) standby: Standby,
}

type Panic = Box<dyn Any + Send>;

/// What a call's task has produced for its connection.
#[derive(Default)]
struct Outbox {
    /// The head, and whether it is the whole response.
    head: Option<(Parts, bool)>,
    frames: VecDeque<Result<Frame<Bytes>, Status>>,
    /// Size of `frames`, and of the frame that the connection is sending.
    bytes: usize,
    /// Set when the task has ended.
    end: Option<Result<(), Panic>>,
    connection: Option<Waker>,
    task: Option<Waker>,
}

/// Runs the future from `start` and the body of its response in a new task. Dropping this future or
/// the returned body cancels the task. A task that is cancelled before its first poll runs nothing.
///
/// # Panics
/// The task has panicked. So does the returned body, and the panic is handled as if there were no task.
pub(crate) fn in_own_task(
    start: impl FnOnce() -> BoxFuture<Response<Body>, Infallible> + Send + 'static,
    TaskTicket { running, standby }: TaskTicket,
) -> impl Future<Output = Response<Body>> {
    let outbox = Arc::<Mutex<Outbox>>::default();
    let mut sender = Sender { outbox: Arc::clone(&outbox), result: None, _running: running };
    let task = tokio::spawn(standby.around(Span::current().instrument(async move {
        let result = catching_panics(pin!(sender.respond(start))).await;
        sender.finish(result);
    })));
    let receiver = Receiver { outbox, task: task.abort_handle(), sending_bytes: 0 };
    async move {
        let (head, is_whole) = poll_fn(|cx| receiver.poll_head(cx)).await;
        Response::from_parts(head, if is_whole { Body::empty() } else { Body::new(receiver) })
    }
}

fn catching_panics(mut work: Pin<&mut impl Future<Output = ()>>) -> impl Future<Output = Result<(), Panic>> {
    poll_fn(move |cx| match catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(cx))) {
        Ok(polled) => polled.map(Ok),
        Err(panic) => Poll::Ready(Err(panic)),
    })
}

/// The task's end of the outbox.
struct Sender {
    outbox: Arc<Mutex<Outbox>>,
    /// `None` if the task is dropped early, as when its runtime shuts down.
    result: Option<Result<(), Panic>>,
    _running: watch::Receiver<()>,
}

impl Sender {
    /// Each part goes out before the user's code is polled again, because that code may block.
    async fn respond(&mut self, start: impl FnOnce() -> BoxFuture<Response<Body>, Infallible>) {
        let Ok(response) = start().await;
        let (head, mut body) = response.into_parts();
        let mut is_complete = body.is_end_stream();
        self.publish(|outbox| outbox.head = Some((head, is_complete)));
        while !is_complete {
            poll_fn(|cx| self.poll_room(cx)).await;
            // A body that is always ready must let other tasks run, and the abort take effect.
            coop::consume_budget().await;
            let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await else { return };
            is_complete = !frame.as_ref().is_ok_and(Frame::is_data);
            self.publish(|outbox| {
                outbox.bytes += size_of_frame(&frame);
                outbox.frames.push_back(frame);
            });
        }
    }

    fn finish(mut self, result: Result<(), Panic>) {
        self.result = Some(result);
    }

    fn poll_room(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut outbox = self.outbox.lock();
        if outbox.bytes < OUTBOX_BYTES {
            return Poll::Ready(());
        }
        outbox.task = Some(cx.waker().clone());
        Poll::Pending
    }

    fn publish(&self, change: impl FnOnce(&mut Outbox)) {
        let mut outbox = self.outbox.lock();
        change(&mut outbox);
        let connection = outbox.connection.take();
        unlock_and_wake(outbox, connection);
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        let result = self.result.take().unwrap_or_else(|| Err(Box::new("the task of the call was dropped")));
        self.publish(|outbox| outbox.end = Some(result));
    }
}

/// The connection's end of the outbox, and the stand-in for the response's body.
struct Receiver {
    outbox: Arc<Mutex<Outbox>>,
    task: AbortHandle,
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
        let polled = if let Some(frame) = outbox.frames.pop_front() {
            *sending_bytes = size_of_frame(&frame);
            Poll::Ready(Some(frame))
        } else if let Some(end) = outbox.end.as_mut().map(|end| std::mem::replace(end, Ok(()))) {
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
        self.task.abort();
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
