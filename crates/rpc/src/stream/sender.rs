//! The sending half of a stream.
use std::{fmt, sync::Arc};

use super::queue::{ItemQueue, ItemReader};
use crate::BoxError;

/// The sending half of a stream, from [`Streaming::produce`](super::Streaming::produce) or [`Streaming::channel`](super::Streaming::channel).
#[must_use = "a sender that is dropped without `finish` or `fail` ends its stream with an error"]
pub struct ItemSender<T, E = BoxError> {
    queue: Arc<ItemQueue<T, E>>,
    completion: SendCompletion,
}

/// Selects the point at which [`ItemSender::send`] returns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SendCompletion {
    /// `send` returns as soon as the item is in the queue.
    AfterBuffering,
    /// `send` returns only after the stream has yielded the item.
    ///
    /// This is for `Streaming::produce`, where the closure that sends the items runs inside the stream's `poll_next`. If the closure
    /// continued right after queueing an item, a long computation would delay that item, and a panic would lose it.
    AfterYield,
}

impl<T, E> ItemSender<T, E> {
    pub(super) fn new(completion: SendCompletion) -> (Self, ItemReader<T, E>) {
        let (queue, reader) = ItemQueue::with_reader();
        (Self { queue, completion }, reader)
    }

    /// Sends an item, waiting if the stream's reader has not taken the previous item yet.
    ///
    /// The peer has not necessarily received the item when this returns. If the stream [is closed](Self::is_closed), the item is discarded.
    ///
    /// Several sends may run concurrently, for example rows and a heartbeat in `select!`. A send that is not being polled does not block
    /// the other sends.
    ///
    /// If you drop the future of a [channel](super::Streaming::channel)'s send before it completes, its item is not sent. In
    /// [`produce`](super::Streaming::produce), the item may still be sent.
    pub async fn send(&self, item: T) {
        // Sending to a closed stream never waits, so a loop of such sends would starve other tasks without this yield point.
        tokio::task::consume_budget().await;
        self.queue.until_emptied().await;
        self.queue.push(item);
        if self.completion == SendCompletion::AfterYield {
            self.queue.until_emptied().await;
        }
    }

    /// Ends the stream successfully. The reader still gets the items that were already sent.
    pub fn finish(self) {
        self.queue.set_end(Ok(()));
    }

    /// Ends the stream with an error. The reader gets the items that were already sent, and then the error.
    ///
    /// ```
    /// let (sender, rows) = proconsul_rpc::Streaming::<u8>::channel();
    /// sender.fail("the database has gone");
    /// ```
    pub fn fail(self, error: impl Into<E>) {
        self.queue.set_end(Err(error.into()));
    }

    /// Returns true if the stream was dropped. A task or a thread that holds the sender is not cancelled with the call, so it should check
    /// this method to know when to stop.
    ///
    /// ```
    /// # fn example(ones: proconsul_rpc::ItemSender<u8>) {
    /// tokio::spawn(async move {
    ///     while !ones.is_closed() {
    ///         ones.send(1).await;
    ///     }
    /// });
    /// # }
    /// ```
    pub fn is_closed(&self) -> bool {
        self.queue.is_closed()
    }

    /// Waits until the stream [is closed](Self::is_closed).
    pub async fn closed(&self) {
        self.queue.closed().await;
    }
}

impl<T, E> Drop for ItemSender<T, E> {
    fn drop(&mut self) {
        self.queue.drop_sender();
    }
}

impl<T, E> fmt::Debug for ItemSender<T, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ItemSender").field("is_closed", &self.is_closed()).finish_non_exhaustive()
    }
}

/// The last item of a [channel](super::Streaming::channel) whose sender was dropped without `finish` or `fail`.
///
/// A stream with a typed error needs a conversion `From<SenderDropped>` for that type.
#[derive(Debug, thiserror::Error)]
#[error(
    "the stream is incomplete: its sender was dropped without `finish` or `fail`, as by an early return or a panic"
)]
#[non_exhaustive]
pub struct SenderDropped;

/// An async closure whose future is `Send`. `AsyncFnOnce` cannot express that bound.
pub trait Producer<'s, T: 's, E: 's> {
    /// The closure's future.
    type Future: Future<Output = Result<(), E>> + Send;

    /// Calls the user's async closure, which produces a stream's items by passing them to `sender`, and returns its future.
    fn start(self, sender: &'s ItemSender<T, E>) -> Self::Future;
}

impl<'s, T: 's, E: 's, P, F> Producer<'s, T, E> for P
where
    P: FnOnce(&'s ItemSender<T, E>) -> F,
    F: Future<Output = Result<(), E>> + Send,
{
    type Future = F;

    fn start(self, sender: &'s ItemSender<T, E>) -> F {
        self(sender)
    }
}
