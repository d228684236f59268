//! The client's side of a call with streams.
use std::{
    io::{self, IoSlice},
    panic::AssertUnwindSafe,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use futures_util::{FutureExt, StreamExt, stream};
use proconsul_netrpc::client::Client as BareClient;
use proconsul_router::{Cause, ErrorChain, RequestExtras, RpcStream};
use proconsul_trace::Span;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf, ReadHalf, WriteHalf},
    task::{JoinSet, coop},
    time::{Instant, Sleep, sleep_until},
};

use super::{
    Client,
    netrpc::{Head, Returned},
};
use crate::{
    Message, Result, Streaming,
    error::{DeadlinePassed, Failure, FromFailure},
    error_texts,
    method::Signature,
    stream::frames::{Frame, Frames, OPENED},
};

/// A stream whose server has responded without an error.
pub(super) struct Opened {
    io: Cancelling,
    reply: Bytes,
    read_ahead: BytesMut,
    deadline: Option<Instant>,
}

impl Opened {
    /// Makes one attempt. The server learns only the call's own deadline: the client's timeout ends with the response.
    pub(super) async fn begin(
        stream: RpcStream,
        method: &str,
        body: &[u8],
        extras: &RequestExtras,
        deadline: Option<Instant>,
    ) -> Result<Box<Self>, Cause> {
        // On the wire, zero is no limit.
        let timeout = deadline.map(|end| end.saturating_duration_since(Instant::now()).max(Duration::from_nanos(1)));
        let mut client = BareClient::new(Cancelling(stream));
        let reply = extras.reply_of(client.exchange(method, body, timeout, None, Some(&extras.header)).await?)?;
        let (io, read_ahead) = client.into_parts();
        Ok(Box::new(Self { io, reply, read_ahead, deadline }))
    }
}

/// The encoded requests of a call, if it has a stream of them.
#[derive(Debug)]
pub struct Upload(Option<Streaming<Bytes>>);

impl Upload {
    /// For a method without a stream of requests.
    pub const NONE: Self = Self(None);

    /// Encodes each request when its turn comes.
    pub fn of<T: Message>(signature: &Signature, requests: Streaming<T>) -> Self {
        let codec = signature.codec;
        Self(Some(Streaming::new(requests.map(move |request| Ok(codec.encode(&request?)?.into())))))
    }
}

/// Makes the call of a generated client with a stream of replies.
pub async fn open<A: Message, R: Message, E: FromFailure>(
    client: &Client,
    signature: &Signature,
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
    signature: &Signature,
    argument: A,
    upload: Upload,
) -> Result<R, E> {
    let mut replies = open(client, signature, argument, upload).await?;
    match (replies.message().await?, replies.message().await?) {
        (Some(reply), None) => Ok(reply),
        _ => Err(E::from_failure(signature.codec, Failure::unknown("the server has not sent exactly one reply"))),
    }
}

struct Replies {
    head: Head,
    frames: Frames<ReadHalf<Cancelling>>,
    deadline: Option<Pin<Box<Sleep>>>,
    /// The body of the typed error whose text is the next frame.
    error_value: Option<Bytes>,
    /// Sends the requests, also while no reply is read. It is cancelled when it is dropped.
    _uploading: JoinSet<()>,
    _client: Client,
}

impl Replies {
    async fn open(
        client: &Client,
        signature: &Signature,
        argument: impl Message,
        upload: Upload,
    ) -> Result<Self, Failure> {
        let body = signature.codec.encode(&argument);
        let head = Head::of(signature, body.as_deref().unwrap_or_default());
        let Opened { mut io, read_ahead, deadline, .. } = match client.send(head, body).await? {
            Returned::Stream(opened) if opened.reply == OPENED => *opened,
            _ => return Err(Failure::unknown(format!("the server's version of {} has no stream", head.method))),
        };
        let max = client.0.servers.message_bytes_max;
        io.0.pace();
        let (reader, writer) = tokio::io::split(io);
        let mut uploading = JoinSet::new();
        if let Some(requests) = upload.0 {
            uploading.spawn(Span::current().instrument(send_requests(requests, writer, max)));
        }
        Ok(Self {
            head,
            frames: Frames::new(reader, read_ahead, max),
            deadline: deadline.map(|deadline| Box::pin(sleep_until(deadline))),
            error_value: None,
            _uploading: uploading,
            _client: client.clone(),
        })
    }

    #[inline]
    fn poll_next<R: Message, E: FromFailure>(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<R, E>>> {
        let budget = ready!(coop::poll_proceed(cx));
        let reply = match self.frames.buffered_item(|item| self.head.decode(item)) {
            Some(reply) => Some(reply),
            None => ready!(self.poll_item(cx)).transpose().map(|item| self.head.decode(&item?)),
        };
        budget.made_progress();
        Poll::Ready(reply.map(|reply| reply.map_err(|failure| E::from_failure(self.head.codec, failure))))
    }

    fn poll_item(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Failure>> {
        let item = pin!(self.next_item()).poll(cx);
        let is_late = self.deadline.as_mut().is_some_and(|timer| match &item {
            Poll::Pending => timer.as_mut().poll(cx).is_ready(),
            // At the deadline, the server cuts a stream that has no room for the cause.
            Poll::Ready(item) => item.is_err() && timer.deadline() <= Instant::now(),
        });
        if is_late { Poll::Ready(Err(Failure::unknown(DeadlinePassed))) } else { item }
    }

    /// Dropping the future loses nothing.
    async fn next_item(&mut self) -> Result<Option<Bytes>, Failure> {
        loop {
            match self.frames.next().await.map_err(Failure::unknown)? {
                Frame::Item(item) => return Ok(Some(item)),
                Frame::End => return Ok(None),
                Frame::ErrorValue(body) => self.error_value = Some(body),
                Frame::Error(text) => {
                    // The handler has begun, so no text is a refusal.
                    let error =
                        error_texts::read(self.head.method, &String::from_utf8_lossy(&text)).after_another_attempt();
                    return Err(Failure { error, value: self.error_value.take() });
                }
            }
        }
    }
}

/// Sends the requests and their last frame. After an error the server ends the call with that cause.
async fn send_requests(mut requests: Streaming<Bytes>, mut writer: WriteHalf<Cancelling>, max: usize) {
    let sending = async {
        while let Some(request) = requests.message().await? {
            Frame::item(request, max)?.write(&mut writer).await?;
            tokio::task::consume_budget().await;
        }
        Result::<_>::Ok(Frame::End)
    };
    let sent = AssertUnwindSafe(sending).catch_unwind().await.unwrap_or_else(|_| Err("it has panicked".into()));
    let last = sent.unwrap_or_else(|error| Frame::error(ErrorChain(&*error).to_string().as_bytes()));
    let _the_reader_reports_a_cut = last.write(&mut writer).await;
}

/// A stream that is reset when it is dropped, which cancels its handler.
struct Cancelling(RpcStream);

impl Drop for Cancelling {
    fn drop(&mut self) {
        self.0.reset();
    }
}

impl AsyncRead for Cancelling {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0).poll_read(cx, into)
    }
}

impl AsyncWrite for Cancelling {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0).poll_shutdown(cx)
    }
}
