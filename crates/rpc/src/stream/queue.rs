//! The queue between an `ItemSender` and the stream that yields its items.
//!
//! A `send` may stop being polled at any time without being dropped, for example in a `select!`. A waiting `send` therefore holds neither a
//! permit nor a position in a wait queue, because either would block the other sends. When the reader has emptied the queue, it wakes all
//! waiting sends at once, and each of them adds its item when it is next polled. The queue thus holds at most one item, plus one more for
//! each `send` that runs concurrently.
use std::{
    collections::VecDeque,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use parking_lot::Mutex;
use tokio::sync::Notify;

pub(super) struct ItemQueue<T, E> {
    state: Mutex<State<T, E>>,
    /// Notified when the reader takes the last queued item, and when the reader is dropped.
    emptied: Notify,
}

struct State<T, E> {
    items: VecDeque<T>,
    /// The result with which the sender has ended the stream.
    end: Option<Result<(), E>>,
    has_sender: bool,
    has_reader: bool,
    reader: Option<Waker>,
}

/// The reading half of a queue. Dropping it discards the queued items, and wakes all waiting sends.
pub(super) struct ItemReader<T, E>(Arc<ItemQueue<T, E>>);

impl<T, E> ItemQueue<T, E> {
    pub(super) fn with_reader() -> (Arc<Self>, ItemReader<T, E>) {
        let state = State { items: VecDeque::new(), end: None, has_sender: true, has_reader: true, reader: None };
        let queue = Arc::new(Self { state: Mutex::new(state), emptied: Notify::new() });
        (Arc::clone(&queue), ItemReader(queue))
    }

    /// Waits until the reader has emptied the queue once. Other sends may have filled it again when this returns.
    pub(super) async fn until_emptied(&self) {
        let emptied = self.emptied.notified();
        if !self.state.lock().items.is_empty() {
            emptied.await;
        }
    }

    /// Adds an item, or discards it if there is no reader.
    pub(super) fn push(&self, item: T) {
        let mut unread = Some(item);
        self.update(|state| state.items.extend(unread.take_if(|_| state.has_reader)));
    }

    pub(super) fn set_end(&self, end: Result<(), E>) {
        self.state.lock().end = Some(end);
    }

    pub(super) fn drop_sender(&self) {
        self.update(|state| state.has_sender = false);
    }

    pub(super) fn is_closed(&self) -> bool {
        !self.state.lock().has_reader
    }

    pub(super) async fn closed(&self) {
        loop {
            let emptied = self.emptied.notified();
            if self.is_closed() {
                return;
            }
            emptied.await;
        }
    }

    /// Applies `change` to the state, and wakes the reader after releasing the lock.
    fn update(&self, change: impl FnOnce(&mut State<T, E>)) {
        let mut state = self.state.lock();
        change(&mut state);
        let reader = state.reader.take();
        drop(state);
        if let Some(reader) = reader {
            reader.wake();
        }
    }
}

impl<T, E> ItemReader<T, E> {
    pub(super) fn is_empty(&self) -> bool {
        self.0.state.lock().items.is_empty()
    }

    /// Takes the next item. Returns `None` once the sender is gone, and all its items are taken.
    pub(super) fn poll_next(&self, cx: &mut Context<'_>) -> Poll<Option<T>> {
        let mut state = self.0.state.lock();
        let item = state.items.pop_front();
        if item.is_none() && state.has_sender {
            state.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let is_empty = state.items.is_empty();
        drop(state);
        if is_empty {
            self.0.emptied.notify_waiters();
        }
        Poll::Ready(item)
    }

    /// Takes the result with which the sender has ended the stream. Returns `None` if the sender was dropped without calling `finish` or
    /// `fail`.
    pub(super) fn take_end(&self) -> Option<Result<(), E>> {
        self.0.state.lock().end.take()
    }
}

impl<T, E> Drop for ItemReader<T, E> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.has_reader = false;
        // Drop the items only after releasing the lock, because their destructors are user code.
        let unread = std::mem::take(&mut state.items);
        drop(state);
        self.0.emptied.notify_waiters();
        drop(unread);
    }
}
