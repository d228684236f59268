//! The client's side of a call with streams.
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

/// The requests of a call, if it has a stream of them.
pub struct Upload(Option<EncodeRequests>);

type EncodeRequests = Box<dyn FnOnce(Codec, usize) -> Streaming<Bytes> + Send + Sync>;

impl Upload {
    /// For a method without a stream of requests.
    pub const NONE: Self = Self(None);

    /// Encodes each request when its turn comes.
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

/// Makes the call of a generated client with a stream of replies.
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

/// Makes the call of a generated client with a stream of requests and one reply.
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
    /// `None` after a complete end.
    frames: Option<Reader>,
    deadline: Option<Pin<Box<Sleep>>>,
    /// The body of the typed error whose text is the next frame.
    error_value: Option<Bytes>,
    /// Gives the rest of the call to the task that sends the requests. Dropping it cancels that task.
    uploading: Option<oneshot::Sender<(Reader, RepliesEnd)>>,
    /// The requests go on if the caller drops the replies.
    keeps_upload: bool,
    /// Takes the final status, for outlier detection and for metrics.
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
            let _runtime_has_ended = uploading.send((frames, end));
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
                // The replies have a timer too, but nobody may poll them.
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
                // As on a socket, each read counts towards tokio's budget for the task, and not each item.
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
            // At the deadline, the server cuts a stream that has no room for the cause.
            Poll::Ready(item) => item.is_err() && timer.deadline() <= Instant::now(),
        });
        if is_late {
            self.call.finish(Code::DeadlineExceeded);
            return Poll::Ready(Err(Failure::unknown(DeadlinePassed)));
        }
        match &item {
            Poll::Ready(Ok(None)) => self.call.finish(Code::Ok),
            // A server's error has been reported with its text, so this counts only for a stream that was cut.
            Poll::Ready(Err(_)) => self.call.cut(),
            _ => {}
        }
        item
    }

    /// Dropping the future loses nothing.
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

/// Sends the requests, also while no reply is read. They outlive replies that are complete or dropped, until the server closes the stream.
/// Any other end of the replies cancels the call.
async fn keep_uploading(
    sending: impl Future<Output = WriteHalf<RpcStream>>,
    replies_ended: oneshot::Receiver<(Reader, RepliesEnd)>,
    _client: Client,
) {
    let (tell_dropped, dropped) = oneshot::channel();
    let closed = async {
        let Ok((mut frames, end)) = replies_ended.await else { return };
        if end == RepliesEnd::Dropped {
            let _always_received = tell_dropped.send(());
        }
        while let Ok(Frame::Item(_) | Frame::End) = frames.next().await {
            tokio::task::consume_budget().await;
        }
    };
    let sending = async {
        let mut writer = sending.await;
        if dropped.await.is_ok() {
            // Nobody holds either half. A half-close cancels the call behind its requests, whereas a reset would withdraw them.
            let _the_reader_sees_a_cut = writer.shutdown().await;
        }
        pending().await
    };
    tokio::select! {
        biased;
        () = closed => {}
        () = sending => {}
    }
}

/// Sends the requests and their last frame. After an error the server ends the call with that cause.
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
    let _the_reader_reports_a_cut = last.write(&mut writer).await;
    writer
}
