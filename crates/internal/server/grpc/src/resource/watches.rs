//! Subscribers to lists of resources.
//!
//! The store reports every entry in the order of the log, after it has applied it. A client subscribes first and takes a snapshot of the
//! store then. Its queue has every later change; it skips those that the snapshot already has. So no change is lost.
//!
//! Each queue is bounded. A client that reads more slowly than resources change is disconnected, and has to watch again. Consul does the
//! same to all clients when a snapshot is restored.
use std::{
    collections::VecDeque,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, Waker},
};

use parking_lot::Mutex;
use proconsul_state::{Applied, Follower, ResourceEvent, ResourceQuery, WatchIndex};
use prost::Message;
use slab::Slab;

/// Subscribers of one server. One more is refused.
pub const WATCHES_MAX: usize = 65_536;
/// Events in the queue of one client. One more ends its stream.
pub(crate) const WATCH_EVENTS_MAX: usize = 4096;
/// Bytes of the resources in the queue of one client. More end its stream; a single resource may be larger.
pub(crate) const WATCH_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Bytes of the resources in all queues. More end the stream of the client with the largest queue.
pub(crate) const WATCHES_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Subscribers of a server, with their queues.
#[derive(Default)]
pub(crate) struct Watches {
    state: Mutex<State>,
    /// Bytes in all queues. A resource counts once, however many queues have it.
    bytes: Arc<AtomicUsize>,
}

#[derive(Default)]
struct State {
    subscriptions: Slab<Arc<Subscription>>,
    index: WatchIndex<usize>,
}

/// List and queue of one client.
struct Subscription {
    query: ResourceQuery,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    events: VecDeque<Arc<Queued>>,
    bytes: usize,
    has_ended: bool,
    waker: Option<Waker>,
}

/// Event in one or more queues.
pub(super) struct Queued {
    pub(super) event: ResourceEvent,
    bytes: usize,
    all: Arc<AtomicUsize>,
}

impl Drop for Queued {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes, Relaxed);
    }
}

impl Watches {
    /// Subscribes to a list. `None`: there are [`WATCHES_MAX`] subscribers. The caller takes its snapshot of the store after this.
    pub(super) fn subscribe(self: &Arc<Self>, query: ResourceQuery) -> Option<Subscriber> {
        let mut state = self.state.lock();
        if state.subscriptions.len() >= WATCHES_MAX {
            return None;
        }
        let watch = query.watch();
        let subscription = Arc::new(Subscription { query, queue: Mutex::default() });
        let key = state.subscriptions.insert(Arc::clone(&subscription));
        state.index.insert(&watch, key);
        Some(Subscriber { watches: Arc::clone(self), subscription, key })
    }

    /// Returns the number of subscribers.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.state.lock().subscriptions.len()
    }

    /// Ends all streams: the server stops, or its state was replaced.
    pub(crate) fn end_all(&self) {
        self.state.lock().subscriptions.iter().for_each(|(_, subscription)| subscription.end());
    }

    fn queue(&self, state: &State, event: &ResourceEvent, affected: Vec<usize>) {
        let mut queued = None;
        for subscription in affected.into_iter().filter_map(|key| state.subscriptions.get(key)) {
            if subscription.query.matches(&event.resource) {
                let queued = queued.get_or_insert_with(|| {
                    let bytes = event.resource.encoded_len();
                    self.bytes.fetch_add(bytes, Relaxed);
                    Arc::new(Queued { event: event.clone(), bytes, all: Arc::clone(&self.bytes) })
                });
                subscription.push(queued);
            }
        }
        if queued.is_some() {
            drop(queued);
            self.enforce_bound(state);
        }
    }

    /// Ends the streams with the largest queues until [`WATCHES_BYTES_MAX`] holds.
    fn enforce_bound(&self, state: &State) {
        while self.bytes.load(Relaxed) > WATCHES_BYTES_MAX {
            let waiting =
                state.subscriptions.iter().map(|(_, subscription)| (subscription.queue.lock().bytes, subscription));
            match waiting.max_by_key(|(bytes, _)| *bytes) {
                Some((bytes, subscription)) if bytes > 0 => subscription.end(),
                _ => return,
            }
        }
    }
}

impl Follower for Watches {
    fn applied(&self, applied: &Applied) {
        let Some(event) = &applied.resource else { return };
        let state = self.state.lock();
        let mut affected = Vec::new();
        state.index.affected(&applied.changes, &mut affected);
        self.queue(&state, event, affected);
    }

    fn replaced(&self) {
        self.end_all();
    }
}

impl fmt::Debug for Watches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watches").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

impl Subscription {
    fn push(&self, event: &Arc<Queued>) {
        let mut queue = self.queue.lock();
        if queue.has_ended {
            return;
        }
        let is_full = queue.events.len() >= WATCH_EVENTS_MAX
            || (!queue.events.is_empty() && queue.bytes + event.bytes > WATCH_BYTES_MAX);
        if is_full {
            tracing::debug!(
                events = queue.events.len(),
                bytes = queue.bytes,
                "a client that follows resources is too slow"
            );
            queue.end();
        } else {
            queue.bytes += event.bytes;
            queue.events.push_back(Arc::clone(event));
        }
        queue.wake();
    }

    fn end(&self) {
        let mut queue = self.queue.lock();
        queue.end();
        queue.wake();
    }
}

impl Queue {
    fn end(&mut self) {
        (self.has_ended, self.bytes, self.events) = (true, 0, VecDeque::new());
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

/// Subscription of one client. Its drop ends it.
pub(super) struct Subscriber {
    watches: Arc<Watches>,
    subscription: Arc<Subscription>,
    key: usize,
}

impl Subscriber {
    /// Returns the query of the list.
    pub(super) fn query(&self) -> &ResourceQuery {
        &self.subscription.query
    }

    /// Returns true when the stream has ended. Events may be lost then.
    pub(super) fn has_ended(&self) -> bool {
        self.subscription.queue.lock().has_ended
    }

    /// Polls for the next event. `None`: the stream has ended.
    pub(super) fn poll_next(&self, cx: &mut Context<'_>) -> Poll<Option<Arc<Queued>>> {
        let mut queue = self.subscription.queue.lock();
        if queue.has_ended {
            return Poll::Ready(None);
        }
        match queue.events.pop_front() {
            Some(event) => {
                queue.bytes -= event.bytes;
                Poll::Ready(Some(event))
            }
            None => {
                queue.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let mut state = self.watches.state.lock();
        state.index.remove(&self.subscription.query.watch(), self.key);
        state.subscriptions.try_remove(self.key);
    }
}
