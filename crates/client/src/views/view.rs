//! A materialized view: a local copy of server state that a background task keeps current from an event subscription. Readers can get the
//! current state, or wait for a newer one.
use std::{fmt, hash::Hash, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::BoxStream};
use parking_lot::Mutex;
use proconsul_bexpr::FilterError;
use proconsul_proto::pbsubscribe::SubscribeRequest;
use proconsul_stream::{Effect, Fold, Reading, View as Core};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tonic::{Code, Status};

use super::{
    error::{ViewError, is_passing, is_refusal},
    source::Source,
    update::Update,
    usage::{Handle, HandleCount},
};
use crate::Backoff;

/// The default backoff before a view resubscribes after its subscription has failed. As in Consul, the first failure is retried at once.
pub const VIEW_BACKOFF: Backoff = Backoff { first: Duration::from_millis(400), most: Duration::from_secs(60) };
/// By default, a view's resubscription backoff is reset after a subscription has lasted this long.
pub const VIEW_RESET: Duration = Duration::from_secs(30);
/// How long a view in [`Views`](super::Views) stays subscribed without readers. This is Consul's value.
pub const IDLE_TTL: Duration = Duration::from_secs(20 * 60);

/// If a subscription that resumes after an error stays open for this long, it counts as successful even without an event, and the error
/// that readers see is cleared.
const RESUMED_AFTER: Duration = Duration::from_secs(1);

/// Describes what a view contains: the subscription to open, and how to fold its events into a state.
pub trait Topic: Clone + fmt::Debug + Eq + Hash + Send + Sync + 'static {
    /// The type of the local copy of the subscribed data. It applies each streamed event to itself, and produces the value that readers
    /// get.
    type Fold: Fold<Event = Update, Output: Send + Sync> + Send + 'static;

    /// Returns the subscription request. The view fills in the index from which to resume.
    fn request(&self) -> SubscribeRequest;

    /// Returns an empty local copy of the subscribed data, to which the streamed events will be applied.
    ///
    /// # Errors
    /// The filter expression is invalid.
    fn fold(&self) -> Result<Self::Fold, FilterError>;
}

/// The value that readers get from a subscription to `T`, such as the list of a service's instances.
pub type Output<T> = <<T as Topic>::Fold as Fold>::Output;

/// The settings for resubscribing and caching materialized views, which are local copies of server state that events keep current.
#[derive(Clone, Debug)]
pub struct ViewOptions {
    /// The backoff before a view resubscribes after a failure. The default is [`VIEW_BACKOFF`].
    pub backoff: Backoff,
    /// How long a subscription must last for the backoff to be reset. The default is [`VIEW_RESET`].
    pub reset: Duration,
    /// How long a cached view stays subscribed after its last reader is gone. The default is [`IDLE_TTL`].
    pub idle_ttl: Duration,
    /// The maximum number of views in a [`Views`](super::Views) cache. The default is [`VIEWS_MAX`](super::VIEWS_MAX).
    pub views_max: usize,
    /// The source of random numbers for the jitter of the backoff. Tests can replace it.
    pub random: fn() -> u64,
}

impl Default for ViewOptions {
    fn default() -> Self {
        let views_max = super::VIEWS_MAX;
        Self { backoff: VIEW_BACKOFF, reset: VIEW_RESET, idle_ttl: IDLE_TTL, views_max, random: || fastrand::u64(..) }
    }
}

/// The state of a topic, kept up to date by a subscription. Clones share the view, so it can have any number of
/// readers.
///
/// When its subscription ends, the view subscribes again, and resumes from its last index if the server allows that.
/// Otherwise it receives a new snapshot, and readers wait until that is complete. The view stops when its last clone is
/// dropped, unless it belongs to [`Views`](super::Views).
pub struct View<T: Topic> {
    shared: Arc<Shared<T>>,
    _handle: Handle,
}

/// The state of a materialized view, shared between its readers and the background task that applies the streamed events.
pub(super) struct Shared<T: Topic> {
    topic: T,
    core: Mutex<Core<T::Fold>>,
    /// Notifies readers. It is set to `None` for every new state, and to `Some` for a failure that readers should see.
    told: watch::Sender<Option<ViewError>>,
    pub(super) usage: Arc<HandleCount>,
}

impl<T: Topic> View<T> {
    /// Starts a standalone view. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// The topic's filter expression is invalid.
    pub fn start(topic: T, source: Arc<dyn Source>, options: ViewOptions) -> Result<Self, FilterError> {
        let shared = Shared::new(topic, false)?;
        let view = Self::of(&shared);
        tokio::spawn(async move {
            let usage = Arc::clone(&shared.usage);
            tokio::select! {
                () = shared.follow(source, options) => {}
                () = usage.idle(Duration::ZERO) => {}
            }
        });
        Ok(view)
    }

    /// Returns a new reader's handle to a view that is already running.
    pub(super) fn of(shared: &Arc<Shared<T>>) -> Self {
        Self { shared: Arc::clone(shared), _handle: shared.usage.handle() }
    }

    /// Returns the view's topic.
    pub fn topic(&self) -> &T {
        &self.shared.topic
    }

    /// Returns the current state without waiting, or `None` while the first or a later snapshot is incomplete.
    pub fn now(&self) -> Option<Reading<Output<T>>> {
        self.shared.read(|_| true)
    }

    /// Waits for a state whose index is higher than `after`. With 0, any state will do. This method is cancel-safe.
    ///
    /// As in a blocking query, the index may go backwards after a restore of the servers. A loop over this method
    /// would then miss the restored state, so follow a view with [`states`](Self::states).
    ///
    /// # Errors
    /// The subscription failed during the wait, either with an error that a retry is unlikely to fix, or for the second
    /// time in a row. The view keeps retrying, so you can call this again to wait longer.
    pub async fn newer_than(&self, after: u64) -> Result<Reading<Output<T>>, ViewError> {
        self.wait_for(|index| index > after).await
    }

    /// Waits for a state whose index differs from `last`. It is higher, or lower if the servers were restored from a
    /// backup.
    ///
    /// # Errors
    /// See [`newer_than`](Self::newer_than).
    pub async fn other_than(&self, last: u64) -> Result<Reading<Output<T>>, ViewError> {
        self.wait_for(|index| index != last).await
    }

    /// Returns an endless stream of the view's states.
    ///
    /// It also yields a new snapshot that has the same index as the previous state, as happens when the token's
    /// permissions change. States that arrive faster than they are read are skipped. The errors are the same as for
    /// [`newer_than`](Self::newer_than).
    pub fn states(&self) -> BoxStream<'static, Result<Reading<Output<T>>, ViewError>> {
        let mut told = self.shared.told.subscribe();
        told.mark_changed();
        let states = futures_util::stream::unfold((self.clone(), told), |(view, mut told)| async move {
            loop {
                told.changed().await.ok()?;
                let failure = told.borrow_and_update().clone();
                if let Some(state) = failure.map(Err).or_else(|| view.now().map(Ok)) {
                    return Some((state, (view, told)));
                }
            }
        });
        states.boxed()
    }

    async fn wait_for(&self, fits: impl Fn(u64) -> bool) -> Result<Reading<Output<T>>, ViewError> {
        let mut told = self.shared.told.subscribe();
        let mut failure = None;
        loop {
            if let Some(reading) = self.shared.read(&fits) {
                return Ok(reading);
            }
            if let Some(failure) = failure {
                return Err(failure);
            }
            let _ = told.changed().await; // the sender is in `self`, so this is never an error
            failure = told.borrow_and_update().clone();
        }
    }
}

impl<T: Topic> Shared<T> {
    pub(super) fn new(topic: T, stays: bool) -> Result<Arc<Self>, FilterError> {
        let core = Mutex::new(Core::new(topic.fold()?));
        Ok(Arc::new(Self { topic, core, told: watch::Sender::new(None), usage: HandleCount::new(stays) }))
    }

    pub(super) fn topic(&self) -> &T {
        &self.topic
    }

    /// Returns the state if it is complete and `fits` accepts its index.
    fn read(&self, fits: impl Fn(u64) -> bool) -> Option<Reading<Output<T>>> {
        let mut core = self.core.lock();
        if fits(core.index()) { core.newer_than(0) } else { None }
    }

    /// Keeps the view's state current, by subscribing again with backoff whenever its subscription ends. It never returns.
    pub(super) async fn follow(&self, source: Arc<dyn Source>, options: ViewOptions) {
        let mut failures = 0_u32;
        let mut seen = 0;
        loop {
            let began = Instant::now();
            let error = self.subscribe(&*source, &mut seen, failures).await;
            failures = if began.elapsed() >= options.reset { 1 } else { failures.saturating_add(1) };
            let pause = options.backoff.pause(failures - 1, (options.random)());
            tracing::debug!(topic = ?self.topic, %error, ?pause, "the subscription has ended");
            if failures > 1 || !is_passing(&error) {
                self.told.send_replace(Some(error));
            }
            sleep(pause).await;
        }
    }

    /// Follows one subscription to its end, and returns the reason. `seen` is the index of the last state that readers could get.
    async fn subscribe(&self, source: &dyn Source, seen: &mut u64, failures: u32) -> ViewError {
        let index = self.core.lock().subscribe();
        let request = SubscribeRequest { index, ..self.topic.request() };
        let mut messages = match source.resubscribe(request, *seen, failures).await {
            Ok(messages) => messages,
            Err(status) => return self.ended(status),
        };
        loop {
            // A subscription that resumes at the current index sends no event, so the error of the previous subscription would stay
            // published to readers. Clear that error once the new subscription has lasted for `RESUMED_AFTER`.
            let has_failed = index > 0 && self.told.borrow().is_some();
            let next =
                if has_failed { timeout(RESUMED_AFTER, messages.next()).await } else { Ok(messages.next().await) };
            let Ok(next) = next else {
                self.told.send_replace(None);
                continue;
            };
            let message = match next {
                Some(Ok(message)) => message,
                Some(Err(status)) => {
                    // The server has reset the subscription, as it does when it restores a backup. A lower index is
                    // then expected, and must not be mistaken for a server that lags.
                    if status.code() == Code::Aborted {
                        *seen = 0;
                    }
                    return self.ended(status);
                }
                None => return self.ended(Status::unavailable("the subscription has ended")),
            };
            let effect = self.core.lock().receive(&message);
            match effect {
                Ok(Effect::Published) => {
                    *seen = self.core.lock().index();
                    self.told.send_replace(None);
                }
                Ok(Effect::Discarded | Effect::Nothing) => {}
                Err(violation) => return ViewError::Violation(Arc::new(violation)),
            }
        }
    }

    /// Converts the status that ended a subscription to an error.
    ///
    /// The view's state is discarded if the server has reset the subscription (`ABORTED`), because the state may then be wrong. It is also
    /// discarded if the server has rejected the subscription, because the ACL token may have lost the permission to see it.
    fn ended(&self, status: Status) -> ViewError {
        if status.code() == Code::Aborted || is_refusal(&status) {
            self.core.lock().discard();
        }
        ViewError::Ended(Arc::new(status))
    }
}

impl<T: Topic> Clone for View<T> {
    fn clone(&self) -> Self {
        Self::of(&self.shared)
    }
}

impl<T: Topic> fmt::Debug for View<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let index = self.shared.core.lock().index();
        f.debug_struct("View").field("topic", &self.shared.topic).field("index", &index).finish_non_exhaustive()
    }
}
