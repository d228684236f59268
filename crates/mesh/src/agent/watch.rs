//! Watches resources of the Consul agent's HTTP API. For each resource, one background task fetches the changes and publishes them to all
//! readers.
//!
//! The task normally makes blocking queries. If the [pool](super::pool) allows no further blocking query, the task watches the request's
//! *signals* instead. These are a few shared resources, such as the list of all services, that change whenever the watched resource may
//! have changed. After each such change, the task reads its resource again.
use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt, future::select_all};
use tokio::{
    sync::watch,
    task::AbortHandle,
    time::{Instant, sleep, sleep_until},
};

use super::{Reply, Request, Retries, Session, pool::Pool};
use crate::{Agent, Error};

/// The wait time of a blocking query (a long poll). It also roughly limits how long a dead connection can go unnoticed, and how long a
/// watch without its own blocking query can miss a change.
const WAIT: Duration = Duration::from_secs(60);

/// The minimum time between the starts of two consecutive blocking queries of one watch.
const QUERY_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// The minimum time between two reads by a watch that saves a connection by not running its own blocking query.
///
/// Such a watch rereads its data whenever a summary list, such as the list of all services, changes.
const READ_INTERVAL_MIN: Duration = Duration::from_millis(500);

/// The delay before a failed read is retried by a watch that rereads its data when a summary list (such as the list of all services)
/// changes, instead of running a blocking query.
///
/// It retries earlier if such a list changes, or becomes readable again.
const READ_RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The result of a watch's latest request, or `None` if no request has finished yet.
type Latest = Option<Result<Arc<Reply>, Arc<Error>>>;

/// The state that all readers of one watch share. Its background task is aborted when the last reader is dropped.
pub(super) struct Shared {
    latest: watch::Sender<Latest>,
    task: AbortHandle,
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A handle through which one reader receives the updates of a watched resource.
pub(crate) struct Watch {
    latest: watch::Receiver<Latest>,
    _shared: Arc<Shared>,
}

impl Agent {
    /// Returns the current value of a resource, and a watch of its later values.
    ///
    /// Each caller makes its own initial read even if the watch is already running, because the watch's cached value may predate the
    /// caller's last write.
    pub(crate) async fn watch(&self, request: &Request) -> Result<(Arc<Reply>, Watch), Error> {
        let pool = self.pool();
        let first = Arc::new(self.first_read(request).await?);
        let mut watch = pool.subscribe(request, Some(&first));
        // Another caller may have started the background task for this resource, and it may have received a newer value than `first`.
        let newer = watch.latest.borrow_and_update().clone().and_then(Result::ok).filter(|it| it.index > first.index);
        Ok((newer.unwrap_or(first), watch))
    }

    /// Returns a watch of a resource without making an initial read, so it works even if the resource cannot be read yet.
    pub(crate) fn watch_later(&self, request: &Request) -> Watch {
        let mut watch = self.pool().subscribe(request, None);
        watch.latest.mark_changed();
        watch
    }
}

impl Watch {
    /// Waits for the next new value or failure. The watch's background task logs failures and retries, so the caller need not.
    pub(crate) async fn changed(&mut self) -> Result<Arc<Reply>, Arc<Error>> {
        loop {
            // `_shared` holds a sender, so the channel stays open.
            let _open = self.latest.changed().await;
            if let Some(latest) = self.latest.borrow_and_update().clone() {
                return latest;
            }
        }
    }

    /// Waits for the next value that `read` can decode, and returns the decoded result. Failures are logged and skipped.
    pub(crate) async fn next<T>(&mut self, read: impl Fn(&Reply) -> Result<T, Error>) -> T {
        loop {
            match self.changed().await.map(|reply| read(&reply)) {
                Ok(Ok(value)) => return value,
                Ok(Err(error)) => drop(Retries::default().failed(&error)),
                Err(_logged) => {}
            }
        }
    }
}

impl Pool {
    /// Subscribes to the running watch of `request`. If there is none, it starts a watch with `first` as the initial value.
    fn subscribe(self: &Arc<Self>, request: &Request, first: Option<&Arc<Reply>>) -> Watch {
        let key = (request.target(), request.signals.is_empty());
        let mut watches = self.watches.lock();
        let shared = watches.get(&key).and_then(std::sync::Weak::upgrade).unwrap_or_else(|| {
            let latest = watch::Sender::new(first.cloned().map(Ok));
            let task = Task {
                pool: Arc::clone(self),
                request: request.clone(),
                latest: latest.clone(),
                restarts: self.restarts.subscribe(),
                is_restarted: false,
                retries: Retries::default(),
            };
            let shared = Arc::new(Shared { latest, task: tokio::spawn(task.run()).abort_handle() });
            watches.retain(|_, watch| watch.strong_count() > 0);
            watches.insert(key, Arc::downgrade(&shared));
            shared
        });
        Watch { latest: shared.latest.subscribe(), _shared: shared }
    }
}

struct Task {
    pool: Arc<Pool>,
    request: Request,
    latest: watch::Sender<Latest>,
    restarts: watch::Receiver<()>,
    is_restarted: bool,
    retries: Retries,
}

impl Task {
    /// Keeps the watched value current until the task is aborted.
    ///
    /// The future is boxed because it is recursive. If too many blocking queries are running, it spawns watches of summary lists, such as
    /// the list of all services, and rereads its value when they change.
    fn run(mut self) -> futures_util::future::BoxFuture<'static, ()> {
        Box::pin(async move {
            let pool = Arc::clone(&self.pool);
            let mut signals = Vec::new();
            let _permit = loop {
                if self.request.signals.is_empty() {
                    break None;
                }
                if let Ok(permit) = pool.blocking_watches.try_acquire() {
                    break Some(permit);
                }
                if signals.is_empty() {
                    signals.extend(self.request.signals.iter().map(|signal| pool.subscribe(signal, None)));
                }
                self.read_and_await_signal(&mut signals).await;
            };
            drop(signals);
            self.block().await;
        })
    }

    /// Keeps the watched value current by repeating blocking queries. It never returns.
    async fn block(&mut self) {
        let mut session = self.pool.session();
        // An index of 0 means that the next query returns at once instead of blocking.
        let mut index = self.latest.borrow().as_ref().and_then(|first| first.as_ref().ok()).map_or(0, |it| it.index);
        loop {
            let started = Instant::now();
            let request = if index == 0 { self.request.clone() } else { self.request.blocking(index, WAIT) };
            let result = tokio::select! {
                result = session.send(&request) => result,
                _ = self.restarts.changed() => {
                    // Notify the readers of the next value even if it is unchanged, because the agent may have restarted with a different
                    // configuration.
                    self.is_restarted = true;
                    (session, index) = (Session::of(&self.pool), 0);
                    continue;
                }
            };
            // When a snapshot is restored, Consul ends the query with the old value and the old index, and the restored index may be lower.
            // So if a query has not advanced the index, make the next query non-blocking.
            index = result.as_ref().map_or(0, |reply| if reply.index > index { reply.index } else { 0 });
            let pause = self.publish(result).map_or(started + QUERY_INTERVAL_MIN, |pause| Instant::now() + pause);
            sleep_until(pause).await;
        }
    }

    /// Reads the watched resource once, and publishes the result. It then waits until a timer expires or one of `signals` changes.
    ///
    /// `signals` are watches of summary lists, such as the list of all services, that change whenever this resource may have changed.
    async fn read_and_await_signal(&mut self, signals: &mut [Watch]) {
        // Clear the change notifications before the request to the agent and not after it, so that a change during the request causes
        // another.
        signals.iter_mut().for_each(|signal| signal.latest.mark_unchanged());
        let started = Instant::now();
        let result = self.pool.send(&self.request).await;
        let wait = self.publish(result).map_or(WAIT, |_| READ_RETRY_PAUSE);
        sleep_until(started + READ_INTERVAL_MIN).await;
        tokio::select! {
            _ = select_all(signals.iter_mut().map(|signal| signal.next(|_| Ok(())).boxed())) => {}
            () = sleep(wait) => {}
        }
    }

    /// Stores the result of a request, and notifies the readers if it is a new value or a failure. After a failure, it returns the backoff
    /// before the next request.
    fn publish(&mut self, result: Result<Reply, Error>) -> Option<Duration> {
        let pause = match &result {
            Ok(_) => {
                self.retries.succeeded();
                None
            }
            Err(error) => Some(self.retries.failed(error)),
        };
        self.latest.send_if_modified(|latest| {
            let is_same = matches!((&*latest, &result), (Some(Ok(old)), Ok(new)) if old.is_same(new));
            *latest = Some(result.map(Arc::new).map_err(Arc::new));
            std::mem::take(&mut self.is_restarted) || !is_same
        });
        pause
    }
}
