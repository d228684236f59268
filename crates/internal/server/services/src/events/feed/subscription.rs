//! Subscriber's end of a subscription to a feed.
use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use proconsul_proto::pbsubscribe::{Event, event::Payload};
use proconsul_stream::{CancelHandle, End, Message};
use proconsul_structs::Token;
use prost::Message as _;

use crate::{
    Rights,
    events::{
        EventBatch, Unencodable,
        messages::{framed, take, unframed},
    },
};

/// Length of several small messages that are sent together, in bytes: four frames of HTTP/2.
pub const TOGETHER_BYTES_MAX: usize = 64 * 1024;

/// Reason why a subscriber gets no further message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Ended {
    /// The subscription ended.
    #[error(transparent)]
    Ended(#[from] End),
    /// An event cannot be sent. Without it the subscriber would have another state than the store.
    #[error(transparent)]
    Unencodable(#[from] Unencodable),
}

/// Subscription to a subject. Dropping it ends the subscription.
#[derive(Debug)]
pub struct Subscription {
    events: proconsul_stream::Subscription<EventBatch>,
    pub(super) rights: Rights,
    pub(super) token: Option<Token>,
    /// Messages of the last batch that are still to be returned, with their gRPC prefixes.
    rest: Bytes,
    /// Counts the subscription until it is dropped.
    _place: SubscriptionPermit,
}

impl Subscription {
    /// Creates a subscription with all permissions.
    pub(super) fn new(events: proconsul_stream::Subscription<EventBatch>, place: SubscriptionPermit) -> Self {
        Self { events, rights: Rights::default(), token: None, rest: Bytes::new(), _place: place }
    }

    /// Returns a handle that ends this subscription from elsewhere.
    pub fn cancel_handle(&self) -> CancelHandle {
        self.events.cancel_handle()
    }

    /// Permissions of the subscriber.
    pub fn rights(&self) -> &Rights {
        &self.rights
    }

    /// Token of the request; `None` for an anonymous one, and within the server.
    pub fn token(&self) -> Option<&Token> {
        self.token.as_ref()
    }

    /// Returns the next message, with all events of a batch whatever the permissions, or notes the task to wake when there is one.
    ///
    /// # Errors
    /// The end of the subscription, with its reason. Later calls return it again.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Message<EventBatch>, End>> {
        self.events.poll_next(cx)
    }

    /// Returns the next message as it is sent: an encoded `subscribe.Event` with the events that the subscriber may read.
    ///
    /// # Errors
    /// There is no further message.
    pub fn poll_encoded(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, Ended>> {
        self.poll_framed(cx).map_ok(|message| unframed(&message))
    }

    /// Like [`poll_encoded`](Self::poll_encoded), with the prefix of a gRPC message. Subscribers with equal permissions share the bytes.
    ///
    /// # Errors
    /// There is no further message.
    pub fn poll_framed(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, Ended>> {
        ready!(self.poll_rest(cx))?;
        Poll::Ready(Ok(take(&mut self.rest, 0)))
    }

    /// Like [`poll_framed`](Self::poll_framed), with the messages behind the first that are there already, up to
    /// [`TOGETHER_BYTES_MAX`]. A client that receives many small pieces spends its time on them, or takes them for an attack.
    ///
    /// # Errors
    /// There is no further message.
    pub fn poll_together(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, Ended>> {
        ready!(self.poll_rest(cx))?;
        Poll::Ready(Ok(take(&mut self.rest, TOGETHER_BYTES_MAX)))
    }

    /// Waits until there are messages in `rest`.
    fn poll_rest(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Ended>> {
        if !self.rest.is_empty() && !self.cancel_handle().is_open() {
            self.rest.clear();
        }
        while self.rest.is_empty() {
            self.rest = match ready!(self.poll_next(cx))? {
                Message::NewSnapshotToFollow => mark(0, Payload::NewSnapshotToFollow(true)),
                Message::EndOfSnapshot { index } => mark(index, Payload::EndOfSnapshot(true)),
                Message::Batch(batch) => {
                    let visible =
                        batch.framed_for(&self.rights).inspect_err(|_| self.cancel_handle().end(End::Reset))?;
                    visible.unwrap_or_default()
                }
            };
        }
        Poll::Ready(Ok(()))
    }

    /// Waits for the next message. Otherwise like [`poll_next`](Self::poll_next). Dropping the future loses nothing.
    ///
    /// # Errors
    /// The end of the subscription, with its reason.
    pub async fn next(&mut self) -> Result<Message<EventBatch>, End> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// Waits for the next message. Otherwise like [`poll_encoded`](Self::poll_encoded). Dropping the future loses nothing.
    ///
    /// # Errors
    /// There is no further message.
    pub async fn next_encoded(&mut self) -> Result<Bytes, Ended> {
        poll_fn(|cx| self.poll_encoded(cx)).await
    }
}

/// Encodes a mark between events. Private topics have the same ones.
fn mark(index: u64, payload: Payload) -> Bytes {
    framed(&Event { index, payload: Some(payload) }.encode_to_vec())
}

/// Count of the subscriptions to a feed.
pub(super) struct SubscriptionPermits {
    taken: AtomicUsize,
    max: usize,
}

/// One subscription in the count.
pub(super) struct SubscriptionPermit(Arc<SubscriptionPermits>);

impl SubscriptionPermits {
    pub(super) fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { taken: AtomicUsize::new(0), max })
    }

    /// Counts a subscription. `None` if there are too many.
    pub(super) fn take(self: &Arc<Self>) -> Option<SubscriptionPermit> {
        let more = |taken| (taken < self.max).then_some(taken + 1);
        self.taken.try_update(Relaxed, Relaxed, more).ok().map(|_| SubscriptionPermit(Arc::clone(self)))
    }
}

impl Drop for SubscriptionPermit {
    fn drop(&mut self) {
        self.0.taken.fetch_sub(1, Relaxed);
    }
}

impl std::fmt::Debug for SubscriptionPermit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SubscriptionPermit")
    }
}
