//! Values that clients can watch, and the wire format of a watch. A watch is a series of *blocking queries*, which is Consul's term for
//! long polls.
use std::{fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use proconsul_netrpc::Fault;
use proconsul_router::internal::TimeLimits;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::{
    Message,
    codec::{Codec, MESSAGE_BYTES},
};

/// A value that clients can watch, like a `tokio::sync::watch` channel across the network.
///
/// Return a clone of it from a `#[rpc(watch)]` method. All clones share the same value.
///
/// A client gets the latest value, and may skip intermediate values. A change is encoded once for all waiting clients that use the same
/// encoding, and is not encoded at all if no client is waiting.
///
/// After a failover, a client gets the new server's value if that differs, even if it is older. If your servers replicate their state,
/// publish it with [`set_at`](Self::set_at). A client then waits for a lagging server to catch up, and never sees an older version.
pub struct Watched<T>(Arc<Shared<T>>);

struct Shared<T> {
    /// The lock is held while a change is published, so that changes are published in the order in which they were made.
    value: Mutex<T>,
    /// This is a separate lock that is held only briefly, so that a query does not have to wait while a change is encoded. If both locks
    /// are needed, lock `value` first.
    current: Mutex<Publication<T>>,
}

struct Publication<T> {
    index: u64,
    /// The encoded value, once for each codec that clients have requested. When the value changes, the entries for which no client's long
    /// poll is waiting are removed instead of being encoded again.
    encodings: Vec<PublishedEncoding<T>>,
}

struct PublishedEncoding<T> {
    codec: Codec,
    /// Encodes the value. It is stored as a function pointer because `publish` lacks the bound `T: Message`, which only `subscribe` has.
    encode: fn(Codec, Version, &T) -> Published,
    published: watch::Sender<Published>,
}

struct Published {
    version: Version,
    /// The encoded reply to the clients' long polls, which holds the value and its version, or the error if encoding has failed.
    reply: Result<Bytes, Fault>,
}

/// Identifies a version of a watched value, in a way that is comparable between servers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Version {
    /// The index that the user has passed to `Watched::set_at`, or 0 if there is none.
    pub(crate) index: u64,
    /// A hash of the serialized value, which depends on the order of its elements. A real value never has the digest 0, so a client sends 0
    /// to say that it has no value.
    pub(crate) digest: u64,
}

impl Version {
    pub(crate) fn is_news_after(self, seen: Self) -> bool {
        self.index > seen.index || (self.index == seen.index && self.digest != seen.digest)
    }
}

/// The request of a blocking query.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Query<A> {
    pub(crate) argument: A,
    #[serde(default)]
    pub(crate) index: u64,
    #[serde(default)]
    pub(crate) digest: u64,
    /// The longest time to wait for a change, in nanoseconds. 0 selects the server's default.
    #[serde(default)]
    pub(crate) max_query_time: u64,
}

impl<A> Query<A> {
    pub(crate) fn seen(&self) -> Version {
        Version { index: self.index, digest: self.digest }
    }

    /// Returns how long this query waits for a change. As in Consul, the requested time is capped, and random jitter is added so that
    /// queries that began together do not all expire together.
    pub(crate) fn wait(&self) -> Duration {
        let limits = TimeLimits::default();
        let wait = match self.max_query_time {
            0 => limits.default_query_time,
            nanos => Duration::from_nanos(nanos).min(limits.max_query_time),
        };
        wait + (wait / JITTER_PART).mul_f64(fastrand::f64())
    }
}

/// The jitter that a server adds to a query's wait is at most the wait divided by this number.
pub(crate) const JITTER_PART: u32 = 16;

/// The reply of a blocking query.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Current<V> {
    pub(crate) value: V,
    pub(crate) digest: u64,
    pub(crate) index: u64,
}

impl Version {
    /// Computes the version of `value`.
    ///
    /// Servers that were built with different compilers may compute different digests. A client that moves between such servers then merely
    /// gets the same value twice.
    fn of(index: u64, value: &impl Serialize) -> Self {
        Self { index, digest: proconsul_compact::digest(value).unwrap_or(u64::MAX).max(1) }
    }
}

impl Published {
    fn new<T: Message>(codec: Codec, version: Version, value: &T) -> Self {
        let Version { index, digest } = version;
        let mut reply = Vec::with_capacity(MESSAGE_BYTES);
        let current = Current { value, digest, index };
        let encoded = codec.encode_as::<Current<T>>(&mut reply, &current);
        Self { version, reply: encoded.map(|()| reply.into()).map_err(|error| Fault::unencodable(&error)) }
    }
}

impl<T: Serialize> Watched<T> {
    /// Creates a watched value.
    pub fn new(value: T) -> Self {
        let current = Publication { index: 0, encodings: Vec::new() };
        Self(Arc::new(Shared { value: Mutex::new(value), current: Mutex::new(current) }))
    }

    /// Returns a copy of the value.
    pub fn get(&self) -> T
    where
        T: Clone,
    {
        self.0.value.lock().clone()
    }

    /// Replaces the value, and notifies the clients unless it serializes exactly as before.
    ///
    /// A rebuilt `HashMap` with the same entries usually iterates in a different order, and so counts as a change.
    /// [`set_if_changed`](Self::set_if_changed) avoids that.
    pub fn set(&self, value: T) {
        self.update(|current| *current = value);
    }

    /// Replaces the value only if it differs by `PartialEq`, and returns whether it did.
    ///
    /// An `IndexMap` ignores its order in that comparison, so use [`set`](Self::set) to publish a new order.
    ///
    /// ```
    /// use std::collections::HashMap;
    ///
    /// let limits = proconsul_rpc::Watched::new(HashMap::from([("ann", 1), ("bob", 2)]));
    /// assert!(!limits.set_if_changed(HashMap::from([("bob", 2), ("ann", 1)])));
    /// assert!(limits.set_if_changed(HashMap::from([("ann", 1)])));
    /// ```
    pub fn set_if_changed(&self, value: T) -> bool
    where
        T: PartialEq,
    {
        let mut current = self.0.value.lock();
        let is_changed = *current != value;
        if is_changed {
            *current = value;
            self.publish(self.index(), &current);
        }
        is_changed
    }

    /// Modifies the value in place, notifies the clients as [`set`](Self::set) does, and returns the result of `change`.
    ///
    /// The value is locked while `change` runs, so using this `Watched` or a clone of it inside `change` deadlocks.
    pub fn update<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        let mut value = self.0.value.lock();
        let result = change(&mut value);
        self.publish(self.index(), &value);
        result
    }

    /// Replaces the value, and sets its version to `index`, such as a position in a replicated log. A client never gets a lower index than
    /// it has already seen, from any server.
    ///
    /// Returns false, and changes nothing, if the current index is higher.
    pub fn set_at(&self, index: u64, value: T) -> bool {
        let mut current = self.0.value.lock();
        let is_newer = index >= self.index();
        if is_newer {
            *current = value;
            self.publish(index, &current);
        }
        is_newer
    }

    fn index(&self) -> u64 {
        self.0.current.lock().index
    }

    fn publish(&self, index: u64, value: &T) {
        let encodings: Vec<_> = {
            let mut current = self.0.current.lock();
            current.index = index;
            current.encodings.retain(|encoding| encoding.published.receiver_count() > 0);
            current
                .encodings
                .iter()
                .map(|encoding| (encoding.codec, encoding.encode, encoding.published.clone()))
                .collect()
        };
        if encodings.is_empty() {
            return;
        }
        let version = Version::of(index, value);
        for (codec, encode, published) in encodings {
            if published.borrow().version != version {
                published.send_replace(encode(codec, version, value));
            }
        }
    }
}

impl<T: Message> Watched<T> {
    pub(crate) fn subscribe(&self, codec: Codec, seen: Version, wait: Duration) -> Subscription {
        let published = self.receiver(codec).unwrap_or_else(|| {
            let value = self.0.value.lock();
            self.receiver(codec).unwrap_or_else(|| {
                let version = Version::of(self.index(), &*value);
                let (published, receiver) = watch::channel(Published::new(codec, version, &*value));
                self.0.current.lock().encodings.push(PublishedEncoding { codec, encode: Published::new, published });
                receiver
            })
        });
        Subscription { published, seen, wait }
    }

    fn receiver(&self, codec: Codec) -> Option<watch::Receiver<Published>> {
        self.0
            .current
            .lock()
            .encodings
            .iter()
            .find(|encoding| encoding.codec == codec)
            .map(|encoding| encoding.published.subscribe())
    }
}

impl<T> Clone for Watched<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: Serialize + Default> Default for Watched<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T> fmt::Debug for Watched<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watched").field("index", &self.0.current.lock().index).finish_non_exhaustive()
    }
}

/// The state of one blocking query: the version that the client has already seen, and a receiver for newer versions.
pub(crate) struct Subscription {
    published: watch::Receiver<Published>,
    seen: Version,
    wait: Duration,
}

impl Subscription {
    pub(crate) fn has_news(&self) -> bool {
        self.published.borrow().version.is_news_after(self.seen)
    }

    /// Waits until there is a version that the client has not seen, the query's wait time expires, or the `Watched` is dropped.
    pub(crate) async fn wait(mut self) {
        let news = self.published.wait_for(|published| published.version.is_news_after(self.seen));
        // Ignore the result: after a change, a timeout or a closed channel alike, the long poll is answered with the current value.
        let _ = tokio::time::timeout(self.wait, news).await;
    }

    pub(crate) fn reply(&self) -> Result<Bytes, Fault> {
        self.published.borrow().reply.clone()
    }
}
