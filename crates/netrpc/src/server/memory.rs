//! A connection's part in a bound on the request bytes of the whole server. Consul's ports have no such bound.
//!
//! | the server's memory | an unfinished request |
//! |---|---|
//! | is plentiful | has its window opened as it arrives |
//! | is tight | waits at the end of its window for an *admission*, and is refused if it stalls although it may send |
//! | is full | the same, but a new one is refused if its connection holds much |
//!
//! Only a complete request frees memory, so slowing all senders alike would deadlock. Instead a few requests at a time are admitted, and may
//! finish. Each connection asks for one admission at a time, so connections take turns. A call keeps its admission until its handler has
//! taken the argument, so that senders are also slowed while complete requests wait in the layers.
use std::{
    collections::{HashMap, VecDeque},
    hash::Hash,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes of an unfinished request from which it may have used up its window. A window is opened by halves.
pub(super) const HALF_WINDOW_BYTES: usize = proconsul_yamux::INITIAL_WINDOW_BYTES as usize / 2;

/// Time between two checks of a connection that holds requests.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A bound on request bytes, which the server may share with another RPC system.
#[expect(missing_debug_implementations, reason = "it has a closure, and is no part of the interface")]
pub struct MemoryBound {
    /// Opens the account of a connection.
    pub account: Box<dyn Fn() -> Box<dyn MemoryAccount> + Send + Sync>,
    /// One permit for each request that may go on while memory is tight.
    pub admissions: Arc<Semaphore>,
    /// Bytes that a connection may hold while memory is full.
    pub allowance_bytes: usize,
    /// Bytes that a sender must send, and the time that it has for them, while memory is tight.
    pub progress: (usize, Duration),
    /// The error for a sender that does not.
    pub stalled_text: String,
    /// The error for a request that is refused while memory is full.
    pub full_text: String,
}

/// The bytes that one connection holds.
pub trait MemoryAccount: Send + Sync {
    /// Sets the bytes.
    fn set(&mut self, bytes: usize);
    /// Returns true if the server has to slow senders.
    fn is_tight(&self) -> bool;
    /// Returns true if the server is at its bound.
    fn is_full(&self) -> bool;
}

type Admitting = Pin<Box<dyn Future<Output = Option<OwnedSemaphorePermit>> + Send + Sync>>;

/// An unfinished request: the time of its first byte, and its bytes so far.
pub(super) type Unfinished = (Instant, usize);

/// Decides which streams `K` of a connection may go on.
pub(super) struct MemoryGate<K> {
    pub(super) bound: Arc<MemoryBound>,
    account: Box<dyn MemoryAccount>,
    /// Each of these holds half a window, so the session's limit on buffered requests bounds their number.
    waiting: VecDeque<K>,
    admitting: Option<Admitting>,
    admitted: Vec<(K, OwnedSemaphorePermit)>,
    /// Each request that may send, as it was when it last made progress, and that time. It is empty while memory is plentiful.
    progress: HashMap<K, (Unfinished, Instant), foldhash::fast::RandomState>,
    next_check: Option<Instant>,
}

impl<K: Copy + Eq + Hash> MemoryGate<K> {
    pub(super) fn new(bound: &Arc<MemoryBound>) -> Box<Self> {
        Box::new(Self {
            bound: Arc::clone(bound),
            account: (bound.account)(),
            waiting: VecDeque::new(),
            admitting: None,
            admitted: Vec::new(),
            progress: HashMap::default(),
            next_check: None,
        })
    }

    pub(super) fn charge(&mut self, bytes: usize) {
        self.account.set(bytes);
    }

    /// Returns true if the server is full, and these bytes are more than a connection's allowance.
    pub(super) fn is_excess(&self, bytes: usize) -> bool {
        bytes > self.bound.allowance_bytes && self.account.is_full()
    }

    /// Queues the stream of an unfinished request and returns true, unless that request may go on.
    pub(super) fn holds_back(&mut self, stream: K) -> bool {
        let waits = self.account.is_tight() && !self.is_admitted(stream);
        if waits && !self.is_waiting(stream) {
            self.waiting.push_back(stream);
        }
        waits
    }

    pub(super) fn is_admitted(&self, stream: K) -> bool {
        self.admitted.iter().any(|(admitted, _)| *admitted == stream)
    }

    pub(super) fn is_waiting(&self, stream: K) -> bool {
        self.waiting.contains(&stream)
    }

    /// Returns the next waiting stream that may go on.
    pub(super) fn admit(&mut self, cx: &mut Context<'_>) -> Option<K> {
        if self.waiting.is_empty() || !self.account.is_tight() {
            self.admitting = None;
            return self.waiting.pop_front();
        }
        let admitting = self.admitting.get_or_insert_with(|| {
            let permit = Arc::clone(&self.bound.admissions).acquire_owned();
            Box::pin(async { permit.await.ok() })
        });
        let Poll::Ready(admission) = admitting.as_mut().poll(cx) else { return None };
        self.admitting = None;
        let stream = self.waiting.pop_front()?;
        self.admitted.extend(admission.map(|admission| (stream, admission)));
        Some(stream)
    }

    /// Forgets a request that is complete or given up, and returns its admission.
    #[inline]
    pub(super) fn leave(&mut self, stream: K) -> Option<OwnedSemaphorePermit> {
        self.waiting.retain(|waiting| *waiting != stream);
        let position = self.admitted.iter().position(|(admitted, _)| *admitted == stream)?;
        Some(self.admitted.swap_remove(position).1)
    }

    /// Returns true if it is time to look for [stalled](Self::stalled) requests. Nothing tells a connection when the server's memory
    /// changes, so it checks at intervals for as long as it `is_concerned`.
    pub(super) fn is_check_due(&mut self, is_concerned: bool, now: Instant) -> bool {
        let is_due = self.next_check.is_some_and(|due| due <= now);
        if is_due || self.next_check.is_none() {
            self.next_check = is_concerned.then(|| now + CHECK_INTERVAL);
        }
        is_due
    }

    pub(super) fn next_check(&self) -> Option<Instant> {
        self.next_check
    }

    /// Returns the requests that may send, but have made no progress for too long while memory is tight.
    pub(super) fn stalled(&mut self, sending: impl Iterator<Item = (K, Unfinished)>, now: Instant) -> Vec<K> {
        let earlier = std::mem::take(&mut self.progress);
        if !self.account.is_tight() {
            return Vec::new();
        }
        let (least_bytes, limit) = self.bound.progress;
        self.progress.extend(sending.map(|(stream, (began, bytes))| {
            let is_unmoved =
                |((then_began, then), _): &(Unfinished, _)| *then_began == began && bytes < then + least_bytes;
            (stream, earlier.get(&stream).copied().filter(is_unmoved).unwrap_or(((began, bytes), now)))
        }));
        self.progress.iter().filter(|(_, (_, moved))| *moved + limit <= now).map(|(stream, _)| *stream).collect()
    }
}
