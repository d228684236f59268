//! The connection pool's state: each server's multiplexed connection and any dial in progress, and each datacenter's limits on concurrent
//! calls and connections.
use std::{
    any::Any,
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::Shared;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, oneshot},
    time::Instant,
};

use super::{PoolOptions, connect::Session};
use crate::{Cause, Peer, RpcSession};

/// A session of the pool. It closes when the pool and all its calls have dropped it.
pub(crate) struct Pooled {
    pub(crate) session: Arc<dyn Session>,
    /// True if a call has been made since [`PoolTable::reap`] last checked this session.
    used: AtomicBool,
    /// True if the session has carried a write that later writes must not overtake.
    has_writes: AtomicBool,
    /// Counts the session against its datacenter's connection limit.
    _place: OwnedSemaphorePermit,
}

impl Pooled {
    pub(super) fn new(session: Arc<dyn Session>, place: OwnedSemaphorePermit) -> Arc<Self> {
        Arc::new(Self { session, used: AtomicBool::new(true), has_writes: AtomicBool::new(false), _place: place })
    }

    /// Marks the session as used, so that it is not closed as idle. `follows_writes` says that the call is a write that later writes must
    /// not overtake.
    pub(super) fn used(&self, follows_writes: bool) {
        self.used.store(true, Relaxed);
        if follows_writes {
            self.has_writes.store(true, Relaxed);
        }
    }

    /// Returns the session if it is an [`RpcSession`], whose calls need no boxed future.
    ///
    /// Unlike `as_rpc_session`, this returns `None` for a wrapper around an `RpcSession`, because the wrapper's `send` must not be
    /// bypassed.
    pub(crate) fn unwrapped_session(&self) -> Option<&RpcSession> {
        (&*self.session as &dyn Any).downcast_ref()
    }

    fn is_open(&self) -> bool {
        self.session.as_rpc_session().map_or_else(|| !self.session.is_over(), RpcSession::is_open)
    }

    /// Returns true if write requests that must arrive in order have to stay on this session: it is open and has carried such a write,
    /// which a write on another session could overtake.
    fn keeps_writes(&self) -> bool {
        self.has_writes.load(Relaxed) && self.is_open()
    }
}

/// The result of a dial: the new session, or the reason why there is none.
pub(super) type DialResult = Result<Arc<Pooled>, Cause>;

/// A dial in progress. Every call that waits for the dial holds a clone.
#[derive(Clone)]
pub(super) struct PendingDial {
    pub(super) began: std::time::Instant,
    pub(super) result: Shared<oneshot::Receiver<DialResult>>,
}

/// One datacenter's quotas of concurrent calls and connections.
struct DatacenterQuota {
    /// Counts the calls in flight: each call holds a clone. Clones are made under the table's lock, so their number cannot exceed the
    /// limit.
    calls: Arc<()>,
    connections: Arc<Semaphore>,
    opened: Arc<Semaphore>,
}

/// State of one server: its session, and the dial in progress.
pub(super) struct ServerSessions {
    session: Option<Arc<Pooled>>,
    /// The previous session, which was replaced because it stopped responding. Write requests that must arrive in order keep using it until
    /// it closes, so that they cannot overtake earlier writes.
    predecessor: Option<Arc<Pooled>>,
    dial: Option<PendingDial>,
    /// True if the server's last session was unresponsive or draining, so that the next session must respond to a ping before it gets
    /// calls.
    ///
    /// A successful dial proves nothing, because a proxy accepts connections even if the server behind it is down.
    pub(super) must_answer: bool,
    /// When the session was last found to be in use.
    used_at: Instant,
}

#[derive(Default)]
pub(super) struct PoolTable {
    /// The state of each server. The values are boxed, because a `BTreeMap` node allocates room for eleven values, and most clients have
    /// fewer servers.
    slots: BTreeMap<Arc<Peer>, Box<ServerSessions>>,
    shares: BTreeMap<Arc<str>, DatacenterQuota>,
    is_closed: bool,
}

impl DatacenterQuota {
    fn new(options: &PoolOptions) -> Self {
        let places = |max: usize| Arc::new(Semaphore::new(max.min(Semaphore::MAX_PERMITS)));
        Self { calls: Arc::default(), connections: places(options.connections_max), opened: places(options.opened_max) }
    }

    fn enter(&self, calls_max: usize) -> Result<Arc<()>, Cause> {
        if Arc::strong_count(&self.calls) > calls_max {
            return Err(Cause::TooManyCalls(calls_max));
        }
        Ok(Arc::clone(&self.calls))
    }

    fn is_unused(&self) -> bool {
        Arc::strong_count(&self.calls) == 1
            && [&self.connections, &self.opened].iter().all(|it| Arc::strong_count(it) == 1)
    }
}

impl ServerSessions {
    /// Takes the session out of use for new calls. Its calls in flight continue.
    fn retire(&mut self) -> Option<Arc<Pooled>> {
        let retired = self.session.take()?;
        self.must_answer |=
            retired.session.is_frozen() || retired.session.as_rpc_session().is_some_and(RpcSession::is_draining);
        Some(retired)
    }

    /// Retires the session if it takes no new calls.
    ///
    /// An unresponsive session stays while it has calls in flight or has carried ordered writes, because it may respond again before a
    /// replacement has connected.
    fn retire_if_over(&mut self) -> Option<Arc<Pooled>> {
        let pooled = self.session.as_ref().filter(|pooled| pooled.session.is_over())?;
        let stays = pooled.session.is_frozen() && Arc::strong_count(pooled) > 1 || pooled.keeps_writes();
        if stays { None } else { self.retire() }
    }

    /// Cleans up after an unresponsive session (`predecessor`) was replaced, but kept open for writes. If it has closed, it is removed. If
    /// it responds again, it becomes the current session again.
    ///
    /// Returns the session that is not needed any more.
    fn settle_predecessor(&mut self) -> Option<Arc<Pooled>> {
        let predecessor = self.predecessor.take_if(|it| !it.is_open() || !it.session.is_frozen())?;
        if predecessor.is_open() { self.session.replace(predecessor) } else { Some(predecessor) }
    }

    /// Returns whether nobody has used the session for `idle_max`.
    fn is_idle(&mut self, now: Instant, idle_max: Duration) -> bool {
        let in_use = self.dial.is_some()
            || self.session.iter().chain(&self.predecessor).any(|pooled| {
                let was_used = pooled.used.swap(false, Relaxed);
                was_used || Arc::strong_count(pooled) > 1
            });
        if in_use {
            self.used_at = now;
        }
        now.duration_since(self.used_at) >= idle_max
    }
}

impl PoolTable {
    /// Returns a datacenter's quotas, and creates them on first use. Fails if the pool is closed.
    fn share(&mut self, datacenter: &Arc<str>, options: &PoolOptions) -> Result<&DatacenterQuota, Cause> {
        if self.is_closed {
            return Err(Cause::Closed);
        }
        Ok(self.shares.entry(Arc::clone(datacenter)).or_insert_with(|| DatacenterQuota::new(options)))
    }

    /// Counts a call against its datacenter's limit on concurrent calls, until the returned token is dropped.
    pub(super) fn call(&mut self, datacenter: &Arc<str>, options: &PoolOptions) -> Result<Arc<()>, Cause> {
        match self.shares.get(datacenter) {
            Some(share) if !self.is_closed => share.enter(options.calls_max),
            _ => self.share(datacenter, options)?.enter(options.calls_max),
        }
    }

    /// Returns the session with a server, if there is one.
    pub(super) fn session(&self, of: &Peer) -> Option<Arc<Pooled>> {
        self.slots.get(of)?.session.clone()
    }

    /// Returns the session for a new call. A write that must not overtake earlier writes (`follows_writes`) gets the oldest open session,
    /// even if that session has stopped responding.
    pub(super) fn session_for(&self, of: &Peer, follows_writes: bool) -> Option<Arc<Pooled>> {
        let slot = self.slots.get(of)?;
        if follows_writes {
            slot.predecessor.iter().chain(&slot.session).find(|pooled| pooled.is_open()).cloned()
        } else {
            slot.session.as_ref().filter(|pooled| !pooled.session.is_over()).cloned()
        }
    }

    /// Returns the dial of a server that is in progress.
    pub(super) fn dial(&self, of: &Peer) -> Option<PendingDial> {
        // A dial's task clears `dial` before it publishes its result. So if the dial here already has a result, its task has died, and it
        // is not in progress.
        self.slots.get(of)?.dial.clone().filter(|dial| dial.result.peek().is_none())
    }

    /// Takes a permit from a datacenter's connection quota. If none is free, closes the session that has been idle longest to free its
    /// permit.
    pub(super) fn connection(
        &mut self,
        datacenter: &Arc<str>,
        options: &PoolOptions,
    ) -> Result<OwnedSemaphorePermit, Cause> {
        let connections = Arc::clone(&self.share(datacenter, options)?.connections);
        if let Ok(place) = Arc::clone(&connections).try_acquire_owned() {
            return Ok(place);
        }
        let idle = self.slots.iter_mut().filter(|(peer, slot)| {
            peer.datacenter == *datacenter && slot.session.as_ref().is_some_and(|one| Arc::strong_count(one) == 1)
        });
        if let Some((_, longest)) = idle.min_by_key(|(_, slot)| slot.used_at) {
            drop(longest.retire());
        }
        connections.try_acquire_owned().map_err(|_| Cause::TooManyConnections(options.connections_max))
    }

    /// Takes a permit for a dedicated connection to a datacenter, such as for a snapshot. These connections have a quota separate from the
    /// pooled connections for calls.
    pub(super) fn opened(
        &mut self,
        datacenter: &Arc<str>,
        options: &PoolOptions,
    ) -> Result<OwnedSemaphorePermit, Cause> {
        let opened = Arc::clone(&self.share(datacenter, options)?.opened);
        opened.try_acquire_owned().map_err(|_| Cause::TooManyConnections(options.opened_max))
    }

    /// Records the start of a dial. Returns true if the new session must respond to a ping before it gets calls.
    pub(super) fn begin(&mut self, to: &Arc<Peer>, dial: PendingDial) -> bool {
        let unused = || {
            Box::new(ServerSessions {
                session: None,
                predecessor: None,
                dial: None,
                must_answer: false,
                used_at: Instant::now(),
            })
        };
        let slot = self.slots.entry(Arc::clone(to)).or_insert_with(unused);
        drop(slot.retire_if_over());
        slot.must_answer |= slot.session.is_some();
        slot.dial = Some(dial);
        slot.must_answer
    }

    /// Records the result of a dial, and returns the result for the calls that are waiting for that dial.
    pub(super) fn end(&mut self, to: &Peer, dialled: DialResult) -> DialResult {
        if self.is_closed {
            return Err(Cause::Closed);
        }
        let Some(slot) = self.slots.get_mut(to) else { return dialled };
        slot.dial = None;
        if let Ok(pooled) = &dialled {
            slot.must_answer = false;
            let silent = slot.session.replace(Arc::clone(pooled));
            if let Some(silent) = silent.as_ref().and_then(|silent| silent.session.as_rpc_session()) {
                silent.liveness().replaced();
            }
            if let Some(silent) = silent.filter(|silent| silent.keeps_writes()) {
                slot.predecessor = Some(silent);
            }
        } else if !slot.must_answer && slot.predecessor.is_none() && slot.session.is_none() {
            self.slots.remove(to);
        }
        dialled
    }

    /// Takes this session out of use for new calls, if it is the server's current session, or the previous one that was kept open for
    /// writes. Its calls in flight continue.
    pub(super) fn forget(&mut self, to: &Peer, session: &Arc<Pooled>) -> Option<Arc<Pooled>> {
        let slot = self.slots.get_mut(to)?;
        let is_used = slot.session.as_ref().is_some_and(|used| Arc::ptr_eq(used, session));
        if is_used { slot.retire() } else { slot.predecessor.take_if(|it| Arc::ptr_eq(it, session)) }
    }

    /// Takes the session with a server out of use, and forgets the server.
    pub(super) fn remove(&mut self, peer: &Peer) -> Option<Arc<Pooled>> {
        self.slots.remove(peer)?.session
    }

    /// Removes the sessions that are idle or have ended. Returns them, so that the caller can drop them after releasing the table's lock.
    pub(super) fn reap(
        &mut self,
        now: Instant,
        idle_max: Duration,
        is_kept: impl Fn(&Peer) -> bool,
    ) -> Vec<Arc<Pooled>> {
        let mut reaped = Vec::new();
        self.slots.retain(|server, slot| {
            let is_idle = slot.is_idle(now, idle_max) && !is_kept(server);
            reaped.extend(slot.settle_predecessor());
            reaped.extend(if is_idle { slot.retire() } else { slot.retire_if_over() });
            !is_idle
        });
        self.shares.retain(|_, share| !share.is_unused());
        reaped
    }

    /// Takes all sessions out of use.
    pub(super) fn close(&mut self) -> Vec<Arc<Pooled>> {
        self.is_closed = true;
        std::mem::take(&mut self.slots)
            .into_values()
            .flat_map(|slot| [slot.session, slot.predecessor])
            .flatten()
            .collect()
    }

    /// Returns the servers that have a session, each with its number of calls.
    pub(super) fn sessions(&self) -> impl Iterator<Item = (&Arc<Peer>, usize)> {
        let calls = |slot: &ServerSessions| slot.session.as_ref().map(|pooled| Arc::strong_count(pooled) - 1);
        self.slots.iter().filter_map(move |(peer, slot)| Some((peer, calls(slot)?)))
    }
}
