//! A view: state that follows a subscription, and its readers.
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
    usage::{Handle, Usage},
};
use crate::Backoff;

/// Pauses between subscriptions of a view, from the second failure in a row on; as in Consul. After the first there is none.
pub const VIEW_BACKOFF: Backoff = Backoff { first: Duration::from_millis(400), most: Duration::from_secs(60) };
/// Length of a subscription after which its end is the first failure again.
pub const VIEW_RESET: Duration = Duration::from_secs(30);
/// Time that a view of a store stays without readers; as in Consul.
pub const IDLE_TTL: Duration = Duration::from_secs(20 * 60);

/// Time after which a subscription that continues without events counts as accepted.
const RESUMED_AFTER: Duration = Duration::from_secs(1);

/// Content of a view: a subscription, and the way to fold its events.
pub trait Topic: Clone + fmt::Debug + Eq + Hash + Send + Sync + 'static {
    /// Folds the events.
    type Fold: Fold<Event = Update, Output: Send + Sync> + Send + 'static;

    /// Returns the subscription. The view sets its index.
    fn request(&self) -> SubscribeRequest;

    /// Returns an empty state.
    ///
    /// # Errors
    /// The filter expression is invalid.
    fn fold(&self) -> Result<Self::Fold, FilterError>;
}

/// Value that readers of a topic get.
pub type Output<T> = <<T as Topic>::Fold as Fold>::Output;

/// Settings of views.
#[derive(Clone, Debug)]
pub struct ViewOptions {
    /// See [`VIEW_BACKOFF`].
    pub backoff: Backoff,
    /// See [`VIEW_RESET`].
    pub reset: Duration,
    /// See [`IDLE_TTL`].
    pub idle_ttl: Duration,
    /// Number of views of a store; see [`VIEWS_MAX`](super::VIEWS_MAX).
    pub views_max: usize,
    /// Source of random numbers for the jitter of pauses; tests replace it.
    pub random: fn() -> u64,
}

impl Default for ViewOptions {
    fn default() -> Self {
        let views_max = super::VIEWS_MAX;
        Self { backoff: VIEW_BACKOFF, reset: VIEW_RESET, idle_ttl: IDLE_TTL, views_max, random: || fastrand::u64(..) }
    }
}

/// State of a topic, kept up to date by a subscription. Clones are the same view, with any number of readers.
///
/// The view subscribes again when its subscription ends, and then continues where it was if the server can. Readers wait while a new
/// snapshot is read. It ends with its last clone, unless it belongs to [`Views`](super::Views).
pub struct View<T: Topic> {
    shared: Arc<Shared<T>>,
    _handle: Handle,
}

/// State of a view that its task and its readers share.
pub(super) struct Shared<T: Topic> {
    topic: T,
    core: Mutex<Core<T::Fold>>,
    /// Told of every new state, and of failures that readers should know.
    told: watch::Sender<Option<ViewError>>,
    pub(super) usage: Arc<Usage>,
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

    /// Returns a handle of a view that runs.
    pub(super) fn of(shared: &Arc<Shared<T>>) -> Self {
        Self { shared: Arc::clone(shared), _handle: shared.usage.handle() }
    }

    /// Content of the view.
    pub fn topic(&self) -> &T {
        &self.shared.topic
    }

    /// The state as it is now, without waiting; `None` until the first snapshot is complete, and while a new one is read.
    pub fn now(&self) -> Option<Reading<Output<T>>> {
        self.shared.read(|_| true)
    }

    /// Waits for a state with a higher index than `after`. With 0, any state will do. Dropping the future loses nothing.
    ///
    /// As in a blocking query, the index may go backwards after a restore of the servers. A loop over this method
    /// would then miss the restored state, so follow a view with [`states`](Self::states).
    ///
    /// # Errors
    /// A subscription failed while this waited, in a way that a further attempt is unlikely to change, or for the second time in a
    /// row. The view goes on trying: call this again to wait longer.
    pub async fn newer_than(&self, after: u64) -> Result<Reading<Output<T>>, ViewError> {
        self.wait_for(|index| index > after).await
    }

    /// Waits for a state with another index than `last`: a higher one, or a lower one after a restore of the servers.
    ///
    /// # Errors
    /// See [`newer_than`](Self::newer_than).
    pub async fn other_than(&self, last: u64) -> Result<Reading<Output<T>>, ViewError> {
        self.wait_for(|index| index != last).await
    }

    /// Follows every state of the view, including a new snapshot that has the index of the previous state, as after a change of the
    /// token's permissions. States that follow each other faster than they are read are skipped. Errors are as for
    /// [`newer_than`](Self::newer_than), and the stream never ends.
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
        Ok(Arc::new(Self { topic, core, told: watch::Sender::new(None), usage: Usage::new(stays) }))
    }

    pub(super) fn topic(&self) -> &T {
        &self.topic
    }

    /// Returns the state if it is complete and its index fits.
    fn read(&self, fits: impl Fn(u64) -> bool) -> Option<Reading<Output<T>>> {
        let mut core = self.core.lock();
        if fits(core.index()) { core.newer_than(0) } else { None }
    }

    /// Keeps the state up to date. Does not return.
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
            // A subscription that continues at the current index sends nothing, and the readers' last item must not stay an error.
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
                    // The server itself has reset the subscription, as it does at a restore.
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

    /// Takes the end of a subscription. After a reset or a refusal the state may be wrong, or not for this token any more.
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
