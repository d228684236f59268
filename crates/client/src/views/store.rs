//! A cache of materialized views (local copies of server state), so that all readers of the same data share one view and one event
//! subscription.
use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use proconsul_bexpr::FilterError;

use super::{
    source::Source,
    view::{Shared, Topic, View, ViewOptions},
};

/// The default maximum number of materialized views in a [`Views`] cache. When the cache is full, a new view evicts the view that has had
/// no readers for the longest time.
pub const VIEWS_MAX: usize = 8192;

/// A cache of materialized views, which are local copies of server state that event subscriptions keep current. Readers of the same topic
/// share one view and its subscription.
///
/// A view stays subscribed for [`IDLE_TTL`](super::IDLE_TTL) after its last reader is gone, so that the next reader
/// need not wait for a snapshot. Clones share the cache. Idle views stop when the last clone is dropped.
pub struct Views<T: Topic>(Arc<Store<T>>);

struct Store<T: Topic> {
    source: Arc<dyn Source>,
    options: ViewOptions,
    views: Arc<ByTopic<T>>,
}

type ByTopic<T> = Mutex<HashMap<T, Arc<Shared<T>>>>;

/// The reason why [`Views::get`] cannot return a view.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NoView {
    /// The topic's filter expression is invalid.
    #[error(transparent)]
    Filter(#[from] FilterError),
    /// The cache has reached this maximum number of views, and none can be evicted because all of them have readers.
    #[error("{0} views are in use, which is the limit")]
    Full(usize),
}

impl<T: Topic> Views<T> {
    /// Creates an empty cache, whose views will open their subscriptions through `source`.
    pub fn new(source: impl Source, options: ViewOptions) -> Self {
        Self(Arc::new(Store { source: Arc::new(source), options, views: Arc::default() }))
    }

    /// Returns the view of a topic, and starts it if there is none. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// See [`NoView`].
    pub fn get(&self, topic: &T) -> Result<View<T>, NoView> {
        let Store { source, options, views } = &*self.0;
        let mut by_topic = views.lock();
        if let Some(shared) = by_topic.get(topic) {
            return Ok(View::of(shared));
        }
        let shared = Shared::new(topic.clone(), true)?;
        if by_topic.len() >= options.views_max {
            let idle = by_topic.values().filter_map(|shared| Some((shared.usage.idle_since()?, shared)));
            let (_, oldest) = idle.min_by_key(|(since, _)| *since).ok_or(NoView::Full(options.views_max))?;
            let oldest = Arc::clone(oldest);
            by_topic.remove(oldest.topic());
            oldest.usage.stay_no_longer();
        }
        by_topic.insert(topic.clone(), Arc::clone(&shared));
        let view = View::of(&shared);
        tokio::spawn(run(shared, Arc::clone(source), options.clone(), Arc::downgrade(views)));
        Ok(view)
    }

    /// Returns the number of materialized views (subscribed topics) in this cache, including those without readers.
    pub fn len(&self) -> usize {
        self.0.views.lock().len()
    }

    /// Returns true if this cache has no materialized view of any topic.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Keeps a view up to date until it has been idle for `idle_ttl`, or has been evicted.
async fn run<T: Topic>(shared: Arc<Shared<T>>, source: Arc<dyn Source>, options: ViewOptions, views: Weak<ByTopic<T>>) {
    let idle_ttl = options.idle_ttl;
    let ends = async {
        loop {
            shared.usage.idle(idle_ttl).await;
            if is_removed(&shared, &views) {
                return;
            }
        }
    };
    tokio::select! {
        () = shared.follow(source, options) => {}
        () = ends => {}
    }
}

/// Removes a view that has no readers from the cache, and returns true. Returns false, and removes nothing, if the view has a reader again.
fn is_removed<T: Topic>(shared: &Arc<Shared<T>>, views: &Weak<ByTopic<T>>) -> bool {
    let Some(views) = views.upgrade() else { return shared.usage.idle_since().is_some() };
    let mut views = views.lock();
    // This check cannot race with a new reader, which would need the cache's lock to get the view.
    let is_idle = shared.usage.idle_since().is_some();
    if is_idle && views.get(shared.topic()).is_some_and(|kept| Arc::ptr_eq(kept, shared)) {
        views.remove(shared.topic());
    }
    is_idle
}

impl<T: Topic> Drop for Store<T> {
    fn drop(&mut self) {
        self.views.lock().values().for_each(|shared| shared.usage.stay_no_longer());
    }
}

impl<T: Topic> Clone for Views<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: Topic> fmt::Debug for Views<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Views").field("len", &self.len()).finish_non_exhaustive()
    }
}
