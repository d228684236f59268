//! The server's side of a streaming net/rpc call.
//!
//! A streaming call begins like a unary call. Layers and limits can therefore reject it with an ordinary error response, and the client can
//! still try another server. The stream *opens* when the handler returns or first reads a request, whichever comes first. The call's task
//! then writes frames until the replies end, an error occurs or the deadline passes. If the replies end successfully, the stream stays open
//! until the request stream has been read to its end or dropped.
use std::{
    fmt,
    future::{pending, poll_fn, ready},
    panic::AssertUnwindSafe,
    pin::{Pin, pin},
    sync::{Arc, OnceLock},
    task::Poll,
};

use bytes::{Bytes, BytesMut};
use futures_util::{FutureExt, future::BoxFuture, stream};
use parking_lot::Mutex;
use proconsul_layers::internal::{CallTimer, MethodMetrics, RequestMemory, set_server_status};
use proconsul_netrpc::{
    Answer, Fault, Park, Parked, ReplyTo,
    internal::{Duplex, FaultExt as _, ReplyToExt as _},
};
use proconsul_router::Code;
use proconsul_types::{MethodRow, Rejected};
use tokio::{
    io::AsyncWriteExt,
    sync::{Notify, OwnedSemaphorePermit, Semaphore, futures::Notified, oneshot, watch},
    time::{Instant, sleep_until},
};

use super::{
    ConnectionTasks, Settings,
    measured::{status_of, status_of_fault},
};
use crate::{
    Denied, Message, Method, NotLeader, Result, Streaming,
    codec::{Codec, Limit},
    error_texts,
    layers::{FOREIGN_RESPONSE, Reply},
    method::{HandlerFailure, Items, PollFrame},
    stream::{
        ServerStops,
        frames::{Frame, Frames, OPENED},
        turns::Turns,
    },
    task::OwnedTask,
};

/// The largest frame buffer that a stream keeps while it waits for the handler's next item. A larger buffer is freed, so that idle streams
/// stay small.
const IDLE_FRAME_BYTES_MAX: usize = 1024;

/// The limit on one connection's open streaming calls, and the settings that those calls need.
pub(super) struct Allowance {
    streams: Arc<Semaphore>,
    settings: Settings,
}

impl Allowance {
    pub(super) fn new(settings: &Settings) -> Arc<Self> {
        let streams = Arc::new(Semaphore::new(settings.streams_max.min(Semaphore::MAX_PERMITS)));
        Arc::new(Self { streams, settings: Settings::clone(settings) })
    }
}

/// The state that a streaming call's task shares with the request stream that its handler reads.
struct RequestStreamState {
    codec: Codec,
    allowance: Arc<Allowance>,
    /// Holds the call's byte stream once the stream has opened. The channel closes when the call ends.
    duplex: watch::Receiver<Option<Duplex>>,
    /// Notified when the handler first tries to read from the request stream. The server then sends its initial response, which tells the
    /// client to start sending requests.
    wanted: Notify,
    /// The error of the request stream, if that stream has failed. It fails the whole call, even if the handler ignores the error.
    failure: OnceLock<String>,
    failed: Notify,
    /// Times the call once its stream has opened. Before that, [the metrics layer](super::measured) holds the timer.
    timer: Mutex<Option<CallTimer>>,
    /// The call's trace, if it is recorded.
    trace: Option<Box<proconsul_trace::Context>>,
}

/// The request stream of a call, still undecoded. `typed` turns it into a stream of the method's request type.
#[derive(Clone, Default)]
pub struct Requests(Option<Arc<Reader>>);

struct Reader {
    link: Arc<RequestStreamState>,
    /// Dropping this sender tells the call's task that the request stream has been read to its end, or dropped.
    _held: oneshot::Sender<()>,
}

impl Requests {
    /// Returns the stream of decoded requests for the handler. The stream may outlive the handler, and yields an error if the call is
    /// cancelled or has failed.
    pub fn typed<T: Message>(self) -> Streaming<T> {
        Streaming::new(stream::try_unfold((self, None), |(requests, mut frames)| async move {
            let link = &requests.0.as_ref().ok_or("the method has no stream of requests")?.link;
            let mut call = link.duplex.clone();
            let item = tokio::select! {
                biased;
                item = link.next_request(&mut frames) => item,
                () = call.wait_for(|_| false).map(drop) => Err("the call has ended before its requests".into()),
            };
            let item = item.inspect_err(|error| {
                link.failure.get_or_init(|| error.to_string());
                link.failed.notify_one();
            })?;
            Ok(item.map(|item| (item, (requests, frames))))
        }))
    }
}

impl RequestStreamState {
    async fn next_request<T: Message>(&self, frames: &mut Option<Frames<Duplex>>) -> Result<Option<T>> {
        tokio::task::consume_budget().await;
        let max = self.allowance.settings.message_bytes_max;
        let frames = match frames {
            Some(frames) => frames,
            None => {
                self.wanted.notify_one();
                let Some(duplex) = self.opened().await else { return pending().await };
                frames.insert(Frames::new(duplex, BytesMut::new(), max))
            }
        };
        let bytes = frames.announced().await?;
        // Wait until a large item has arrived completely before allocating a buffer for it. That wait fails if the client stalls while the
        // server is short of memory.
        if let missing @ 1.. = bytes.saturating_sub(frames.arrived())
            && bytes > RequestMemory::PROGRESS_BYTES
        {
            if !frames.source().whole(missing).await {
                return Err(RequestMemory::STALLED.into());
            }
            frames.reserve(missing);
        }
        match frames.next().await? {
            Frame::Item(item) => {
                let decoded =
                    proconsul_compact::lending(&item, || self.codec.decode_message(&item, Limit::Request(max)));
                Ok(Some(decoded.map_err(|error| format!("a request of the stream cannot be decoded: {error}"))?))
            }
            Frame::End => Ok(None),
            Frame::Error(text) => {
                Err(format!("the client's stream has failed: {}", String::from_utf8_lossy(&text)).into())
            }
            Frame::ErrorValue(_) => Err("a stream of requests has no typed error".into()),
        }
    }

    /// Waits until the call's stream has opened, and returns it. Returns `None` if the call is cancelled first.
    async fn opened(&self) -> Option<Duplex> {
        self.duplex.clone().wait_for(Option::is_some).await.ok().and_then(|duplex| duplex.clone())
    }

    /// Records the call's final status in its span and its metrics. If this is called more than once, only the first status counts.
    fn record(&self, code: Code) {
        set_server_status(self.trace.as_deref(), code as usize, false);
        let timer = self.timer.lock().take();
        if let Some(mut timer) = timer {
            timer.finish(code as usize);
        }
    }

    fn check(&self) -> Result<(), HandlerFailure> {
        self.failure.get().map_or(Ok(()), |cause| Err(error_texts::aborted(cause).into()))
    }
}

/// A streaming call that has been admitted under the connection's limit on open streams, but has not started yet.
pub(super) struct StreamCall {
    writing: Writing,
    duplex: watch::Sender<Option<Duplex>>,
    place: OwnedSemaphorePermit,
}

/// The state that moves into the task of a streaming call.
struct Writing {
    link: Arc<RequestStreamState>,
    /// Completes when the request stream has been read to its end, or dropped.
    released: oneshot::Receiver<()>,
    method: &'static MethodRow,
    deadline: Option<Instant>,
}

/// The future that runs the user's layers and the handler.
type Running = BoxFuture<'static, Result<Reply, HandlerFailure>>;

impl StreamCall {
    /// Reserves one of the connection's slots for open streams, and returns the call with its request stream.
    ///
    /// # Errors
    /// Fails if the connection already has the maximum number of open streams.
    pub(super) fn admit(
        allowance: &Arc<Allowance>,
        handler: &Method,
        method: &'static MethodRow,
        deadline: Option<Instant>,
    ) -> Result<(Self, Requests), Fault> {
        let place = Arc::clone(&allowance.streams).try_acquire_owned().map_err(|_| {
            error_texts::refused(format_args!(
                "the connection has {} open streams: close some, or raise the server's netrpc_streams_max",
                allowance.settings.streams_max
            ))
        })?;
        let (duplex, receiver) = watch::channel(None);
        let link = Arc::new(RequestStreamState {
            codec: handler.signature.codec,
            allowance: Arc::clone(allowance),
            duplex: receiver,
            wanted: Notify::new(),
            failure: OnceLock::new(),
            failed: Notify::new(),
            timer: Mutex::new(None),
            trace: proconsul_trace::Context::recording().map(Box::new),
        });
        let (held, released) = oneshot::channel();
        let reader = handler.signature.requests.map(|_| Arc::new(Reader { link: Arc::clone(&link), _held: held }));
        Ok((Self { writing: Writing { link, released, method, deadline }, duplex, place }, Requests(reader)))
    }

    /// Spawns the call's task. The returned future completes when the stream should open, or when the call fails before that.
    ///
    /// `revoked` must complete when a guard revokes the caller's permission.
    pub(super) fn start<R: Future<Output = Denied> + Send + Unpin + 'static>(
        self,
        tasks: &ConnectionTasks,
        metrics: Option<Arc<MethodMetrics>>,
        received: std::time::Instant,
        revoked: R,
        running: Running,
    ) -> impl Future<Output = Result<Answer, HandlerFailure>> + use<R> {
        let Self { writing, duplex, place } = self;
        let (opens, opening) = oneshot::channel();
        let link = Arc::clone(&writing.link);
        let mut task = tasks.spawn(writing.run(revoked, running, opens));
        async move {
            // The metrics layer does not record a streaming method's call if the response is deferred (`Answer::Later`), which is the case
            // for an open stream and for a typed error. This call must then record its own metrics.
            let take_over_timing = || *link.timer.lock() = metrics.map(|metrics| CallTimer::new(metrics, received));
            if opening.await.is_ok() {
                take_over_timing();
                return Ok(Answer::Later(Box::new(OpenStream { duplex, link, _task: task, _place: place })));
            }
            let failure =
                (&mut task).await.and_then(Result::err).unwrap_or_else(|| error_texts::aborted(ServerStops).into());
            if failure.value.is_some() {
                take_over_timing();
                link.record(status_of(&failure));
            }
            Err(failure)
        }
    }
}

impl Writing {
    /// Runs the call to its end.
    ///
    /// # Errors
    /// Returns the call's error if the call fails before its stream has opened. Later errors are written to the stream instead.
    async fn run(
        self,
        mut revoked: impl Future<Output = Denied> + Unpin,
        mut running: Running,
        opens: oneshot::Sender<()>,
    ) -> Result<(), HandlerFailure> {
        let Self { link, released, method, deadline } = self;
        tokio::select! {
            biased;
            denied = &mut revoked => return Err(error_texts::aborted(denied).into()),
            result = &mut running => running = ready(Ok(result?)).boxed(),
            () = link.wanted.notified() => running = running.map(|result| result.map_err(after_opening)).boxed(),
        }
        // Sending fails only if the call has been cancelled.
        let _ = opens.send(());
        let Some(duplex) = link.opened().await else { return Ok(()) };
        let mut writer = Writer { duplex, is_within_frame: false, has_ended: false };
        let writing = async {
            let is_complete = writer.write_all(running, &link).await;
            if is_complete {
                // Nothing is ever sent: this waits until the request stream has been read to its end, or dropped.
                let _ = released.await;
            }
            is_complete
        };
        let ended = tokio::select! {
            biased;
            () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => Err(Rejected::Late { method }.into()),
            denied = revoked => Err(error_texts::aborted(denied)),
            ended = AssertUnwindSafe(writing).catch_unwind() => ended.map_err(|_| Rejected::Panicked.into()),
        };
        match ended {
            Ok(is_complete) => writer.duplex.finish(is_complete),
            Err(fault) => {
                link.record(status_of_fault(&fault));
                writer.abort(&fault);
            }
        }
        Ok(())
    }
}

/// Converts a [`NotLeader`] rejection into an ordinary error, for a handler that has begun to read its stream of requests. Other failures
/// are returned unchanged.
///
/// A rejection tells the client to try another server, but the client could not send those requests again.
fn after_opening(failure: HandlerFailure) -> HandlerFailure {
    if failure.fault.is_refusal() { Fault::answer(NotLeader.to_string()).into() } else { failure }
}

struct Writer {
    duplex: Duplex,
    is_within_frame: bool,
    /// True once `Frame::End` has been written.
    has_ended: bool,
}

/// Aborts the stream during a panic, so that the client does not wait forever for more frames. This matters if a handler panics in its
/// destructor, when it is dropped at its deadline or after a denial.
impl Drop for Writer {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.duplex.cut();
        }
    }
}

impl Writer {
    /// Writes the replies, followed by either an end frame or an error frame. Returns true if the call has succeeded.
    async fn write_all(&mut self, running: Running, link: &RequestStreamState) -> bool {
        let max = link.allowance.settings.message_bytes_max;
        let written = self.write_replies(running, link, max).await;
        let result = link.check().and(written);
        link.record(result.as_ref().map_or_else(status_of, |()| Code::Ok));
        let Err(HandlerFailure { fault, value }) = result else {
            self.write(Frame::End).await;
            self.has_ended = true;
            return true;
        };
        if let Some(value) = value.filter(|value| value.len() <= max) {
            self.write(Frame::ErrorValue(value)).await;
        }
        self.write(Frame::error(fault.text.as_bytes())).await;
        false
    }

    /// Writes the replies until they end, or until the request stream fails.
    async fn write_replies(
        &mut self,
        running: Running,
        link: &RequestStreamState,
        max: usize,
    ) -> Result<(), HandlerFailure> {
        let mut failed = pin!(link.failed.notified());
        let reply = tokio::select! {
            biased;
            () = &mut failed => return Ok(()),
            reply = running => reply?,
        };
        match reply {
            Reply::NetRpc(reply) => self.write(Frame::item(reply, max).map_err(error_texts::aborted)?).await,
            Reply::Items(items) => {
                let Items { poll_frame, scope } = &mut *items.into_inner();
                scope.around(pin!(self.write_items(&mut **poll_frame, link, failed))).await?;
            }
            _ => return Err(error_texts::aborted(FOREIGN_RESPONSE).into()),
        }
        Ok(())
    }

    /// Writes the items of a reply stream.
    ///
    /// Each item is handed to the connection before the next item is polled, because that poll may compute for a long time and would delay
    /// a buffered item. The connection combines the items that it has received into one write.
    async fn write_items(
        &mut self,
        poll_frame: &mut PollFrame,
        link: &RequestStreamState,
        mut failed: Pin<&mut Notified<'_>>,
    ) -> Result<(), HandlerFailure> {
        let (mut frame, mut turns) = (Vec::new(), Turns::new());
        loop {
            // Write items until the connection accepts only a part of one, or until it is time to yield to other tasks. In both cases, the
            // result is the number of bytes of the last frame that were written. `None` means that there is nothing more to write.
            let burst = poll_fn(|cx| {
                while link.failure.get().is_none() {
                    frame.clear();
                    match poll_frame(cx, &mut frame) {
                        Poll::Ready(Some(Ok(()))) => {}
                        Poll::Ready(Some(Err(failure))) => return Poll::Ready(Err(failure)),
                        Poll::Ready(None) => break,
                        Poll::Pending => {
                            turns.producer_waits();
                            if frame.capacity() > IDLE_FRAME_BYTES_MAX {
                                frame = Vec::new();
                            }
                            return failed.poll_unpin(cx).map(|()| Ok(None));
                        }
                    }
                    let written = self.duplex.try_write(&frame);
                    if written < frame.len() || turns.is_due_after_item() {
                        return Poll::Ready(Ok(Some(written)));
                    }
                }
                Poll::Ready(Ok(None))
            });
            let Some(written) = burst.await? else { return Ok(()) };
            if written < frame.len() {
                self.is_within_frame = true;
                // Writing to a `Duplex` never fails.
                let _ = self.duplex.write_all(&frame[written..]).await;
                self.is_within_frame = false;
                turns.waited_for_room();
                if !turns.is_due_after_item() {
                    continue;
                }
            }
            turns.give_way().await;
        }
    }

    async fn write(&mut self, frame: Frame) {
        self.is_within_frame = true;
        // Writing to a `Duplex` never fails.
        let _ = frame.write(&mut self.duplex).await;
        self.is_within_frame = false;
    }

    /// Fails the call without waiting for the client to read.
    ///
    /// If the replies have already ended, the stream is just closed. Otherwise the error is sent as a frame if that is possible without
    /// blocking. If it is not, or a frame is only partly written, the stream is cut off without an explanation.
    fn abort(&mut self, fault: &Fault) {
        if self.has_ended {
            self.duplex.finish(false);
        } else if self.is_within_frame || self.write(Frame::error(fault.text.as_bytes())).now_or_never().is_none() {
            self.duplex.cut();
        } else {
            self.duplex.finish(false);
        }
    }
}

/// The handle that the connection keeps for an open stream. The connection drops it after the last frame, or when the client cancels or
/// disconnects. Dropping it aborts the call's task.
struct OpenStream {
    duplex: watch::Sender<Option<Duplex>>,
    link: Arc<RequestStreamState>,
    _task: OwnedTask<Result<(), HandlerFailure>>,
    _place: OwnedSemaphorePermit,
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.link.record(Code::Cancelled);
    }
}

impl Park for OpenStream {
    fn park(self: Box<Self>, to: ReplyTo) -> Box<dyn Parked> {
        self.duplex.send_replace(Some(to.into_duplex(Bytes::from_static(OPENED))));
        self
    }
}

impl Parked for OpenStream {
    fn done(self: Box<Self>, _ok: bool) {}
}

impl fmt::Debug for Requests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Requests").finish_non_exhaustive()
    }
}
