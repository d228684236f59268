//! Values that blocking queries wait for, and the form of such a query on the wire.
use std::{
    fmt,
    hash::{DefaultHasher, Hasher},
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use proconsul_msgpack::EncodeError;
use proconsul_netrpc::{Encode, Fault};
use proconsul_router::TimeLimits;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::{codec::Codec, method::encode};

/// A value whose changes clients can follow. Return a clone of it from a method with `#[rpc(watch)]`. Clones are the same value.
///
/// A change is encoded once, however many clients wait. A client gets the latest value, and may miss the values in between.
///
/// A client that moves to another server gets that server's value if it differs. If the servers replicate their state, number its
/// versions with [`set_at`](Self::set_at): the client then waits for a server that is behind, and never goes back in time.
pub struct Watched<T>(Arc<Shared<T>>);

struct Shared<T> {
    /// Locked while a change is published, so that changes are published in their order.
    value: Mutex<T>,
    published: watch::Sender<Published>,
    /// The same for a service with another codec, from its first query on.
    recoded: OnceLock<(Codec, watch::Sender<Published>)>,
}

struct Published {
    version: Version,
    /// An encoded [`Current`].
    reply: Result<Bytes, Fault>,
}

/// Identifies a value across servers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Version {
    /// The user's number of the version, or 0.
    pub(crate) index: u64,
    /// A hash of the encoded value. It is 0 only before a client's first value.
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
    /// Longest wait in nanoseconds; 0 is the default.
    #[serde(default)]
    pub(crate) max_query_time: u64,
}

impl<A> Query<A> {
    pub(crate) fn seen(&self) -> Version {
        Version { index: self.index, digest: self.digest }
    }

    /// Returns the time to wait for a change. It has Consul's limit and jitter, so that queries which began together end apart.
    pub(crate) fn wait(&self) -> Duration {
        let limits = TimeLimits::default();
        let wait = match self.max_query_time {
            0 => limits.default_query_time,
            nanos => Duration::from_nanos(nanos).min(limits.max_query_time),
        };
        wait + (wait / JITTER_PART).mul_f64(fastrand::f64())
    }
}

/// A server adds at most this part of the wait.
pub(crate) const JITTER_PART: u32 = 16;

/// The reply of a blocking query.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Current<V> {
    pub(crate) index: u64,
    pub(crate) digest: u64,
    pub(crate) value: V,
}

impl Published {
    fn new(codec: Codec, index: u64, value: &impl Serialize) -> Self {
        match Self::encode(codec, index, value) {
            Ok((digest, reply)) => Self { version: Version { index, digest }, reply: Ok(reply.into()) },
            Err(error) => Self { version: Version { index, digest: u64::MAX }, reply: Err(Fault::unencodable(&error)) },
        }
    }

    /// Returns the digest and the reply. The value comes first in the reply, so that it is encoded once and in place.
    fn encode(codec: Codec, index: u64, value: &impl Serialize) -> Result<(u64, Vec<u8>), EncodeError> {
        let mut reply = b"\x83\xa5Value".to_vec();
        codec.encode_into(&mut reply, value)?;
        // Servers that were built with different compilers may hash differently. A client then sees one value twice when it moves.
        let mut hasher = DefaultHasher::new();
        hasher.write(&reply);
        let digest = hasher.finish().max(1);
        for (key, number) in [("Digest", digest), ("Index", index)] {
            reply.extend(encode(key)?);
            number.encode(&mut reply)?;
        }
        Ok((digest, reply))
    }
}

impl<T: Serialize> Watched<T> {
    /// Creates a watched value.
    pub fn new(value: T) -> Self {
        let published = watch::Sender::new(Published::new(Codec::Consul, 0, &value));
        Self(Arc::new(Shared { value: Mutex::new(value), published, recoded: OnceLock::new() }))
    }

    /// Returns a copy of the value.
    pub fn get(&self) -> T
    where
        T: Clone,
    {
        self.0.value.lock().clone()
    }

    /// Replaces the value. Clients hear of it only if it differs from theirs.
    pub fn set(&self, value: T) {
        self.update(|current| *current = value);
    }

    /// Changes the value in place, and returns what `change` returns. `change` must not use this value through another clone.
    pub fn update<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        let mut value = self.0.value.lock();
        let result = change(&mut value);
        self.publish(self.index(), &value);
        result
    }

    /// Replaces the value with the version number `index` of replicated state, such as the position in a log. Returns false, and changes
    /// nothing, if the value has a higher index already.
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
        self.0.published.borrow().version.index
    }

    fn publish(&self, index: u64, value: &T) {
        self.0.published.send_replace(Published::new(Codec::Consul, index, value));
        if let Some((codec, published)) = self.0.recoded.get() {
            published.send_replace(Published::new(*codec, index, value));
        }
    }

    pub(crate) fn subscribe(&self, codec: Codec, seen: Version, wait: Duration) -> Subscription {
        let published = match self.0.recoded.get() {
            _ if codec == Codec::Consul => &self.0.published,
            Some((_, published)) => published,
            None => {
                let value = self.0.value.lock();
                &self
                    .0
                    .recoded
                    .get_or_init(|| (codec, watch::Sender::new(Published::new(codec, self.index(), &*value))))
                    .1
            }
        };
        Subscription { published: published.subscribe(), seen, wait }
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
        f.debug_struct("Watched").field("version", &self.0.published.borrow().version).finish_non_exhaustive()
    }
}

/// One blocking query of one value.
pub(crate) struct Subscription {
    published: watch::Receiver<Published>,
    seen: Version,
    wait: Duration,
}

impl Subscription {
    pub(crate) fn has_news(&self) -> bool {
        self.published.borrow().version.is_news_after(self.seen)
    }

    /// Waits until there is news, the wait is over, or the value is dropped.
    pub(crate) async fn wait(mut self) {
        let news = self.published.wait_for(|published| published.version.is_news_after(self.seen));
        let _whichever = tokio::time::timeout(self.wait, news).await;
    }

    pub(crate) fn reply(&self) -> Result<Bytes, Fault> {
        self.published.borrow().reply.clone()
    }
}
