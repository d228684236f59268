//! Publishes the changes of a store to the subscribers of subjects.
mod pending; // subjects with changes that are not published yet
mod subscription; // subscriber's end
mod tokens; // subscriptions by token

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use proconsul_proto::pbsubscribe::SubscribeRequest;
use proconsul_state::{Applied, Comparison, Follower, Snapshot, Store, WatchSet};
use proconsul_stream::{Counts, End, Limits, Publisher, Wakes};
use proconsul_structs::Token;
use tokio::{
    sync::Notify,
    time::{Instant, MissedTickBehavior, interval},
};

use pending::Pending;
use subscription::SubscriptionPermits;
pub use subscription::{Ended, Subscription, TOGETHER_BYTES_MAX};
use tokens::Tokens;

use super::{EventBatch, Refused, Subject, diff, read, watches};
use crate::{Authorizers, Rights};

/// Default limit of subscriptions to a feed. A further one is refused.
pub const SUBSCRIPTIONS_MAX: usize = 1_000_000;

/// Interval at which subjects without subscribers, and what is past its time, are forgotten.
const PRUNE_EVERY: Duration = Duration::from_secs(5);

/// Publishes the changes of a state store to subscribers.
///
/// Applying a log entry does not build events. The feed only notes which subjects the entry may have changed, using the same watches as
/// blocking queries. Later, [`catch_up`](Self::catch_up) compares the snapshot that was published last with the newest snapshot, once for
/// each noted subject, and publishes the differences. Several entries that were applied in between become one batch of events.
///
/// For example, a client subscribes to the health of `web` at index 10. Entry 11 registers the instance `web-2`, entry 12 writes a key,
/// and entry 13 marks the check of `web-2` as critical. Entries 11 and 13 match the subject's watches. If the feed runs only after entry
/// 13, the client gets one event, at index 13: `web-2` with its critical check. Its view then equals a full read at index 13.
pub struct Feed {
    /// Locked before `pending`.
    state: Mutex<State>,
    pending: Mutex<Pending>,
    store: Arc<Store>,
    work: Notify,
    places: Arc<SubscriptionPermits>,
}

struct State {
    publisher: Publisher<Subject, EventBatch>,
    tokens: Tokens,
    closed: bool,
}

impl Follower for Feed {
    fn applied(&self, applied: &Applied) {
        self.applied_all(std::slice::from_ref(applied));
    }

    fn applied_all(&self, applied: &[Applied]) {
        if self.pending.lock().add(applied, self.store.snapshot()) {
            self.work.notify_one();
        }
    }

    fn replaced(&self) {
        self.pending.lock().replace(self.store.snapshot());
        self.work.notify_one();
    }
}

impl Feed {
    /// Creates a feed that follows `store`. [`run`](Self::run) publishes its changes.
    pub fn new(store: &Arc<Store>) -> Arc<Self> {
        Self::bounded(store, Limits::default(), SUBSCRIPTIONS_MAX)
    }

    /// Like [`new`](Self::new), with other bounds.
    pub fn bounded(store: &Arc<Store>, limits: Limits, subscriptions_max: usize) -> Arc<Self> {
        let state = State { publisher: Publisher::new(limits), tokens: Tokens::default(), closed: false };
        let feed = Arc::new(Self {
            state: Mutex::new(state),
            pending: Mutex::new(Pending::new(store.snapshot())),
            store: Arc::clone(store),
            work: Notify::new(),
            places: SubscriptionPermits::new(subscriptions_max),
        });
        store.follow(&feed);
        // An entry may have been applied since the snapshot was taken.
        feed.replaced();
        feed
    }

    /// Subscribes as a request of `subscribe.StateChangeSubscription` asks, except that its datacenter is not looked at. The
    /// subscription is ended when the permissions of its token change.
    ///
    /// # Errors
    /// The token is unknown, the request has no subject that exists, or there are too many subscriptions.
    pub fn serve(&self, request: &SubscribeRequest, authorizers: &dyn Authorizers) -> Result<Subscription, Refused> {
        let token = (!request.token.is_empty()).then(|| Token::new(request.token.as_str()));
        let rights = authorizers.of(token.as_ref()).map_err(Refused::Token)?;
        self.serve_resolved(request, token, &rights, authorizers)
    }

    /// Like [`serve`](Self::serve), for a caller that has resolved the request's `token` to `rights`.
    ///
    /// # Errors
    /// As [`serve`](Self::serve).
    pub fn serve_resolved(
        &self,
        request: &SubscribeRequest,
        token: Option<Token>,
        rights: &Rights,
        authorizers: &dyn Authorizers,
    ) -> Result<Subscription, Refused> {
        let subject = Subject::of(request)?;
        let mut subscription = self.subscribe(&subject, request.index)?;
        self.state.lock().tokens.add(token.as_ref(), rights.version(), subscription.cancel_handle());
        // The token is resolved again now that the subscription is registered: a change of its permissions since the first
        // resolution could not have closed the subscription.
        let rights = authorizers.watching(token.as_ref(), &self.store.snapshot(), &mut WatchSet::off());
        subscription.rights = rights.map_err(Refused::Token)?;
        subscription.token = token;
        Ok(subscription)
    }

    /// Subscribes with all permissions, for use within the server. `after` is the index that the subscriber has, zero for none.
    ///
    /// # Errors
    /// There are too many subscriptions.
    pub fn subscribe(&self, subject: &Subject, after: u64) -> Result<Subscription, Refused> {
        let place = SubscriptionPermits::take(&self.places).ok_or(Refused::TooMany)?;
        let mut wakes = Wakes::default();
        let mut state = self.state.lock();
        let at = self.publish(&mut state, &mut wakes);
        let now = Instant::now().into_std();
        let events = state.publisher.subscribe(subject, after, now, || read(&at, subject));
        self.watch(subject, &at);
        self.pending.lock().finish();
        if state.closed {
            events.cancel_handle().end(End::Stopped);
        }
        drop(state);
        wakes.wake();
        Ok(Subscription::new(events, place))
    }

    /// Publishes all changes that the store shows. A subscription does so first, so that it has every write that was acknowledged
    /// before.
    pub fn catch_up(&self) {
        let mut wakes = Wakes::default();
        let mut state = self.state.lock();
        self.publish(&mut state, &mut wakes);
        self.pending.lock().finish();
        drop(state);
        wakes.wake();
    }

    /// Publishes changes as they come, until the future is dropped. One such future runs per feed.
    pub async fn run(self: Arc<Self>) {
        let mut prune = interval(PRUNE_EVERY);
        prune.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = self.work.notified() => self.unless_it_panics(Self::catch_up),
                _ = prune.tick() => self.unless_it_panics(Self::prune),
            }
        }
    }

    /// Ends all subscriptions, and every later one at once: the server stops.
    pub fn close(&self) {
        let mut state = self.state.lock();
        state.closed = true;
        state.publisher.reset_all(End::Stopped);
    }

    /// Closes the subscriptions whose token's permissions have changed. This is for tokens that are cached from the primary datacenter:
    /// they are not in the state store, so no log entry reports their changes.
    pub(crate) fn review(&self, authorizers: &dyn Authorizers) {
        let (at, tokens) = (self.store.snapshot(), self.state.lock().tokens.distinct());
        let version = |token: Token| {
            let rights = authorizers.watching(Some(&token), &at, &mut WatchSet::off());
            (token, rights.ok().and_then(|rights| rights.version()))
        };
        let versions = tokens.into_iter().map(version).collect();
        self.state.lock().tokens.end_outdated(&versions);
    }

    /// Returns the current figures.
    pub fn counts(&self) -> Counts {
        self.state.lock().publisher.counts()
    }

    /// Publishes the changes up to a snapshot, which it returns. The caller calls [`Pending::finish`] when it no longer needs that
    /// snapshot to be the latest published snapshot.
    fn publish(&self, state: &mut State, wakes: &mut Wakes) -> Arc<Snapshot> {
        let work = self.pending.lock().take();
        if work.replaced {
            state.publisher.reset_all(End::Reset);
        }
        let compared = Comparison::new(&work.published, &work.newest);
        for (subject, index) in &work.subjects {
            if !state.publisher.has_subscribers(subject) {
                self.pending.lock().forget(subject);
                continue;
            }
            // `index` belongs to the last entry that matched the subject's old watches. If the subject now watches other records, such as
            // the node of a new instance, a later entry may have changed these records unnoticed. The batch then gets the newest index.
            let depends_on_more = self.watch(subject, &work.newest);
            let index = if depends_on_more { work.newest.index } else { *index };
            match diff(&compared, subject, index) {
                Some(batch) if batch.is_one_message() => {
                    state.publisher.publish_quietly(subject, batch, wakes);
                }
                // A subscriber would expose a state between two indexes if the batch took several messages, so it gets a new snapshot.
                Some(_) => state.publisher.reset(subject, End::Reset),
                None => {}
            }
        }
        if work.rights {
            state.tokens.end_changed(&compared);
        }
        work.newest
    }

    /// Watches what a subject depends on in the state that its subscribers have. True if that has changed.
    fn watch(&self, subject: &Subject, at: &Arc<Snapshot>) -> bool {
        let mut found = WatchSet::new();
        watches(at, subject, &mut found);
        self.pending.lock().watch(subject, &found, at)
    }

    fn prune(&self) {
        let mut state = self.state.lock();
        let forgotten = state.publisher.prune(Instant::now().into_std());
        let open = state.publisher.counts().subscribers;
        state.tokens.prune_to(open);
        let mut pending = self.pending.lock();
        forgotten.iter().for_each(|subject| pending.forget(subject));
    }

    /// Ends all subscriptions if the work panics, since some may have missed an event. The feed goes on.
    fn unless_it_panics(&self, work: impl FnOnce(&Self)) {
        if catch_unwind(AssertUnwindSafe(|| work(self))).is_err() {
            tracing::error!("publishing events panicked");
            self.state.lock().publisher.reset_all(End::Reset);
        }
    }
}

impl std::fmt::Debug for Feed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Feed").field("counts", &self.counts()).finish_non_exhaustive()
    }
}
