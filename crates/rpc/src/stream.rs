//! The public types for streams of requests and replies.
pub(crate) mod frames; // the items of a stream on the wire
mod queue; // the items between a sender and its stream
mod sender; // the sending half of a stream
pub(crate) mod turns; // decides when a stream yields, so that the connection can write its items

use std::{
    any::Any,
    fmt,
    future::{Future, poll_fn},
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures_util::{
    Stream, StreamExt, TryStreamExt,
    future::maybe_done,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;

use self::sender::SendCompletion;
pub use self::sender::{ItemSender, Producer, SenderDropped};
use crate::BoxError;

/// A stream of requests or replies of a service trait. An error is always its last item, so a stream that ends without an error is known to
/// be complete.
///
/// In a [`service`](crate::service), an argument `Streaming<T>` makes a method client-streaming, and a reply `Streaming<T>` makes it
/// server-streaming. Flow control stops polling the sender's stream when the receiver falls behind.
///
/// Dropping the replies cancels the call. By default, a bidirectional call first sends its remaining requests. See
/// [the guide to streams](crate::guide::streams).
#[must_use = "a stream does nothing until it is read"]
pub struct Streaming<T, E = BoxError>(
    /// `None` once the stream has ended. The mutex is never locked, and is there only to make the type `Sync`.
    Mutex<Option<BoxStream<'static, Result<T, E>>>>,
);

impl<T: Send + 'static, E: Send + 'static> Streaming<T, E> {
    /// Wraps a stream of results.
    ///
    /// ```
    /// # use proconsul_rpc::Streaming;
    /// use futures_util::StreamExt;
    /// let sevens: Streaming<u8> = Streaming::new(futures_util::stream::repeat(7).map(Ok));
    /// ```
    pub fn new(items: impl Stream<Item = Result<T, E>> + Send + 'static) -> Self {
        Self(Mutex::new(Some(items.boxed())))
    }

    /// Creates a stream from the items of an iterator.
    ///
    /// ```
    /// let digits: proconsul_rpc::Streaming<u8> = proconsul_rpc::Streaming::of(0..10);
    /// ```
    pub fn of(items: impl IntoIterator<Item = T, IntoIter: Send + 'static>) -> Self {
        Self::new(stream::iter(items).map(Ok))
    }

    /// Creates a stream from an async closure that sends the items, like a generator. The closure runs only while the stream is polled.
    ///
    /// The stream is complete when the closure has returned `Ok`. If it returns an error, that error is the stream's last item. The closure
    /// only borrows its sender. To send from a task or a thread, use [`channel`](Self::channel).
    ///
    /// ```
    /// # use proconsul_rpc::Streaming;
    /// let steps: Streaming<u8> = Streaming::produce(async |steps| {
    ///     steps.send(50).await;
    ///     Err("the disk is full".into())
    /// });
    /// ```
    pub fn produce<P>(producer: P) -> Self
    where
        P: AsyncFnOnce(&ItemSender<T, E>) -> Result<(), E> + for<'s> Producer<'s, T, E> + Send + 'static,
    {
        let (sender, items) = ItemSender::new(SendCompletion::AfterYield);
        let mut producing = Box::pin(maybe_done(async move { producer.start(&sender).await }));
        Self::new(stream::poll_fn(move |cx| {
            if items.is_empty() {
                // When the producer completes, it drops its sender, which ends the items.
                let _ = producing.as_mut().poll(cx);
            }
            Poll::Ready(match ready!(items.poll_next(cx)) {
                Some(item) => Some(Ok(item)),
                None => producing.as_mut().take_output().and_then(Result::err).map(Err),
            })
        }))
    }

    /// Creates a stream and its sender, which may move into a task or a thread.
    ///
    /// The channel buffers one item. If several sends run concurrently, it buffers up to one item for each of them.
    ///
    /// The sender ends the stream with [`finish`](ItemSender::finish) or [`fail`](ItemSender::fail). If the sender is dropped without
    /// either call, for example because its task returns early, is aborted or panics, the stream ends with the error [`SenderDropped`].
    ///
    /// ```
    /// # use proconsul_rpc::Streaming;
    /// fn rows() -> Streaming<u8> {
    ///     let (sender, rows) = Streaming::channel();
    ///     tokio::spawn(async move {
    ///         for row in 0..10 {
    ///             sender.send(row).await;
    ///         }
    ///         sender.finish();
    ///     });
    ///     rows
    /// }
    /// ```
    pub fn channel() -> (ItemSender<T, E>, Self)
    where
        E: From<SenderDropped>,
    {
        let (sender, items) = ItemSender::new(SendCompletion::AfterBuffering);
        let stream = Self::new(stream::poll_fn(move |cx| {
            Poll::Ready(match ready!(items.poll_next(cx)) {
                Some(item) => Some(Ok(item)),
                None => items.take_end().unwrap_or_else(|| Err(SenderDropped.into())).err().map(Err),
            })
        }));
        (sender, stream)
    }

    /// Converts the error type, for example so that a handler can return the replies of another call.
    ///
    /// ```
    /// # use proconsul_rpc::{CallError, Streaming};
    /// fn relay(replies: Streaming<u8, CallError>) -> Streaming<u8> {
    ///     replies.map_error(Into::into)
    /// }
    /// ```
    pub fn map_error<F: Send + 'static>(self, convert: impl FnMut(E) -> F + Send + 'static) -> Streaming<T, F> {
        Streaming::new(self.map_err(convert))
    }

    /// Returns the next item, or `None` at the end of the stream. This method is cancel safe, so you can use it in `select!`.
    ///
    /// # Errors
    /// Fails if the sender has ended the stream with an error, if the call was cancelled or has lost its connection, or if an item is too
    /// large or cannot be decoded.
    pub async fn message(&mut self) -> Result<Option<T>, E> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await.transpose()
    }
}

impl<T: Send + 'static> Streaming<T> {
    /// Ends the stream with an error as soon as the server begins to [stop](crate::Server::stop), so that an endless stream does not delay
    /// the shutdown. The client gets `MayHaveRun`.
    ///
    /// ```
    /// # use proconsul_rpc::{Context, Streaming};
    /// fn ticks(context: &Context) -> Streaming<u64> {
    ///     Streaming::of(0..).until_stop(context)
    /// }
    /// ```
    pub fn until_stop(mut self, context: &crate::Context) -> Self {
        let mut stopping = Box::pin(context.stopping());
        Self::new(stream::poll_fn(move |cx| match stopping.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(Some(Err(ServerStops.into()))),
            Poll::Pending => self.poll_next_unpin(cx),
        }))
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the server stops")]
pub(crate) struct ServerStops;

/// Converts the error type of a handler's reply stream to [`BoxError`].
///
/// Most streams already have that error type. Such a stream is returned as it is, so that its items do not go through an extra adapter.
pub fn boxed_errors<T: Send + 'static, E: Send + 'static>(
    mut replies: Streaming<T, E>,
    convert: impl FnMut(E) -> BoxError + Send + 'static,
) -> Streaming<T> {
    match (&mut replies as &mut dyn Any).downcast_mut::<Streaming<T>>() {
        Some(same) => Streaming(std::mem::take(&mut same.0)),
        None => replies.map_error(convert),
    }
}

impl<T, E> Stream for Streaming<T, E> {
    type Item = Result<T, E>;

    #[inline]
    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Some(items) = self.0.get_mut() else { return Poll::Ready(None) };
        let polled = items.as_mut().poll_next(cx);
        if let Poll::Ready(None | Some(Err(_))) = polled {
            *self.0.get_mut() = None;
        }
        polled
    }
}

impl<T, E> fmt::Debug for Streaming<T, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Streaming").finish_non_exhaustive()
    }
}
