//! Distributed locks on Consul's key/value store. A lock is a key that at most one Consul session holds at a time.
mod claim; // exclusion among the tasks of one session
mod key_use; // the writes that lock and release a key

use std::{
    fmt,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    kvs::{DirEntry, IndexedDirEntries, KeyRequest},
    methods::kvs::Get,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

pub(crate) use self::claim::Claims;
use self::{claim::Claim, key_use::KeyUse};
use crate::{
    AskQuery, CallError, Session, Watch,
    lease::{End, Lease},
};

/// The value of a key's flags that marks it as a lock. Consul's Go client and `consul lock` use the same value.
pub const LOCK_FLAGS: u64 = 0x2ddc_cbc0_58a5_0c18;
/// The delay before retrying a lock whose key is free but could not be acquired, as during the lock delay that follows the end of its last
/// holder's session.
///
/// A failed release is retried after the same delay.
const LOCK_RETRY: Duration = Duration::from_secs(5);
/// A lock counts as lost when no server has confirmed it for this long.
///
/// If two thirds of the session's lock delay are longer, that time applies instead.
///
/// This value is two thirds of the default lock delay. The former holder has the last third to stop its work before
/// another client can acquire the lock.
pub const LOCK_UNCONFIRMED: Duration = Duration::from_secs(10);
/// The maximum lock delay that Consul's servers apply. The lock delay is the time for which a key cannot be locked after its holder's
/// session has ended.
const LOCK_DELAY_MAX: Duration = Duration::from_secs(60);
/// How many times the client asks a server to confirm that it still holds a lock, within the period after which an unconfirmed lock counts
/// as lost.
const CONFIRMATIONS: u32 = 4;

/// The error of a failed attempt to acquire a lock.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LockError {
    /// A call failed. If it was a write that may have been applied, the session has [ended](Session::is_ended) too.
    #[error("the lock could not be taken")]
    Call(#[from] CallError),
    /// The key exists and is not a lock: its flags differ from [`LOCK_FLAGS`].
    #[error("the key is in use for something else: its flags are {0:#x}")]
    NoLock(u64),
    /// The session has ended.
    #[error("the session has ended; create a new one")]
    Ended,
}

/// A lock on a key, held by a session. The holder has exclusive use of what the lock protects until
/// [`lost`](Self::lost) returns.
///
/// A background task watches the key, and periodically has the leader confirm the lock. Dropping the lock releases the
/// key in the background as soon as a server can be reached, even if the lock was lost. Call [`release`](Self::release)
/// to learn whether the release succeeded.
///
/// Tasks that share a session exclude each other too. The lock is not reentrant: a task that locks a key which it
/// already holds waits for itself.
///
/// If it is unknown whether a server has applied a write that locks or releases a key, the session ends. All its locks
/// are then lost, and their keys are free after the lock delay.
pub struct Lock {
    held: KeyUse,
    /// Keeps the session's other tasks from locking the same key. This field is dropped after `held`, so that the release is queued before
    /// another task can write to the key.
    _claim: Arc<Claim>,
    index: u64,
    /// The time until which the lock counts as held, or `None` once it is lost.
    held_until: watch::Receiver<Option<Instant>>,
}

/// The leader's confirmation that a session holds a key.
struct Acquired {
    /// When the client sent the read which showed that the session holds the key.
    asked: Instant,
    index: u64,
}

impl Session {
    /// Locks a key as soon as nobody else holds it, and stores `value` with it. Waits with a blocking query, without polling.
    ///
    /// Dropping the future cancels the attempt. If the key was locked in the meantime, it is released.
    ///
    /// # Errors
    /// See [`LockError`]. After the first successful read of the key, errors of the blocking query are not returned,
    /// and the wait continues.
    pub async fn lock(&self, key: impl Into<GoStr>, value: impl Into<Bytes>) -> Result<Lock, LockError> {
        let entry = self.lock_entry(key, value);
        tokio::select! {
            biased;
            () = self.ended() => Err(LockError::Ended),
            taken = self.take(entry) => taken,
        }
    }

    /// Locks a key if that is possible without waiting.
    ///
    /// Returns `None` if the key is held, if another task of this session is waiting for it, or if the lock delay of
    /// its last holder has not passed.
    ///
    /// # Errors
    /// [`LockError`].
    pub async fn try_lock(&self, key: impl Into<GoStr>, value: impl Into<Bytes>) -> Result<Option<Lock>, LockError> {
        if self.is_ended() {
            return Err(LockError::Ended);
        }
        let entry = self.lock_entry(key, value);
        let Some(claim) = self.claims().try_claim(&entry.key) else { return Ok(None) };
        let held = KeyUse::begin(self, entry);
        let read = self.client().call::<Get>(&self.question(held.key())).await?;
        if !self.could_take(&read)? {
            return Ok(None);
        }
        match self.acquire(&held).await? {
            Some(acquired) => Ok(Some(Lock::new(held, claim, acquired))),
            None if self.is_ended() => Err(LockError::Ended),
            None => Ok(None),
        }
    }

    fn lock_entry(&self, key: impl Into<GoStr>, value: impl Into<Bytes>) -> DirEntry {
        let (key, session) = (key.into(), self.id().clone());
        self.client().check_key(key.as_bytes());
        DirEntry { key, value: Some(value.into()), flags: LOCK_FLAGS, session, ..DirEntry::default() }
    }

    /// Builds a request for a consistent read of `key`, with the session's ACL token and datacenter.
    fn question(&self, key: &GoStr) -> KeyRequest {
        self.sign(KeyRequest { key: key.clone(), ..KeyRequest::default() }).consistent()
    }

    async fn take(&self, entry: DirEntry) -> Result<Lock, LockError> {
        let claim = self.claims().claim(&entry.key).await;
        let held = KeyUse::begin(self, entry);
        let mut watch = self.client().watch::<Get>(self.question(held.key()));
        let mut read = watch.next().await?;
        loop {
            let is_free = self.could_take(&read)?;
            if is_free && let Some(acquired) = self.acquire(&held).await? {
                return Ok(Lock::new(held, claim, acquired));
            }
            // Wait for the key to change. If it was free and still could not be locked, either another session was
            // faster, which the watch will report, or a lock delay is in force. The end of that delay changes no key,
            // so it needs a timer.
            tokio::select! {
                changed = next(&mut watch) => read = changed,
                () = sleep(LOCK_RETRY), if is_free => {}
            }
        }
    }

    /// Returns true if the key in `read` does not exist, is unlocked, or is held by this session. Fails if the key exists but its flags do
    /// not mark it as a lock.
    fn could_take(&self, read: &IndexedDirEntries) -> Result<bool, LockError> {
        match read.entries.iter().flatten().next() {
            None => Ok(true),
            Some(entry) if entry.flags != LOCK_FLAGS => Err(LockError::NoLock(entry.flags)),
            Some(entry) => Ok(entry.session.is_empty() || self.holds(read)),
        }
    }

    /// Returns whether the session holds the key that was read.
    fn holds(&self, read: &IndexedDirEntries) -> bool {
        read.entries.iter().flatten().next().is_some_and(|entry| entry.session == *self.id())
    }

    /// Locks the key if that is possible now.
    async fn acquire(&self, held: &KeyUse) -> Result<Option<Acquired>, CallError> {
        if !held.lock().await? {
            return Ok(None);
        }
        // Read the key to get the fencing token, because the reply to a write has no index. If the session still holds
        // the key, its `ModifyIndex` was set while this session held the lock.
        let asked = Instant::now();
        let read = self.client().call::<Get>(&self.question(held.key())).await?;
        let entry = read.entries.iter().flatten().find(|entry| entry.session == *self.id());
        Ok(entry.map(|entry| Acquired { asked, index: entry.raft_index.modify_index }))
    }

    /// Monitors a lock that was confirmed by a request sent at `asked`, until it is lost or its [`Lock`] is dropped.
    async fn follow(self, key: GoStr, asked: Instant, claim: Weak<Claim>, held_until: watch::Sender<Option<Instant>>) {
        let span = unconfirmed(self.lock_delay());
        let (session, question, tell) = (&self, &self.question(&key), &held_until);
        // The lock is monitored in two ways. A blocking query reports a change to the key at once, but reports nothing if its server is
        // unresponsive. Periodic reads detect that case: the lock counts as lost if none of them succeeds within `span`.
        let mut watch = self.client().watch::<Get>(question.clone());
        let taken = async move { while session.holds(&next(&mut watch).await) {} };
        let confirmed = Lease::new(span, span / CONFIRMATIONS, asked).keep(|limit| async move {
            let asked = Instant::now();
            let is_held = session.holds(&session.client().call_within::<Get>(question, limit).await?);
            if is_held {
                tell.send_replace(Some(asked + span));
            }
            Ok(is_held)
        });
        let end = tokio::select! {
            () = held_until.closed() => return,
            () = self.ended() => End::Denied,
            () = taken => End::Denied,
            end = confirmed => end,
        };
        tracing::info!(%key, ?end, "a lock is lost");
        held_until.send_replace(None);
        // Give the former holder the rest of the lock delay to stop its work. The servers enforce that delay against
        // other sessions, and this wait enforces it against the other tasks of this session.
        if end == End::Unconfirmed {
            // This delay ends early if the application drops its `Lock`. After it, other tasks of the same session may take the lock.
            let _ = timeout(span / 2, held_until.closed()).await;
        }
        if let Some(claim) = claim.upgrade() {
            claim.give_up();
        }
    }
}

/// Returns how long a lock may go without a server's confirmation before it counts as lost, for a session with this
/// lock delay.
fn unconfirmed(lock_delay: Duration) -> Duration {
    LOCK_UNCONFIRMED.max(lock_delay.min(LOCK_DELAY_MAX) * 2 / 3)
}

/// Returns the next reply of a watch. Errors are logged and skipped, and the watch retries with backoff.
async fn next(watch: &mut Watch<IndexedDirEntries>) -> IndexedDirEntries {
    loop {
        match watch.next().await {
            Ok(changed) => return changed,
            Err(error) => tracing::debug!(error = %error.in_full(), "a lock could not be checked; continuing"),
        }
    }
}

impl Lock {
    fn new(held: KeyUse, claim: Claim, Acquired { asked, index }: Acquired) -> Self {
        let (session, key) = (held.session.clone(), held.key().clone());
        let (tell, held_until) = watch::channel(Some(asked + unconfirmed(session.lock_delay())));
        let claim = Arc::new(claim);
        tokio::spawn(session.follow(key, asked, Arc::downgrade(&claim), tell));
        Self { held, _claim: claim, index, held_until }
    }

    /// Returns the key in the key/value store that this lock is on.
    pub fn key(&self) -> &GoStr {
        self.held.key()
    }

    /// Returns a fencing token: the Raft index at which the lock was acquired. Each later holder of the key has a higher index.
    ///
    /// Send it with each write to the resource that the lock protects, and let that resource reject an index below the highest
    /// one that it has seen. It is the key's `ModifyIndex`, because its `LockIndex` starts again when the key is deleted.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Returns the session that holds this lock.
    pub fn session(&self) -> &Session {
        &self.held.session
    }

    /// Returns whether the lock is held, as far as can be known now. Check it right before an action that only the holder may take.
    pub fn is_held(&self) -> bool {
        !self.session().is_ended() && self.held_until.borrow().is_some_and(|until| Instant::now() < until)
    }

    /// Waits until the lock is lost. This method is cancel-safe.
    ///
    /// A lock is lost when its session ends, or when somebody deletes or releases its key. It also counts as lost when
    /// no server has confirmed it for [`LOCK_UNCONFIRMED`], because its state is then unknown.
    pub async fn lost(&mut self) {
        tokio::select! {
            () = self.held.session.ended() => {}
            // This fails only if the monitoring task is gone, which happens only when the runtime shuts down.
            _ = self.held_until.wait_for(Option::is_none) => {}
        }
    }

    /// Releases the lock, so that others can acquire it at once. Returns false if the lock had already been lost.
    ///
    /// The key stays locked for as long as the session has another `Lock` on it that was lost and has not been dropped.
    ///
    /// # Errors
    /// [`CallError`]: the key may still be held. If the release may have been applied, the session ends. Otherwise the release is retried
    /// in the background, as for a dropped lock, unless the server has denied it.
    pub async fn release(mut self) -> Result<bool, CallError> {
        let Some(first_result) = self.held.end() else { return Ok(self.is_held()) };
        // Dropping the lock stops the task that monitors it.
        drop(self);
        first_result.await.unwrap_or(Ok(false))
    }
}

impl fmt::Debug for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lock").field("key", self.key()).field("session", self.session()).finish_non_exhaustive()
    }
}
