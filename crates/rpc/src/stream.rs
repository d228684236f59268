//! Streams of requests and of replies, as users see them.
pub(crate) mod frames; // the items of a stream on the wire
pub(crate) mod turns; // lets a connection write before the producer computes

use std::{
    any::Any,
    fmt,
    future::{Future, poll_fn},
    panic::resume_unwind,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll, ready},
};

use futures_util::{
    Stream, StreamExt, TryStreamExt,
    future::maybe_done,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::BoxError;

/// A stream of requests or replies of a service trait. An error is always its last item, so a stream that ends without an error is
/// complete.
///
/// In a [`service`](crate::service), an argument `Streaming<T>` makes a method client-streaming, and a reply `Streaming<T>` makes it
/// server-streaming. Flow control stops polling the sender's stream when the receiver falls behind.
///
/// Dropping the replies cancels the call. By default, a bidirectional call first sends its remaining requests. See
/// [the guide to streams](crate::guide::streams).
#[must_use = "a stream does nothing until it is read"]
pub struct Streaming<T, E = BoxError>(
    /// `None` after the end. The lock is never taken: it only makes the type `Sync`.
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

    /// Creates a stream from a future that sends the items, like a generator. The future runs only while the stream is polled. If it
    /// returns an error, that error is the stream's last item.
    ///
    /// The future may move the sender into a task or a thread. The stream is complete once the future has returned `Ok` and the sender is
    /// dropped. If the task that holds the sender panics, the stream panics too, so that the receiver does not mistake it for a complete
    /// stream.
    ///
    /// ```
    /// # use proconsul_rpc::Streaming;
    /// let steps: Streaming<u8> = Streaming::produce(async |steps| {
    ///     steps.send(50).await;
    ///     Err("the disk is full".into())
    /// });
    /// ```
    pub fn produce<F>(producer: impl FnOnce(ItemSender<T>) -> F) -> Self
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
    {
        let (sender, mut items) = mpsc::channel(1);
        let has_panicked = Arc::new(AtomicBool::new(false));
        let sender = ItemSender { _on_panic: NotePanic(Arc::clone(&has_panicked)), items: sender };
        let mut producing = Box::pin(maybe_done(producer(sender)));
        Self::new(stream::poll_fn(move |cx| {
            let has_ended = producing.as_mut().poll(cx).is_ready();
            let has_failed = producing.as_mut().output_mut().is_some_and(|result| result.is_err());
            if has_failed {
                items.close();
            }
            match ready!(items.poll_recv(cx)) {
                Some(item) => Poll::Ready(Some(Ok(item))),
                None if !has_failed && has_panicked.load(SeqCst) => {
                    resume_unwind(Box::new("the task that held the stream's sender has panicked"))
                }
                None if has_ended => Poll::Ready(producing.as_mut().take_output().and_then(Result::err).map(Err)),
                None => Poll::Pending,
            }
        }))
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

/// Converts the error of a handler's replies. Most streams have a [`BoxError`] already, and their items need not pass an adapter.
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

/// The sending half of a stream that [`Streaming::produce`] has created.
#[derive(Debug)]
pub struct ItemSender<T> {
    /// It is dropped first, so that the stream has the note when it sees the end of the items.
    _on_panic: NotePanic,
    items: mpsc::Sender<T>,
}

impl<T> ItemSender<T> {
    /// Sends an item, and waits until the stream has yielded it. That does not mean that the peer has received it. If the stream
    /// [is closed](Self::is_closed), the item is discarded.
    pub async fn send(&self, item: T) {
        let _closed = self.items.send(item).await;
        // Otherwise a producer that goes on to compute, or panics, would hold back or lose this item.
        let _taken = self.items.reserve().await;
    }

    /// Returns true if the stream was dropped, or if its producing future has failed. A task or a thread that holds the sender is not
    /// cancelled with the call, so it should check this.
    ///
    /// ```
    /// # use proconsul_rpc::Streaming;
    /// let ones: Streaming<u8> = Streaming::produce(async |ones| {
    ///     tokio::spawn(async move {
    ///         while !ones.is_closed() {
    ///             ones.send(1).await;
    ///         }
    ///     });
    ///     Ok(())
    /// });
    /// ```
    pub fn is_closed(&self) -> bool {
        self.items.is_closed()
    }

    /// Waits until the stream [is closed](Self::is_closed).
    pub async fn closed(&self) {
        self.items.closed().await;
    }
}

/// Sets its flag if a panic drops it.
#[derive(Debug)]
struct NotePanic(Arc<AtomicBool>);

impl Drop for NotePanic {
    fn drop(&mut self) {
        self.0.store(std::thread::panicking(), SeqCst);
    }
}
