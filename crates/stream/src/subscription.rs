//! The handles for reading and for cancelling a subscription.
use std::{
    fmt,
    future::poll_fn,
    sync::{Arc, Weak},
    task::{Context, Poll},
};

use crate::{
    Batch, End, Message,
    subject::{Cursor, Subject, SubjectState},
    subscribers::SlotKey,
};

/// The handle from which a subscriber reads messages. Dropping it closes the subscription.
pub struct Subscription<B> {
    subject: Arc<Subject<B>>,
    key: SlotKey,
    cursor: Cursor,
}

impl<B> Subscription<B> {
    /// Adds a subscriber to a subject. Its cursor is set before it is first polled.
    pub(crate) fn new(subject: &Arc<Subject<B>>) -> Self {
        let key = subject.lock().add_subscriber();
        Self { subject: Arc::clone(subject), key, cursor: Cursor::START }
    }

    /// Sets where this subscription starts reading. The closure `place` picks that position from the topic's locked state. Returns false,
    /// and changes nothing, if the closure returns `None`.
    pub(crate) fn place(&mut self, place: impl FnOnce(&mut SubjectState<B>) -> Option<Cursor>) -> bool {
        let placed = place(&mut self.subject.lock());
        placed.map(|cursor| self.cursor = cursor).is_some()
    }
}

impl<B: Batch> Subscription<B> {
    /// Returns the next message. If there is none yet, the task is woken when one arrives.
    ///
    /// # Errors
    /// The subscription was closed, for the reason in the error. Unread messages are lost, and later calls return the
    /// same error.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Message<B>, End>> {
        let mut state = self.subject.lock();
        match state.next(self.key, &mut self.cursor).transpose() {
            Some(result) => Poll::Ready(result),
            None => {
                let replaced = state.wait(self.key, cx.waker());
                // Release the lock first: dropping a waker can drop a task that owns another subscription to the same topic, whose
                // destructor takes this lock.
                drop(state);
                drop(replaced);
                Poll::Pending
            }
        }
    }

    /// Waits for the next message. This method is cancel-safe.
    ///
    /// # Errors
    /// As [`poll_next`](Self::poll_next).
    pub async fn next(&mut self) -> Result<Message<B>, End> {
        poll_fn(|cx| self.poll_next(cx)).await
    }
}

impl<B: Send + Sync + 'static> Subscription<B> {
    /// Returns a handle that cancels this subscription from another task.
    pub fn cancel_handle(&self) -> CancelHandle {
        let subject: Weak<Subject<B>> = Arc::downgrade(&self.subject);
        CancelHandle { subject, key: self.key }
    }
}

impl<B> Drop for Subscription<B> {
    fn drop(&mut self) {
        let waker = self.subject.lock().remove_subscriber(self.key, &self.cursor);
        drop(waker);
    }
}

impl<B> fmt::Debug for Subscription<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").field("cursor", &self.cursor).finish_non_exhaustive()
    }
}

/// Handle that cancels one subscription. It holds a weak reference, so it keeps no events in memory.
#[derive(Clone)]
pub struct CancelHandle {
    subject: Weak<dyn Endable>,
    key: SlotKey,
}

impl CancelHandle {
    /// Cancels the subscription for the reason `why`, and wakes its task. It does nothing if the subscription has ended.
    pub fn end(&self, why: End) {
        if let Some(subject) = self.subject.upgrade() {
            subject.end(self.key, why);
        }
    }

    /// True until the subscription ends.
    pub fn is_open(&self) -> bool {
        self.subject.upgrade().is_some_and(|subject| subject.is_open(self.key))
    }
}

impl fmt::Debug for CancelHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CancelHandle").field("is_open", &self.is_open()).finish()
    }
}

/// The operations on a topic's shared state that [`CancelHandle`] needs. As a trait object, it erases the event type, so that the handle
/// need not be generic.
trait Endable: Send + Sync {
    fn end(&self, key: SlotKey, why: End);
    fn is_open(&self, key: SlotKey) -> bool;
}

impl<B: Send + Sync> Endable for Subject<B> {
    fn end(&self, key: SlotKey, why: End) {
        let waker = self.lock().end(key, why);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    fn is_open(&self, key: SlotKey) -> bool {
        self.lock().is_open(key)
    }
}
