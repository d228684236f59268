//! The client's side of a streaming net/rpc call.
use std::{
    fmt,
    future::{pending, poll_fn},
    panic::AssertUnwindSafe,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use proconsul_router::{
    Code,
    internal::{OpenCall, OpenedStream, RouterExt as _, RpcStream},
};
use proconsul_trace::Span;
use tokio::{
    io::{AsyncWriteExt, ReadHalf, WriteHalf},
    sync::oneshot,
    task::coop,
    time::{Instant, Sleep, sleep_until},
};

use super::{
    Client,
    body::OwnedArgument,
    netrpc::{Head, Returned},
};
use crate::{
    Message, Result, Streaming,
    codec::{Codec, Limit, MESSAGE_BYTES},
    error::{DeadlinePassed, Failure, FromFailure},
    error_texts,
    method::{Returns, Signature},
    stream::{
        frames::{Frame, Frames, OPENED},
        turns::Turns,
    },
};

/// The request stream of a call with its item type erased, or nothing if the method does not stream requests.
pub struct Upload(Option<EncodeRequests>);

type EncodeRequests = Box<dyn FnOnce(Codec, usize) -> Streaming<Bytes> + Send + Sync>;

impl Upload {
    /// The value that a generated client passes in place of a request stream if the method does not stream requests.
    pub const NONE: Self = Self(None);

    /// Wraps a request stream. Each request is encoded lazily, just before it is sent.
    pub fn of<T: Message>(_signature: &Signature, requests: Streaming<T>) -> Self {
        Self(Some(Box::new(|codec, max| {
            Streaming::new(requests.map(move |request| {
                let mut encoded = Vec::with_capacity(MESSAGE_BYTES);
                let request = request?;
                codec.check_argument(&request)?;
                codec.encode_message(&mut encoded, &request, max)?;
                Ok(encoded.into())
            }))
        })))
    }
}

impl fmt::Debug for Upload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Upload").finish_non_exhaustive()
    }
}

/// Starts a server-streaming or bidirectional call, and returns its replies. Generated clients call this.
pub async fn open<A: Message, R: Message, E: FromFailure>(
    client: &Client,
    signature: &'static Signature,
    argument: A,
    upload: Upload,
) -> Result<Streaming<R, E>, E> {
    let codec = signature.codec;
    let mut replies =
        Replies::open(client, signature, argument, upload).await.map_err(|failure| E::from_failure(codec, failure))?;
    Ok(Streaming::new(stream::poll_fn(move |cx| replies.poll_next(cx))))
}

/// Makes a client-streaming call, and returns its single reply. Generated clients call this.
pub async fn upload<A: Message, R: Message, E: FromFailure>(
    client: &Client,
    signature: &'static Signature,
    argument: A,
    upload: Upload,
) -> Result<R, E> {
    let mut replies = open(client, signature, argument, upload).await?;
    match (replies.message().await?, replies.message().await?) {
        (Some(reply), None) => Ok(reply),
        _ => Err(E::from_failure(signature.codec, Failure::unknown("the server has not sent exactly one reply"))),
    }
}

type Reader = Frames<ReadHalf<RpcStream>>;

struct Replies {
    head: Head,
    message_bytes_max: usize,
    /// The reader of the reply frames. It is `None` once the replies have ended successfully.
    frames: Option<Reader>,
    deadline: Option<Pin<Box<Sleep>>>,
    /// The encoded value of a typed error. It is stored until the next frame brings the error's text.
    error_value: Option<Bytes>,
    /// Hands the read half of the stream to the task that sends the requests, once the replies have ended or are dropped. Dropping this
    /// sender without sending cancels that task.
    uploading: Option<oneshot::Sender<(Reader, RepliesEnd)>>,
    /// True if the rest of the request stream is still sent after the caller has dropped the reply stream.
    keeps_upload: bool,
    /// Reports the call's final status to the router, for outlier detection and metrics.
    call: OpenCall,
    _client: Client,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RepliesEnd {
    Complete,
    Dropped,
}

impl Drop for Replies {
    fn drop(&mut self) {
        if self.keeps_upload {
            self.hand_over(RepliesEnd::Dropped);
        }
    }
}

impl Replies {
    fn hand_over(&mut self, end: RepliesEnd) {
        if let (Some(frames), Some(uploading)) = (self.frames.take(), self.uploading.take()) {
            // This fails only if the task that writes the request stream has already ended, and so does not need the reader of the replies.
            let _ = uploading.send((frames, end));
        }
    }

    async fn open(
        client: &Client,
        signature: &'static Signature,
        argument: impl Message,
        upload: Upload,
    ) -> Result<Self, Failure> {
        let head = Head::of(signature);
        let max = client.0.servers.message_bytes_max;
        let sending = client.send(head, OwnedArgument::new(signature, argument, max), |_, returned| returned);
        let OpenedStream { io, read_ahead, deadline, call, .. } = match sending.await? {
            Returned::Stream(opened) if opened.reply == OPENED => *opened,
            _ => return Err(Failure::unknown(format!("the server's version of {} has no stream", head.method))),
        };
        let codec = head.codec.agreed(io.compact_version());
        let (reader, writer) = tokio::io::split(io);
        let _runtime = client.0.servers.router.enter_runtime();
        let uploading = upload.0.map(|encode| {
            let (sender, replies_ended) = oneshot::channel();
            let uploading =
                keep_uploading(send_requests(encode(codec, max), writer, max), replies_ended, client.clone());
            tokio::spawn(Span::current().instrument(async move {
                // Enforce the deadline here too. `Replies` has its own timer, but that timer fires only while the caller polls the replies.
                tokio::select! {
                    biased;
                    () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {}
                    () = uploading => {}
                }
            }));
            sender
        });
        Ok(Self {
            head,
            message_bytes_max: max,
            frames: Some(Frames::new(reader, read_ahead, max)),
            deadline: deadline.map(|deadline| Box::pin(sleep_until(deadline))),
            error_value: None,
            uploading,
            keeps_upload: signature.returns == Returns::Replies && !client.0.servers.cancels_upload_with_replies,
            call,
            _client: client.clone(),
        })
    }

    #[inline]
    fn poll_next<R: Message, E: FromFailure>(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<R, E>>> {
        let (codec, limit) = (self.head.codec, Limit::Reply(self.message_bytes_max));
        let buffered =
            self.frames.as_mut().and_then(|frames| frames.buffered_item(|item| codec.decode_message(item, limit)));
        let reply = match buffered {
            Some(Ok(reply)) => {
                self.call.received();
                return Poll::Ready(Some(Ok(reply)));
            }
            Some(Err(error)) => Some(Err(self.head.undecodable(&error))),
            None => {
                // Consume tokio's cooperative budget only on this slow path. As with a socket, the budget is spent for each read rather
                // than for each buffered item.
                let budget = ready!(coop::poll_proceed(cx));
                let item = ready!(self.poll_item(cx));
                budget.made_progress();
                item.transpose().map(|item| {
                    let item = item?;
                    proconsul_compact::lending(&item, || self.head.decode(&item, self.message_bytes_max))
                })
            }
        };
        match &reply {
            Some(Ok(_)) => self.call.received(),
            Some(Err(_)) => self.uploading = None,
            None => {}
        }
        Poll::Ready(reply.map(|reply| reply.map_err(|failure| E::from_failure(self.head.codec, failure))))
    }

    fn poll_item(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Failure>> {
        let item = pin!(self.next_item()).poll(cx);
        let is_late = self.deadline.as_mut().is_some_and(|timer| match &item {
            Poll::Pending => timer.as_mut().poll(cx).is_ready(),
            // At the deadline, the server cuts the stream off without an error frame if flow control leaves no room for one. So report any
            // error after the deadline as a timeout.
            Poll::Ready(item) => item.is_err() && timer.deadline() <= Instant::now(),
        });
        if is_late {
            self.call.finish(Code::DeadlineExceeded);
            return Poll::Ready(Err(Failure::unknown(DeadlinePassed)));
        }
        match &item {
            Poll::Ready(Ok(None)) => self.call.finish(Code::Ok),
            // If the server sent an error frame, `next_item` has already reported it, and this has no effect. It matters only for a stream
            // that was cut off.
            Poll::Ready(Err(_)) => self.call.cut(),
            _ => {}
        }
        item
    }

    /// Returns the next encoded reply, or `None` at the end of the replies. This method is cancel safe.
    async fn next_item(&mut self) -> Result<Option<Bytes>, Failure> {
        while let Some(frames) = &mut self.frames {
            match frames.next().await.map_err(Failure::unknown)? {
                Frame::Item(item) => return Ok(Some(item)),
                Frame::End => self.hand_over(RepliesEnd::Complete),
                Frame::ErrorValue(body) => self.error_value = Some(body),
                Frame::Error(text) => {
                    let (text, value) = (String::from_utf8_lossy(&text), self.error_value.take());
                    self.call.fail(&text, value.is_some());
                    return Err(Failure { error: error_texts::read(&text), value });
                }
            }
        }
        Ok(None)
    }
}

/// Drives `sending`, which writes the requests, whether or not the caller is reading replies.
///
/// `replies_ended` yields the read half if the replies end successfully, or if the caller drops them and the client is configured to keep
/// sending in that case. The requests then continue until the server closes the stream. If the channel closes without a value, this
/// function returns, which cancels the call.
async fn keep_uploading(
    sending: impl Future<Output = WriteHalf<RpcStream>>,
    replies_ended: oneshot::Receiver<(Reader, RepliesEnd)>,
    _client: Client,
) {
    let (tell_dropped, dropped) = oneshot::channel();
    let closed = async {
        let Ok((mut frames, end)) = replies_ended.await else { return };
        if end == RepliesEnd::Dropped {
            // Sending cannot fail, because `sending` below holds the receiver.
            let _ = tell_dropped.send(());
        }
        while let Ok(Frame::Item(_) | Frame::End) = frames.next().await {
            tokio::task::consume_budget().await;
        }
    };
    let sending = async {
        let mut writer = sending.await;
        if dropped.await.is_ok() {
            // All requests are written and the caller has dropped the replies, so cancel the call. Use a half-close, which reaches the
            // server after the requests. A reset would discard requests that the server has not read yet.
            let _ = writer.shutdown().await;
        }
        pending().await
    };
    tokio::select! {
        biased;
        () = closed => {}
        () = sending => {}
    }
}

/// Writes the requests, followed by an end frame. If the request stream fails or panics, it writes an error frame instead, and the server
/// then fails the call with that error.
async fn send_requests(
    mut requests: Streaming<Bytes>,
    mut writer: WriteHalf<RpcStream>,
    max: usize,
) -> WriteHalf<RpcStream> {
    let sending = async {
        let mut turns = Turns::new();
        loop {
            let next = poll_fn(|cx| {
                let next = requests.poll_next_unpin(cx);
                if next.is_pending() {
                    turns.producer_waits();
                }
                next
            });
            let Some(request) = next.await.transpose()? else { break };
            Frame::item(request, max)?.write(&mut writer).await?;
            if turns.is_due_after_item() {
                turns.give_way().await;
            }
            tokio::task::consume_budget().await;
        }
        Result::<_>::Ok(Frame::End)
    };
    let sent = AssertUnwindSafe(sending).catch_unwind().await.unwrap_or_else(|_| Err("it has panicked".into()));
    let last = sent.unwrap_or_else(|error| Frame::error(crate::error::text_for_peer(None, &*error).as_bytes()));
    // If this write fails, the stream is broken, and the reader of the replies reports that.
    let _ = last.write(&mut writer).await;
    writer
}
