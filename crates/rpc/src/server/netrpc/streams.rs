//! The server's side of a call with streams.
//!
//! The call begins as any other, so layers and limits refuse it with an ordinary response, and the client can still go to another server.
//! Its stream opens when the handler returns or first reads a request, whichever comes first. From then on the call has a task of its own,
//! which writes frames until the end, an error or the deadline.
use std::{
    fmt,
    future::{pending, ready},
    panic::AssertUnwindSafe,
    sync::{Arc, OnceLock},
};

use bytes::{Bytes, BytesMut};
use futures_util::{FutureExt, StreamExt, TryStreamExt, future::BoxFuture, stream};
use proconsul_netrpc::{
    Answer, Fault, Park, Parked, ReplyTo,
    server::{Duplex, HELD_BYTES_MAX},
};
use proconsul_trace::Span;
use proconsul_types::{MethodRow, Rejected};
use tokio::{
    io::AsyncWriteExt,
    sync::{Notify, OwnedSemaphorePermit, Semaphore, watch},
    task::AbortHandle,
    time::{Instant, sleep_until},
};

use super::Settings;
use crate::{
    Denied, Message, Result, Streaming, error_texts,
    layers::{FOREIGN_RESPONSE, Reply},
    method::{Coding, Encoded, Failure},
    stream::frames::{Frame, Frames, OPENED},
};

/// Size up to which an incoming item does not count towards [`Allowance::large_items`]. The number of streams bounds these.
const SMALL_ITEM_BYTES: usize = proconsul_yamux::INITIAL_WINDOW_BYTES as usize;

/// What the streams of one connection share.
pub(super) struct Allowance {
    streams: Arc<Semaphore>,
    /// Bytes of the large items that are arriving.
    large_items: Semaphore,
    settings: Settings,
}

impl Allowance {
    pub(super) fn new(settings: Settings) -> Arc<Self> {
        let streams = Arc::new(Semaphore::new(settings.streams_max.min(Semaphore::MAX_PERMITS)));
        Arc::new(Self { streams, large_items: Semaphore::new(HELD_BYTES_MAX), settings })
    }
}

/// What a call shares with the reader of its requests.
struct Link {
    coding: Arc<Coding>,
    allowance: Arc<Allowance>,
    /// Has the stream once it is open. Its sender is dropped with the call.
    duplex: watch::Receiver<Option<Duplex>>,
    /// The handler waits for its first request.
    wanted: Notify,
    /// The cause for which the requests have failed. It ends the call, whatever the handler makes of it.
    failure: OnceLock<String>,
    failed: Notify,
}

/// The requests of a call, before their type is known.
#[derive(Clone, Default)]
pub struct Requests(Option<Arc<Link>>);

impl Requests {
    /// Returns the stream for the handler. It fails if the handler has passed it to a task that outlives the call.
    pub fn typed<T: Message>(self) -> Streaming<T> {
        Streaming::new(stream::try_unfold((self, None), |(requests, mut frames)| async move {
            let link = requests.0.as_ref().ok_or("the method has no stream of requests")?;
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
                let duplex = self.duplex.clone().wait_for(Option::is_some).await.ok().and_then(|duplex| duplex.clone());
                let Some(duplex) = duplex else { return pending().await };
                frames.insert(Frames::new(duplex, BytesMut::new(), max))
            }
        };
        let bytes = frames.announced().await?;
        let counted = if bytes > SMALL_ITEM_BYTES { u32::try_from(bytes)? } else { 0 };
        let _room = self.allowance.large_items.try_acquire_many(counted).map_err(|_| {
            format!("the connection receives {HELD_BYTES_MAX} bytes of large items already: send smaller items")
        })?;
        match frames.next().await? {
            Frame::Item(item) => {
                let codec = self.coding.signature.codec;
                let decoded = self.coding.decoding.run(bytes, move || codec.decode_request(&item, max)).await;
                Ok(Some(decoded.map_err(|error| format!("a request of the stream cannot be decoded: {error}"))?))
            }
            Frame::End => Ok(None),
            Frame::Error(text) => {
                Err(format!("the client's stream has failed: {}", String::from_utf8_lossy(&text)).into())
            }
            Frame::ErrorValue(_) => Err("a stream of requests has no typed error".into()),
        }
    }

    fn check(&self) -> Result<(), Failure> {
        self.failure.get().map_or(Ok(()), |cause| Err(error_texts::aborted(cause).into()))
    }
}

/// A call with streams, from its admission on.
pub(super) struct StreamCall {
    link: Arc<Link>,
    duplex: watch::Sender<Option<Duplex>>,
    method: &'static MethodRow,
    deadline: Option<Instant>,
    place: OwnedSemaphorePermit,
}

/// The layers and the handler.
type Running = BoxFuture<'static, Result<Reply, Failure>>;

/// Is ready when the caller loses its permission for the call.
type Revoked = BoxFuture<'static, Denied>;

impl StreamCall {
    /// # Errors
    /// The connection has its number of streams.
    pub(super) fn admit(
        allowance: Arc<Allowance>,
        coding: Arc<Coding>,
        method: &'static MethodRow,
        deadline: Option<Instant>,
    ) -> Result<Self, Fault> {
        let place = Arc::clone(&allowance.streams).try_acquire_owned().map_err(|_| {
            error_texts::refused(format_args!(
                "the connection has {} open streams: close some, or raise the server's netrpc_streams_max",
                allowance.settings.streams_max
            ))
        })?;
        let (duplex, receiver) = watch::channel(None);
        let link = Link {
            coding,
            allowance,
            duplex: receiver,
            wanted: Notify::new(),
            failure: OnceLock::new(),
            failed: Notify::new(),
        };
        Ok(Self { link: Arc::new(link), duplex, method, deadline, place })
    }

    pub(super) fn requests(&self) -> Requests {
        Requests(Some(Arc::clone(&self.link)))
    }

    /// Waits until the stream is to open.
    pub(super) async fn open(self, mut revoked: Revoked, mut running: Running) -> Result<Answer, Failure> {
        tokio::select! {
            biased;
            denied = &mut revoked => return Err(error_texts::aborted(denied).into()),
            result = &mut running => running = ready(Ok(result?)).boxed(),
            () = self.link.wanted.notified() => {}
        }
        Ok(Answer::Later(Box::new(Opening { call: self, revoked, running, span: Span::current() })))
    }
}

struct Opening {
    call: StreamCall,
    revoked: Revoked,
    running: Running,
    span: Span,
}

impl Park for Opening {
    fn park(self: Box<Self>, to: ReplyTo) -> Box<dyn Parked> {
        let Self { call: StreamCall { link, duplex: opened, method, deadline, place }, revoked, running, span } = *self;
        let duplex = to.into_duplex(Bytes::from_static(OPENED));
        opened.send_replace(Some(duplex.clone()));
        let task = tokio::spawn(span.instrument(async move {
            let _opened = opened;
            let mut writer = Writer { duplex, is_within_frame: false };
            let ended = tokio::select! {
                biased;
                () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => Err(Rejected::Late { method }.into()),
                denied = revoked => Err(error_texts::aborted(denied)),
                ended = AssertUnwindSafe(writer.write_all(running, &link)).catch_unwind() => ended.map_err(|_| Rejected::Panicked.into()),
            };
            match ended {
                Ok(is_complete) => writer.duplex.finish(is_complete),
                Err(fault) => writer.abort(&fault),
            }
        }));
        Box::new(OpenStream { task: task.abort_handle(), _place: place })
    }
}

struct Writer {
    duplex: Duplex,
    is_within_frame: bool,
}

impl Writer {
    /// Writes the replies and the last frame. Returns true if that is no error.
    async fn write_all(&mut self, running: Running, link: &Link) -> bool {
        let max = link.allowance.settings.message_bytes_max;
        let written = self.write_replies(running, link, max).await;
        let Err(Failure { fault, value }) = link.check().and(written) else {
            self.write(Frame::End).await;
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
        let items = stream::once(running).map(|reply| match reply? {
            Reply::Items(items) => Ok(items.into_inner()),
            Reply::NetRpc(reply) => Ok(stream::iter([Ok(Encoded::Item(reply))]).boxed()),
            _ => Err(Failure::from(error_texts::aborted(FOREIGN_RESPONSE))),
        });
        let mut items = std::pin::pin!(items.try_flatten().take_until(link.failed.notified()));
        while let Some(item) = items.try_next().await? {
            match item {
                Encoded::Item(item) => self.write(Frame::item(item, max).map_err(error_texts::aborted)?).await,
                Encoded::Batch(frames) => self.write_batch(&frames).await,
            }
            tokio::task::consume_budget().await;
        }
        Ok(())
    }

    async fn write_batch(&mut self, frames: &[u8]) {
        self.is_within_frame = true;
        let _never_fails = self.duplex.write_all(frames).await;
        self.is_within_frame = false;
    }

    async fn write(&mut self, frame: Frame) {
        self.is_within_frame = true;
        let _never_fails = frame.write(&mut self.duplex).await;
        self.is_within_frame = false;
    }

    /// Ends the call without waiting for its client: with the cause if there is room for it, and otherwise by a cut.
    fn abort(&mut self, fault: &Fault) {
        if self.is_within_frame || self.write(Frame::error(fault.text.as_bytes())).now_or_never().is_none() {
            self.duplex.cut();
        } else {
            self.duplex.finish(false);
        }
    }
}

/// The connection's handle of a stream. It is dropped after the last frame, or when the client goes.
struct OpenStream {
    task: AbortHandle,
    _place: OwnedSemaphorePermit,
}

impl Parked for OpenStream {
    fn done(self: Box<Self>, _ok: bool) {}
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl fmt::Debug for Requests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Requests").finish_non_exhaustive()
    }
}
