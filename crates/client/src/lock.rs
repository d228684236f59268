//! A lock: a key that one session holds.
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

/// Flags that mark a key as a lock. Consul's own Go client and its `consul lock` set and look for the same ones.
pub const LOCK_FLAGS: u64 = 0x2ddc_cbc0_58a5_0c18;
/// Pause before another attempt at a key that is free but cannot be locked yet, since the lock delay of its last holder is not over.
const LOCK_RETRY: Duration = Duration::from_secs(5);
/// Time without a server's confirmation after which a lock is lost; two thirds of the session's lock delay where that is longer.
///
/// It is two thirds of the default lock delay, too: the former holder has the last third to stop before others can take the lock.
pub const LOCK_UNCONFIRMED: Duration = Duration::from_secs(10);
/// Longest lock delay that servers keep to.
const LOCK_DELAY_MAX: Duration = Duration::from_secs(60);
/// Number of confirmations that are asked for within the time after which an unconfirmed lock is lost.
const CONFIRMATIONS: u32 = 4;

/// Reason why a key is not locked.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LockError {
    /// A call failed. If it was a write that may have been applied, the session has [ended](Session::is_ended) too.
    #[error("the lock could not be taken")]
    Call(#[from] CallError),
    /// The key exists and is no lock: its flags differ from [`LOCK_FLAGS`].
    #[error("the key is in use for something else: its flags are {0:#x}")]
    NoLock(u64),
    /// The session has ended.
    #[error("the session has ended; create a new one")]
    Ended,
}

/// A key that a session holds. Its holder alone may use what it protects, until [`lost`](Self::lost) returns.
///
/// One task watches the key, and has the leader confirm the lock again and again. When the lock is dropped, also after a loss, another
/// task releases the key as soon as a server can be reached; [`release`](Self::release) tells whether that worked. Tasks that share a
/// session exclude each other too, so a task that locks a key which it holds waits for itself.
///
/// If it is unknown whether a server has applied a write that locks or releases a key, the session ends. All its locks
/// are then lost, and their keys are free after the lock delay.
pub struct Lock {
    held: KeyUse,
    /// It is dropped after `held`, so that the release is queued before the next task's write.
    _claim: Arc<Claim>,
    index: u64,
    /// Time until which the lock counts as held; `None`: it is lost.
    held_until: watch::Receiver<Option<Instant>>,
}

/// The leader's confirmation that a session holds a key.
struct Acquired {
    /// When the confirmation was requested.
    asked: Instant,
    index: u64,
}

impl Session {
    /// Locks a key as soon as nobody else holds it, and stores `value` with it. Waits with a blocking query, without polling.
    ///
    /// Dropping the future gives up; a key that was locked meanwhile is released.
    ///
    /// # Errors
    /// [`LockError`]. Once the key was read, errors of the watch are not returned: the wait goes on.
    pub async fn lock(&self, key: impl Into<GoStr>, value: impl Into<Bytes>) -> Result<Lock, LockError> {
        let entry = self.lock_entry(key, value);
        tokio::select! {
            biased;
            () = self.ended() => Err(LockError::Ended),
            taken = self.take(entry) => taken,
        }
    }

    /// Locks a key if that is possible now; `None` if somebody holds it, another task of the session waits for it, or its last holder's lock delay is not over.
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

    /// Request for the newest state of a key.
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
            // Another session was faster, which the watch reports, or the lock delay is not over.
            tokio::select! {
                changed = next(&mut watch) => read = changed,
                () = sleep(LOCK_RETRY), if is_free => {}
            }
        }
    }

    /// Returns whether the session could lock the key that was read: nobody else holds it.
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
        // The reply to a write has no index. While the session holds the key, the key's index lies within its tenure.
        let asked = Instant::now();
        let read = self.client().call::<Get>(&self.question(held.key())).await?;
        let entry = read.entries.iter().flatten().find(|entry| entry.session == *self.id());
        Ok(entry.map(|entry| Acquired { asked, index: entry.raft_index.modify_index }))
    }

    /// Follows a lock that was confirmed as of `asked`, until it is lost or its [`Lock`] is dropped.
    async fn follow(self, key: GoStr, asked: Instant, claim: Weak<Claim>, held_until: watch::Sender<Option<Instant>>) {
        let span = unconfirmed(self.lock_delay());
        let (session, question, tell) = (&self, &self.question(&key), &held_until);
        // The watch reports a change at once, but nothing while its server is silent.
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
        // The former holder has the rest of the lock delay to stop, whether the next holder is of another session or of this one.
        if end == End::Unconfirmed {
            let _is_dropped = timeout(span / 2, held_until.closed()).await;
        }
        if let Some(claim) = claim.upgrade() {
            claim.give_up();
        }
    }
}

/// Time without a server's confirmation after which a lock of a session with this lock delay is lost.
fn unconfirmed(lock_delay: Duration) -> Duration {
    LOCK_UNCONFIRMED.max(lock_delay.min(LOCK_DELAY_MAX) * 2 / 3)
}

/// Returns the next answer of a watch. Skips its errors: it goes on, after pauses that grow.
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

    /// The key.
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

    /// The session that holds it.
    pub fn session(&self) -> &Session {
        &self.held.session
    }

    /// Returns whether the lock is held, as far as can be known now. Check it right before an action that only the holder may take.
    pub fn is_held(&self) -> bool {
        !self.session().is_ended() && self.held_until.borrow().is_some_and(|until| Instant::now() < until)
    }

    /// Returns when the lock is lost: the session has ended, somebody deleted the key or took it away, or no server has confirmed the
    /// lock for [`LOCK_UNCONFIRMED`], so that its state is unknown. Dropping the future loses nothing.
    pub async fn lost(&mut self) {
        tokio::select! {
            () = self.held.session.ended() => {}
            // The task that follows the lock is gone only with the runtime.
            _ = self.held_until.wait_for(Option::is_none) => {}
        }
    }

    /// Releases the lock, so that others can take it at once. Returns false if it was lost before.
    /// While the session still has a lost `Lock` of the same key, the key stays locked.
    ///
    /// # Errors
    /// [`CallError`]: the key may still be held. If the release may have been applied, the session ends. Otherwise the
    /// release is retried in the background, as for a dropped lock.
    pub async fn release(mut self) -> Result<bool, CallError> {
        let Some(first_result) = self.held.end() else { return Ok(self.is_held()) };
        // Nobody has to follow the key any longer.
        drop(self);
        first_result.await.unwrap_or(Ok(false))
    }
}

impl fmt::Debug for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lock").field("key", self.key()).field("session", self.session()).finish_non_exhaustive()
    }
}
