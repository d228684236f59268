//! The server's side of a call with streams.
//!
//! The call begins as any other, so layers and limits refuse it with an ordinary response, and the client can still go to another server.
//! Its stream opens when the handler returns or first reads a request, whichever comes first. The call's task then writes frames until the
//! end, an error or the deadline. After a complete end the stream stays open for as long as somebody holds the requests.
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
    internal::{Duplex, ReplyToExt as _},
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
    Denied, Message, Method, Result, Streaming,
    codec::{Codec, Limit},
    error_texts,
    layers::{FOREIGN_RESPONSE, Reply},
    method::{Failure, Items, PollFrame},
    stream::{
        ServerStops,
        frames::{Frame, Frames, OPENED},
        turns::Turns,
    },
    task::OwnedTask,
};

/// Capacity up to which a stream keeps the buffer of its frames while its producer waits.
const IDLE_FRAME_BYTES_MAX: usize = 1024;

/// What the streams of one connection share.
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

/// What a call shares with the reader of its requests.
struct Link {
    codec: Codec,
    allowance: Arc<Allowance>,
    /// Has the stream once it is open. Its sender is dropped with the call.
    duplex: watch::Receiver<Option<Duplex>>,
    /// The handler waits for its first request.
    wanted: Notify,
    /// The cause for which the requests have failed. It ends the call, whatever the handler makes of it.
    failure: OnceLock<String>,
    failed: Notify,
    /// Measures the call from the opening of its stream on. Until then, [the layer](super::measured) does.
    timer: Mutex<Option<CallTimer>>,
    /// The call's trace, if it is recorded.
    trace: Option<Box<proconsul_trace::Context>>,
}

/// The requests of a call, before their type is known.
#[derive(Clone, Default)]
pub struct Requests(Option<Arc<Reader>>);

struct Reader {
    link: Arc<Link>,
    /// Tells the call when the requests are read to their end, or dropped.
    _held: oneshot::Sender<()>,
}

impl Requests {
    /// Returns the stream for the handler. It may outlive the handler, and fails if the call is cancelled or has failed.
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

impl Link {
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

    /// Waits for the stream. `None`: the call was cancelled before.
    async fn opened(&self) -> Option<Duplex> {
        self.duplex.clone().wait_for(Option::is_some).await.ok().and_then(|duplex| duplex.clone())
    }

    /// Records the end of the call. Only the first status counts.
    fn record(&self, code: Code) {
        set_server_status(self.trace.as_deref(), code as usize, false);
        let timer = self.timer.lock().take();
        timer.into_iter().for_each(|mut timer| timer.finish(code as usize));
    }

    fn check(&self) -> Result<(), Failure> {
        self.failure.get().map_or(Ok(()), |cause| Err(error_texts::aborted(cause).into()))
    }
}

/// A call with streams, from its admission on.
pub(super) struct StreamCall {
    writing: Writing,
    duplex: watch::Sender<Option<Duplex>>,
    place: OwnedSemaphorePermit,
}

/// The part of a call that its task has.
struct Writing {
    link: Arc<Link>,
    /// Resolves when nobody holds the requests any more.
    released: oneshot::Receiver<()>,
    method: &'static MethodRow,
    deadline: Option<Instant>,
}

/// The layers and the handler.
type Running = BoxFuture<'static, Result<Reply, Failure>>;

impl StreamCall {
    /// # Errors
    /// The connection has its number of streams.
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
        let link = Arc::new(Link {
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

    /// Starts the call's task, and waits until the stream is to open. `revoked` is ready when the caller loses its permission.
    pub(super) fn start<R: Future<Output = Denied> + Send + Unpin + 'static>(
        self,
        tasks: &ConnectionTasks,
        metrics: Option<Arc<MethodMetrics>>,
        received: std::time::Instant,
        revoked: R,
        running: Running,
    ) -> impl Future<Output = Result<Answer, Failure>> + use<R> {
        let Self { writing, duplex, place } = self;
        let (opens, opening) = oneshot::channel();
        let link = Arc::clone(&writing.link);
        let mut task = tasks.spawn(writing.run(revoked, running, opens));
        async move {
            // The layer leaves every parked call of this method to a timer of the call: an open stream, and a typed error.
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
    /// The call has failed before its stream opened.
    async fn run(
        self,
        mut revoked: impl Future<Output = Denied> + Unpin,
        mut running: Running,
        opens: oneshot::Sender<()>,
    ) -> Result<(), Failure> {
        let Self { link, released, method, deadline } = self;
        tokio::select! {
            biased;
            denied = &mut revoked => return Err(error_texts::aborted(denied).into()),
            result = &mut running => running = ready(Ok(result?)).boxed(),
            () = link.wanted.notified() => {}
        }
        let _call_is_cancelled = opens.send(());
        let Some(duplex) = link.opened().await else { return Ok(()) };
        let mut writer = Writer { duplex, is_within_frame: false, has_ended: false };
        let writing = async {
            let is_complete = writer.write_all(running, &link).await;
            if is_complete {
                let _never_sent = released.await;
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

struct Writer {
    duplex: Duplex,
    is_within_frame: bool,
    /// The frame that ends the replies is written.
    has_ended: bool,
}

/// A handler may panic while it is dropped at its deadline or after a denial. Its client must not wait for more frames.
impl Drop for Writer {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.duplex.cut();
        }
    }
}

impl Writer {
    /// Writes the replies and the last frame. Returns true if that is no error.
    async fn write_all(&mut self, running: Running, link: &Link) -> bool {
        let max = link.allowance.settings.message_bytes_max;
        let written = self.write_replies(running, link, max).await;
        let result = link.check().and(written);
        link.record(result.as_ref().map_or_else(status_of, |()| Code::Ok));
        let Err(Failure { fault, value }) = result else {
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

    /// Writes the replies until their end, or until the requests fail.
    async fn write_replies(&mut self, running: Running, link: &Link, max: usize) -> Result<(), Failure> {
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

    /// Gives each item to the connection before it asks for the next, because that poll may compute for a long time.
    /// The connection gathers what it has got into one write.
    async fn write_items(
        &mut self,
        poll_frame: &mut PollFrame,
        link: &Link,
        mut failed: Pin<&mut Notified<'_>>,
    ) -> Result<(), Failure> {
        let (mut frame, mut turns) = (Vec::new(), Turns::new());
        loop {
            // Ends with an item that the connection has not taken whole, or after which other tasks are due.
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
                let _never_fails = self.duplex.write_all(&frame[written..]).await;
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
        let _never_fails = frame.write(&mut self.duplex).await;
        self.is_within_frame = false;
    }

    /// Ends the call without waiting for its client: with the cause if there is room for it, and otherwise by a cut.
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

/// The connection's handle of a stream. It is dropped after the last frame, or when the client goes, which cancels the call's task.
struct OpenStream {
    duplex: watch::Sender<Option<Duplex>>,
    link: Arc<Link>,
    _task: OwnedTask<Result<(), Failure>>,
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
